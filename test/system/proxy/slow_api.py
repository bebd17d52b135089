"""
A WSGI API for which `PUT /any/path?SECONDS` takes that long. With `?SECONDS,LATER`, it then responds
with 202, and applies the write LATER seconds afterwards. It logs each write to the file $EVENTS.
"""
import os
import threading
import time


def log(event):
    with open(os.environ["EVENTS"], "a") as events:
        events.write(f"{event}\n")


def app(environ, start_response):
    status = "200 OK"
    if environ["REQUEST_METHOD"] == "PUT":
        environ["wsgi.input"].read()
        token = environ["HTTP_FENCING_TOKEN"]
        seconds, _, later = environ["QUERY_STRING"].partition(",")
        log(f"{token} began")
        time.sleep(float(seconds))
        if later:
            status = "202 Accepted"
            threading.Timer(float(later), log, [f"{token} landed"]).start()
        else:
            log(f"{token} landed")
    start_response(status, [("Content-Length", "0")])
    return []
