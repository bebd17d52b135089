"""Flask's own routing, with an id that the view makes an int of."""
from flask import Flask, abort

import wsgi

app = Flask(__name__)


@app.put("/jobs/<int:job>")
@app.put("/jobs/<int:job>/state")
@app.put("/jobs/<job>")
@app.put("/jobs/<job>/state")
def update(job):
    try:
        return str(int(job))
    except ValueError:
        abort(404)


wsgi.respond(app)
