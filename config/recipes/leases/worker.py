"""A lease from fencing-proxy, and an example that writes under it.

Copy this file and import Lease, or run the example with: python3 worker.py
"""

import http.client
import json
import secrets
import signal
import socket
import ssl
import sys
import threading
import time
from contextlib import closing, suppress
from typing import NamedTuple
from urllib.parse import quote, urlsplit

LEASES = "/_fencing/leases"
RETRY_PAUSE = 0.5
RELEASE_TIMEOUT = 3
# A grant waits for older writes, so keep this above the proxy's fence.takeoverTimeout.
GRANT_TIMEOUT = 80
NETWORK_ERRORS = (OSError, http.client.HTTPException)


class LeaseError(Exception):
    """The lease was not granted, or is lost."""


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes


class Lease:
    """Holds a scope for one `with` block, and renews the lease in the background.

    Entering waits up to `wait` for another holder, or for a proxy that is down.
    The event `lost` is set as soon as the lease ends. All times are in seconds.
    """

    def __init__(self, proxy, scope, *, ttl=15, wait=0):
        self._proxy = urlsplit(proxy.rstrip("/"))
        if self._proxy.scheme not in ("http", "https"):
            raise ValueError("proxy must be an http or https URL")
        self.scope = scope
        self.lost = threading.Event()
        self._ttl = ttl
        self._wait = wait
        # Until the grant, the request's retrySecret stands in for the lease's id.
        self._id = secrets.token_hex(16)
        self._token = None
        self._deadline = 0
        self._reason = None
        self._sockets = set()

    def __enter__(self):
        try:
            self._acquire()
            # The grant's age is unknown, so work begins only after a renewal.
            self._deadline = time.monotonic() + self._ttl
            self._renew()
            threading.Thread(target=self._keep_renewing, daemon=True).start()
            threading.Thread(target=self._watch_deadline, daemon=True).start()
        except BaseException:
            self._release()
            raise
        return self

    def __exit__(self, *exc_info):
        self._release()

    def check(self):
        """Raise LeaseError if the lease is lost. Call this before each step of work."""
        if self._remaining() <= 0:
            self._lose("it was not renewed in time")
        if self.lost.is_set():
            raise LeaseError(f"the lease is lost: {self._reason}")

    def request(self, method, path, body=None, headers=None, timeout=60):
        """Send a request with the token, and return its Response, even a redirect.

        The request waits while the proxy restarts. `body` is bytes, text, or a file,
        which is sent only once. After LeaseError or one of NETWORK_ERRORS, the API
        may or may not have received the request.
        """
        headers = {
            **(headers or {}),
            "Fencing-Token": self._token,
            "Fencing-Token-Scope": quote(self.scope),
        }
        path = self._proxy.path + path
        if isinstance(body, str):
            body = body.encode()  # http.client would use Latin-1
        can_resend = body is None or isinstance(body, (bytes, bytearray))
        while True:
            response = self._send(method, path, body, headers, timeout)
            if response.headers["Fencing-Result"] in ("stale", "superseded"):
                self._lose("a newer owner has taken over")
            self.check()
            # Only this header proves that the API has not received the request.
            if response.headers["Fencing-Stopping"] != "true" or not can_resend:
                return response
            self.lost.wait(RETRY_PAUSE)

    def _send(self, method, path, body, headers, timeout):
        """Send one request, which the loss of the lease aborts."""
        connection = self._wait_for_connection()
        sock = connection.sock
        self._sockets.add(sock)
        try:
            self.check()
            sock.settimeout(timeout)
            return _exchange(connection, method, path, body, headers)
        except NETWORK_ERRORS:
            self.check()
            raise
        finally:
            self._sockets.remove(sock)
            connection.close()

    def _wait_for_connection(self):
        while True:
            timeout = self._remaining()
            self.check()
            try:
                return _connect(self._proxy, timeout)
            except ssl.SSLCertVerificationError:
                raise
            except OSError:
                self.lost.wait(RETRY_PAUSE)

    def _acquire(self):
        give_up = time.monotonic() + self._wait
        while True:
            wait = max(0, give_up - time.monotonic())
            terms = {
                "scope": self.scope,
                "ttl": f"{self._ttl * 1000:.0f}ms",
                "wait": f"{wait * 1000:.0f}ms",
                # If the response is lost, the next attempt gets the same lease.
                "retrySecret": self._id,
            }
            try:
                response = self._call("POST", "", wait + GRANT_TIMEOUT, terms)
                break
            except NETWORK_ERRORS as error:
                if time.monotonic() >= give_up:
                    raise LeaseError(f"no lease: no usable response: {error}") from error
            time.sleep(RETRY_PAUSE)
        if response.status != 201:
            raise LeaseError(f"no lease: {_describe(response)}")
        grant = json.loads(response.body)
        self._id, self._token = grant["lease"], grant["token"]

    def _renew(self):
        """Try until a renewal succeeds. Raise LeaseError if the lease is lost first."""
        while True:
            sent = time.monotonic()
            try:
                status = self._call("POST", f"/{self._id}/renew", self._ttl / 4).status
            except NETWORK_ERRORS:
                status = None
            if status == 410:
                self._lose("the proxy has ended it")
            self.check()
            if status == 200:
                self._deadline = sent + self._ttl
                return
            self.lost.wait(RETRY_PAUSE)

    def _keep_renewing(self):
        with suppress(LeaseError):
            while not self.lost.wait(self._ttl / 3):
                self._renew()

    def _watch_deadline(self):
        with suppress(LeaseError):
            while not self.lost.wait(self._remaining()):
                self.check()

    def _remaining(self):
        return self._deadline - time.monotonic()

    def _lose(self, reason):
        self._reason = self._reason or reason
        self.lost.set()
        for sock in self._sockets.copy():
            with suppress(OSError):
                # SSLSocket.shutdown would turn TLS off while another thread sends.
                socket.socket.shutdown(sock, socket.SHUT_RDWR)

    def _release(self):
        """If the proxy does not respond soon, the lease is left to expire."""
        self._lose("it was released")
        path = f"/{self._id}?scope={quote(self.scope)}"
        give_up = time.monotonic() + RELEASE_TIMEOUT
        while time.monotonic() < give_up:
            try:
                self._call("DELETE", path, RELEASE_TIMEOUT)
                return
            except NETWORK_ERRORS:
                time.sleep(RETRY_PAUSE)

    def _call(self, method, path, timeout, terms=None):
        """Call the lease API. Raise one of NETWORK_ERRORS if a retry may succeed."""
        path = self._proxy.path + LEASES + path
        body = json.dumps(terms or {})
        headers = {"Content-Type": "application/json"}
        with closing(_connect(self._proxy, timeout)) as connection:
            response = _exchange(connection, method, path, body, headers)
        if response.status >= 500 or response.status in (408, 429):
            raise http.client.HTTPException(_describe(response))
        return response


def _connect(url, timeout):
    # Unlike urlopen, http.client follows no redirect, and connects in a separate step.
    if url.scheme == "https":
        connection = http.client.HTTPSConnection(url.netloc, timeout=timeout)
    else:
        connection = http.client.HTTPConnection(url.netloc, timeout=timeout)
    connection.connect()
    return connection


def _exchange(connection, method, path, body, headers):
    # The proxy may respond and close the connection before it has read the whole body.
    with suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
        connection.request(method, path, body, headers)
    with connection.getresponse() as response:
        return Response(response.status, response.headers, response.read())


def _describe(response):
    return f"{response.status} {response.body.decode(errors='replace').strip()}"


# The example: lease a scope, write three times, and release the lease.

PROXY = "http://127.0.0.1:8080"
SCOPE = "/jobs/17"  # a scope that a route produces, or a name that it declares
TTL = 15


def work(lease):
    for step in 1, 2, 3:
        response = lease.request("PUT", "/jobs/17/state", f"step {step}".encode())
        if not 200 <= response.status < 300:
            sys.exit(f"the write failed: {response.status}")


def main():
    # By default, SIGTERM would end the program without leaving the `with` block.
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(128 + number))
    try:
        with Lease(PROXY, SCOPE, ttl=TTL, wait=60) as lease:
            work(lease)
    except LeaseError as error:
        sys.exit(str(error))
    except NETWORK_ERRORS as error:
        sys.exit(f"the write got no response: {error}")


if __name__ == "__main__":
    main()
