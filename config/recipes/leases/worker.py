"""A lease from fencing-proxy, and an example that writes under it.

Copy this file and import Lease, or run the example with: python3 worker.py

Hold a lease with `with Lease(...) as lease`, and send requests with lease.request, which raises LeaseError once the
lease is lost. Other work learns of a loss from lease.check(), or from the event lease.lost. If the proxy has
`clients`, pass key=.... Each response is held in memory. A release waits for only 3 seconds, and the lease then
expires.

To skip a scope whose older writes have not ended, pass takeover_timeout=0, and catch LeaseBlockedError. The other
subclasses of LeaseError are LeaseHeldError, LeaseLostError and LeaseUnreachableError.

Uploads:
- An open file is sent from its position, with its length, and again after a restart of the proxy. A file in text mode
  is sent in its encoding, with the newlines that read() returns, so open it with "rb" to send the exact bytes.
- A decoded file above 1 MiB, such as text or gzip.open(), is first copied to TMPDIR. If the copy does not fit, the
  request fails with OSError. If no copy can be created, or you have given a Content-Length and the file can seek, it
  is sent as a stream, with a warning.
- A pipe or another stream is sent only once, and chunked unless you give its length. Some APIs, such as Django on
  gunicorn, read a chunked body as empty, and still respond 200.
- With a Content-Length, only that part of a plain binary file is sent. Seek before each part, because an exception
  can leave the position after it. Any other body that is too long raises ValueError.
"""

import codecs
import http.client
import io
import itertools
import json
import os
import re
import secrets
import signal
import socket
import ssl
import stat
import sys
import tempfile
import threading
import time
import warnings
from contextlib import ExitStack, closing, suppress
from typing import NamedTuple
from urllib.parse import quote, urlsplit

LEASES = "/_fencing/leases"
RETRY_PAUSE = 0.5
RELEASE_TIMEOUT = 3
# Without a takeover_timeout, a grant may take the proxy's default fence.takeoverTimeout.
GRANT_TIMEOUT = 200
# With one, the proxy gets this much longer to respond.
AFTER_TAKEOVER_TIMEOUT = 3
DEADLINE_CHECK_INTERVAL = 1
MAX_BYTES_IN_MEMORY = 1 << 20
BLOCK_SIZE = 8192
NETWORK_ERRORS = (OSError, http.client.HTTPException)


class LeaseError(Exception):
    """The lease was not granted, or is lost."""


class LeaseHeldError(LeaseError):
    """Another worker holds the scope."""


class LeaseBlockedError(LeaseError):
    """Older writes of the scope have not ended in time."""


class LeaseLostError(LeaseError):
    """The lease has ended, so the work must stop."""


class LeaseUnreachableError(LeaseError):
    """The proxy has not responded, or cannot grant leases at the moment."""


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes


class Lease:
    """Holds a scope for one `with` block, and renews the lease in the background.

    Entering waits up to `wait` for another holder, or for a proxy that is down.
    The event `lost` is set as soon as the lease ends. All times are in seconds.
    `key` is this worker's key, if the proxy has `clients`, and `holder` is the name that others see.
    `takeover_timeout` limits the wait for older writes, unless `wait` is longer.
    """

    def __init__(self, proxy, scope, *, ttl=15, wait=0, key=None, holder=None, takeover_timeout=None):
        self._proxy = urlsplit(proxy.rstrip("/"))
        if self._proxy.scheme not in ("http", "https"):
            raise ValueError("proxy must be an http or https URL")
        self.scope = scope
        self.lost = threading.Event()
        self._ttl = ttl
        self._wait = wait
        self._holder = holder
        self._takeover_timeout = takeover_timeout
        self._key_header = _key_header(key)
        # Until the grant, the request's retrySecret stands in for the lease's id.
        self._id = secrets.token_hex(16)
        self._token = ""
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
        """Raise LeaseLostError if the lease is lost. Call this before each step of work."""
        if self._remaining() <= 0:
            self._lose("it was not renewed in time")
        if self.lost.is_set():
            raise LeaseLostError(f"the lease is lost: {self._reason}")

    def request(self, method, path, body=None, headers=None, timeout=60):
        """Send a request with the token, and return its Response, even a redirect.

        The request waits while the proxy restarts. After LeaseError or one of
        NETWORK_ERRORS, the API may or may not have received the request.
        The whole response is held in memory.

        `body` is bytes, text, or an open file, which is sent from its current position.
        With a Content-Length, only that many bytes of a plain binary file are read and sent.
        An exception can leave the position after the part, even if nothing was sent.
        Seek before each part.

        Warning: a pipe or another stream is sent only once, and chunked unless you give
        its Content-Length. Some APIs, such as Django on gunicorn, read a chunked body
        as empty, and still respond with 200.
        """
        headers = {
            **(headers or {}),
            "Fencing-Token": self._token,
            "Fencing-Token-Scope": quote(self.scope),
        }
        if "~" not in self._token:  # a token with a seal needs no key
            headers.update(self._key_header)
        path = self._proxy.path + path
        if isinstance(body, str):
            body = body.encode()  # http.client would use Latin-1
        with ExitStack() as cleanup:
            if hasattr(body, "read"):
                body = _file_body(body, headers, cleanup)
            return self._send_until_forwarded(method, path, body, headers, timeout)

    def _send_until_forwarded(self, method, path, body, headers, timeout):
        can_resend = body is None or isinstance(body, (bytes, bytearray, _FileRange))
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
        takeover_end = time.monotonic() + (self._takeover_timeout or 0)
        while True:
            wait = max(0, give_up - time.monotonic())
            timeout, prefer = wait + GRANT_TIMEOUT, {}
            if self._takeover_timeout is not None:
                limit = max(0, round(takeover_end - time.monotonic()))
                timeout = max(wait, limit) + AFTER_TAKEOVER_TIMEOUT
                prefer = {"Prefer": f"wait={limit}"}
            terms = {
                "scope": self.scope,
                "holder": self._holder,
                "ttl": f"{self._ttl * 1000:.0f}ms",
                "wait": f"{wait * 1000:.0f}ms",
                # If the response is lost, the next attempt gets the same lease.
                "retrySecret": self._id,
            }
            try:
                response = self._call("POST", "", timeout, terms, prefer)
                break
            except NETWORK_ERRORS as error:
                failure = _refusal(str(error))
                # The proxy may end its wait for older writes before the takeover_timeout.
                is_early = time.monotonic() + RETRY_PAUSE < takeover_end
                if time.monotonic() >= give_up and not (is_early and type(failure) is LeaseBlockedError):
                    raise failure from error
            time.sleep(RETRY_PAUSE)
        if response.status != 201:
            kind = LeaseHeldError if response.status == 409 else LeaseError
            raise kind(f"no lease: {_describe(response)}")
        grant = json.loads(response.body)
        self._id, self._token = grant["lease"], grant["token"]

    def _renew(self):
        """Try until a renewal succeeds. Raise LeaseError if the lease is lost first."""
        while True:
            sent = time.monotonic()
            ttl = None
            with suppress(*NETWORK_ERRORS):
                response = self._call("POST", f"/{self._id}/renew", self._ttl / 4)
                if response.status == 200:
                    ttl = _ttl_of(response)
                elif response.status == 410:
                    self._lose("the proxy has ended it")
            self.check()
            if ttl is not None:
                # After a crash of the proxy, this can be less than the requested TTL.
                self._ttl = ttl
                self._deadline = sent + ttl
                return
            self.lost.wait(RETRY_PAUSE)

    def _keep_renewing(self):
        with suppress(LeaseError):
            while not self.lost.wait(self._ttl / 3):
                self._renew()

    def _watch_deadline(self):
        with suppress(LeaseError):
            # A renewal with a shorter TTL can make the deadline earlier.
            while not self.lost.wait(min(self._remaining(), DEADLINE_CHECK_INTERVAL)):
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

    def _call(self, method, path, timeout, terms=None, headers=None):
        """Call the lease API. Raise one of NETWORK_ERRORS if a retry may succeed."""
        path = self._proxy.path + LEASES + path
        body = json.dumps(terms or {})
        headers = {"Content-Type": "application/json", **self._key_header, **(headers or {})}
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


def _refusal(description):
    """Return the error for a request for a lease that may succeed later."""
    if "problem:lease-busy" in description:
        return LeaseBlockedError(f"no lease: {description}")
    if "problem:lease-full" in description:  # many others wait for the holder
        return LeaseHeldError(f"no lease: {description}")
    return LeaseUnreachableError(f"no lease: no usable response: {description}")


def _ttl_of(response):
    match = re.search(rb'"ttl":\s*"(\d+)(ms|s|m|h)"', response.body)
    if not match:
        raise http.client.HTTPException("the response lacks a TTL")
    return int(match[1]) * {b"ms": 0.001, b"s": 1, b"m": 60, b"h": 3600}[match[2]]


def _key_header(key):
    if key is None:
        return {}
    # The error of http.client for an invalid header would quote the key.
    if not re.fullmatch("[ -~]+", key.strip()):
        raise ValueError("key must be one line of printable ASCII")
    return {"Fencing-Key": key.strip()}


# Files as request bodies. By itself, http.client sends them chunked, and text as Latin-1.


class _FileRange:
    """`length` bytes of a binary file. Each iteration begins at `start` again."""

    def __init__(self, file, start, length):
        self.file = file
        self.start = start
        self.length = length

    def __iter__(self):
        self.file.seek(self.start)
        rest = self.length
        while rest > 0:
            block = self.file.read(min(rest, BLOCK_SIZE))
            if not block:
                raise OSError(f"the file has ended {rest} bytes before its Content-Length")
            rest -= len(block)
            yield block


class _CopyError(OSError):
    """A temporary copy could not be written. The original file is not at fault."""


def _file_body(file, headers, cleanup):
    """Return a _FileRange and add its length to `headers`, or return a stream's blocks."""
    given = {name.lower(): value for name, value in headers.items()}
    body = _read_blocks(file)
    if "transfer-encoding" in given:
        return body
    if "content-length" not in given:
        if not _is_stream(file):
            body = _large_plain_range(file) or _copy(body, cleanup)
        if isinstance(body, _FileRange):
            headers["Content-Length"] = str(body.length)
        return body
    length = int(given["content-length"])
    if not _is_stream(file):
        # A plain file may be sent in parts, or have grown. But files in /proc measure 0.
        if _is_plain(file) and length > 0:
            return _plain_part(file, length, cleanup)
        body = _large_plain_range(file) or _copy_or_rewind(file, cleanup)
    if not isinstance(body, _FileRange):
        if length == 0 and any(body):  # the headers alone would complete the request
            raise ValueError("Content-Length is wrong: the stream is not empty")
        return _within_length(body, length)
    if body.length != length:
        raise ValueError(f"Content-Length is wrong: the file yields {body.length} bytes")
    return body


def _within_length(blocks, length):
    """Yield a stream's blocks. If it is too long, fail before the API has `length` bytes."""
    rest = length
    for block in blocks:
        rest -= len(block)
        if rest < 0 or (rest == 0 and any(blocks)):
            raise ValueError(f"Content-Length is wrong: the stream yields over {length} bytes")
        yield block


def _is_stream(file):
    # The descriptor comes first, because gzip calls even a pipe seekable.
    with suppress(Exception):  # a body needs only `read`, so other methods may fail in any way
        if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
            return True
    if not hasattr(file, "seekable"):  # as in older versions of SpooledTemporaryFile and mmap
        return not hasattr(file, "seek")
    with suppress(Exception):
        return not file.seekable()
    return True


def _is_plain(file):
    """Whether the file yields its bytes as they are stored, unlike text or gzip."""
    if type(file).__module__ == "tempfile":
        return "b" in file.mode
    if type(file) in (io.BufferedReader, io.BufferedRandom):
        file = file.raw
    return type(file) in (io.FileIO, io.BytesIO)


def _large_plain_range(file):
    """Return the rest of a large plain file, or None for any other file."""
    if not _is_plain(file):
        return None
    start = file.tell()
    with suppress(OSError):  # many files in /proc refuse this
        file.seek(0, os.SEEK_END)
    length = file.tell() - start
    file.seek(start)
    # A small size proves nothing: files in /proc report 0, and those in /sys one page.
    return _FileRange(file, start, length) if length > MAX_BYTES_IN_MEMORY else None


def _plain_part(file, length, cleanup):
    """Return the next `length` bytes of a plain file, and leave its position after them."""
    part = _FileRange(file, file.tell(), length)
    if length <= MAX_BYTES_IN_MEMORY:
        return _copy(part, cleanup)
    # After an early response, only some of the part has been read.
    cleanup.callback(file.seek, part.start + length)
    return part


def _copy_or_rewind(file, cleanup):
    """Copy the rest of the file. If the copy does not fit, return the file's blocks."""
    start = None
    with suppress(Exception):  # a text file refuses this after next()
        start = file.tell()
    try:
        return _copy(_read_blocks(file), cleanup)
    except _CopyError as error:
        if start is None:
            raise
        file.seek(start)
        warnings.warn(f"the file is sent as a stream: {error}")
        return _read_blocks(file)


def _copy(blocks, cleanup):
    """Copy the blocks to memory, or to a temporary file if they are too large for that."""
    head = bytearray()
    for block in blocks:
        head += block
        if len(head) > MAX_BYTES_IN_MEMORY:
            return _copy_to_disk(itertools.chain([head], blocks), cleanup)
    return _FileRange(io.BytesIO(head), 0, len(head))


def _copy_to_disk(blocks, cleanup):
    try:
        copy = cleanup.enter_context(tempfile.TemporaryFile())
    except OSError as error:
        warnings.warn(f"the file is sent as a stream, because it cannot be copied: {error}")
        return blocks
    for block in blocks:
        try:
            copy.write(block)
            copy.flush()
        except OSError as error:
            with suppress(OSError):  # closing repeats the failed write
                copy.close()
            reason = f"cannot write a temporary copy of the file: {error.strerror}"
            raise _CopyError(error.errno, reason) from error
    return _FileRange(copy, 0, copy.tell())


def _read_blocks(file):
    """Yield the rest of the file as bytes. Text keeps the file's encoding."""
    block = file.read(BLOCK_SIZE)
    encoder = _encoder_of(file) if isinstance(block, str) else None
    while block:
        yield encoder.encode(block) if encoder else block
        block = file.read(BLOCK_SIZE)
    if encoder:
        yield encoder.encode("", final=True)


def _encoder_of(file):
    codec = codecs.lookup(getattr(file, "encoding", None) or "utf-8")
    if codec.name == "utf-8-sig":  # would add a byte order mark, even if the file has none
        codec = codecs.lookup("utf-8")
    return codec.incrementalencoder(getattr(file, "errors", None) or "strict")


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
