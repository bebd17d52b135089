# Leases /jobs/17, writes three times, and releases the lease. Run it with: python3 worker.py
import json, sys, threading, time
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

API, TTL = "http://127.0.0.1:8080", 15
SCOPE = "/jobs/17"  # a scope that a route produces, or a name that it declares

def call(method, path, body=None, timeout=60, **headers):
    data = None if body is None else body.encode()
    with urlopen(Request(API + path, data, headers, method=method), timeout=timeout) as response:
        return response.read()

asked = json.dumps({"scope": SCOPE, "ttl": f"{TTL}s", "wait": "60s"})
try:
    response = call("POST", "/_fencing/leases", asked, 75, **{"Content-Type": "application/json"})
except HTTPError as error:
    sys.exit(f"no lease: {error.code} {error.read().decode().strip()}")
except OSError as error:
    sys.exit(f"no lease: no response: {error}")
lease, token = (json.loads(response)[key] for key in ("lease", "token"))
until = 0  # by time.monotonic()

def renew():
    global until
    sent = time.monotonic()
    try:
        call("POST", f"/_fencing/leases/{lease}/renew", timeout=TTL / 4)
        until = sent + TTL
    except OSError as error:  # HTTPError is an OSError, with a code
        if getattr(error, "code", None) == 410:
            until = 0

def write(path, body):
    if time.monotonic() >= until:
        sys.exit("the lease is lost")
    try:
        call("PUT", path, body, **{"Fencing-Token": token, "Fencing-Token-Scope": quote(SCOPE)})
    except HTTPError as error:
        if error.headers["Fencing-Result"] in ("stale", "superseded"):
            sys.exit("a newer owner has taken over")
        sys.exit(f"the write failed: {error.code}")
    except OSError as error:
        sys.exit(f"the write got no response: {error}")

def keep():
    while not done.wait(TTL / 3):
        renew()

done = threading.Event()
renew()  # the wait may have taken longer than the TTL
threading.Thread(target=keep, daemon=True).start()
try:
    for step in 1, 2, 3:
        write("/jobs/17/state", f"step {step}")
finally:
    done.set()
    try:
        call("DELETE", f"/_fencing/leases/{lease}", timeout=TTL / 4)
    except OSError:
        pass  # it has ended, or will expire
