"""Asks a WSGI application which job a path names: a line in, a line out."""
import io
import json
import sys
from urllib.parse import unquote_to_bytes


def respond(application):
    for line in sys.stdin:
        path, _, query = json.loads(line).partition("?")
        environ = {
            "REQUEST_METHOD": "PUT",
            "SCRIPT_NAME": "",
            # PEP 3333, and so gunicorn and uWSGI: decoded, a character for each byte.
            "PATH_INFO": unquote_to_bytes(path.encode("latin-1")).decode("latin-1"),
            "QUERY_STRING": query,
            "SERVER_NAME": "api",
            "SERVER_PORT": "80",
            "SERVER_PROTOCOL": "HTTP/1.1",
            "HTTP_HOST": "api",
            "wsgi.version": (1, 0),
            "wsgi.url_scheme": "http",
            "wsgi.input": io.BytesIO(),
            "wsgi.errors": sys.stderr,
            "wsgi.multithread": False,
            "wsgi.multiprocess": False,
            "wsgi.run_once": False,
        }
        statuses = []
        body = b"".join(application(environ, lambda status, *_: statuses.append(status)))
        print(body.decode() if statuses[0].startswith("200") else "null", flush=True)
