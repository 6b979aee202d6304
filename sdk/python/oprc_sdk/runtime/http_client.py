"""Sends the requests of `http.client` over `wasi:http`, and so those of urllib, urllib3, requests
and botocore.

These clients override many methods of a connection, but all of them write and read HTTP/1.1 on its
socket. So a connection gets an object in place of the socket that translates these bytes.
"""

import io
import ssl
import sys
from collections.abc import Iterator
from http import HTTPStatus
from typing import Any

from ..exchange import Exchange, Headers, Operation, RequestError, origin_of

_NO_PROXY = "a class cannot use a proxy"
_REASONS = {status.value: status.phrase for status in HTTPStatus}


def adapt_http_client(client: Any) -> None:
    """Replaces the sockets of `http.client`."""

    def connect_with_tls(self: Any) -> None:
        check_context(self._context)
        _connect(self, "https")

    client.HTTPConnection.connect = lambda self: _connect(self, "http")
    client.HTTPSConnection.connect = connect_with_tls


def adapt_urllib3(module: Any) -> None:
    """Replaces the sockets of `urllib3.connection`."""
    receive = module.HTTPConnection.getresponse

    def connect_with_tls(self: Any) -> None:
        check_context(self.ssl_context)
        check_context(
            ssl.create_default_context(
                cafile=self.ca_certs, capath=self.ca_cert_dir, cadata=self.ca_cert_data
            )
        )
        if self.cert_file or self.assert_fingerprint or self.assert_hostname:
            raise ssl.SSLError(
                "an HTTP client cannot use client certificates, or check those of a server itself"
            )
        _connect(self, "https")
        self.is_verified = True

    def getresponse(self: Any, *args: Any, **options: Any) -> Any:
        is_streamed = self.sock and self.sock.is_chunked
        try:
            return receive(self, *args, **options)
        except RequestError as error:
            # After these types urllib3 sends the request again, but the host has already consumed a
            # body from an iterator.
            if not error.is_unsent or is_streamed:
                raise
            if isinstance(error, TimeoutError):
                raise module.ConnectTimeoutError(self, str(error)) from None
            raise module.NewConnectionError(self, str(error)) from None

    module.HTTPConnection.connect = lambda self: _connect(self, "http")
    module.HTTPSConnection.connect = connect_with_tls
    module.HTTPConnection.getresponse = getresponse
    # nothing arrives on an idle connection, or before the end of a request
    wait: Any = sys.modules["urllib3.util.wait"]
    wait.wait_for_socket = lambda *_, write=False, **__: write


def adapt_urllib(module: Any) -> None:
    """Lets `urllib.request` raise `URLError` for a failure to connect, which the host reports only
    with the response.
    """
    send = module.AbstractHTTPHandler.do_open

    def do_open(*args: Any, **options: Any) -> Any:
        try:
            return send(*args, **options)
        except RequestError as error:
            if not error.is_unsent:
                raise
            raise module.URLError(error) from None

    module.AbstractHTTPHandler.do_open = do_open


def check_context(context: Any) -> None:
    """Raises an error if a client has an `ssl.SSLContext` with certificates of its own."""
    if context:
        context.check_for_http()


def _connect(connection: Any, scheme: str) -> None:
    if connection._tunnel_host:
        raise OSError(_NO_PROXY)
    host = connection.host if connection.host.isascii() else connection.host.encode("idna").decode()
    connection.sock = _Socket(origin_of(scheme, host, connection.port), connection.timeout)


class _Socket:
    """Begins an exchange with the head of a request, and hands it to the file from which the client
    reads the response.
    """

    def __init__(self, origin: str, timeout: Any) -> None:
        self._origin = origin
        self._exchange: Exchange | None = None
        self._unsent = b""
        self.is_chunked = False
        self.settimeout(timeout)

    def settimeout(self, timeout: Any) -> None:
        is_given = timeout is None or isinstance(timeout, int | float)
        self._timeout = timeout if is_given else sys.modules["socket"].getdefaulttimeout()

    def sendall(self, data: bytes) -> None:
        self._unsent += data
        if not self._exchange and b"\r\n\r\n" in self._unsent:
            head, self._unsent = self._unsent.split(b"\r\n\r\n", 1)
            self._begin(head)
        while self._exchange and (part := self._take_part()):
            self._exchange.run(self._exchange.write(part), self._timeout)

    def makefile(self, *_: Any) -> io.BufferedReader:
        assert self._exchange, "http.client sends a request before it reads"
        exchange = self._exchange
        self._exchange = None
        return io.BufferedReader(
            _Reader(exchange, _response_bytes(exchange, self._method, self._timeout))
        )

    def close(self) -> None:
        if self._exchange:
            self._exchange.close()

    def _begin(self, head: bytes) -> None:
        self._method, target, headers = parse_request_head(head)
        self.is_chunked = "transfer-encoding" in dict(headers)
        self._exchange = Exchange(self._origin, self._method, target, headers)

    def _take_part(self) -> bytes:
        """Removes and returns the next complete part of the body, without the framing of chunks
        (RFC 9112, 7.1).
        """
        if not self.is_chunked:
            part = self._unsent
            self._unsent = b""
            return part
        line, found, rest = self._unsent.partition(b"\r\n")
        if not found or len(rest) < (size := int(line, 16)) + 2:
            return b""
        self._unsent = rest[size + 2 :]
        return rest[:size]


def parse_request_head(head: bytes) -> tuple[str, str, Headers]:
    """Returns the method, the target, and the headers with names in lower case."""
    first, *lines = head.split(b"\r\n")
    method, target, _ = first.decode().split(" ")
    if target.startswith(("http:", "https:")):
        raise OSError(_NO_PROXY)
    return (
        method,
        target,
        [
            (name.decode().lower(), value)
            for name, _, value in (line.partition(b":") for line in lines)
        ],
    )


def response_head(exchange: Exchange, method: str) -> Operation[tuple[bytes, bool]]:
    """Returns the head of the response as HTTP/1.1, and whether it announces chunks."""
    status, headers = yield from exchange.response()
    headers = [header for header in headers if header[0] != "transfer-encoding"]
    length = dict(headers).get("content-length")
    is_empty = method == "HEAD" or status in (204, 304) or length == b"0"
    if is_empty:
        yield from exchange.read()
    # clients pass each chunk on when it arrives, whereas they fill a buffer from other bodies
    if is_chunked := length is None and not is_empty:
        headers.append(("transfer-encoding", b"chunked"))
    lines = [
        f"HTTP/1.1 {status} {_REASONS.get(status, '')}".encode(),
        *(name.encode() + b": " + value for name, value in headers),
    ]
    return b"\r\n".join(lines) + b"\r\n\r\n", is_chunked


def chunk(part: bytes) -> bytes:
    """Frames a part of a body. An empty one ends it."""
    return b"%x\r\n%b\r\n" % (len(part), part)


def _response_bytes(exchange: Exchange, method: str, timeout: float | None) -> Iterator[bytes]:
    head, is_chunked = exchange.run(response_head(exchange, method), timeout)
    yield head
    while part := exchange.run(exchange.read(), timeout):
        yield chunk(part) if is_chunked else part
    if is_chunked:
        yield chunk(b"")


class _Reader(io.RawIOBase):
    def __init__(self, exchange: Exchange, parts: Iterator[bytes]) -> None:
        self._exchange = exchange
        self._parts = parts
        self._part = io.BytesIO()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if count := self._part.readinto(buffer):
            return count
        self._part = io.BytesIO(next(self._parts, b""))
        return self._part.readinto(buffer)

    def close(self) -> None:
        self._exchange.close()
        super().close()
