"""One request and its response over `wasi:http`. All HTTP clients of a class use it.

An operation is a generator that yields whenever it must wait for `Exchange.pollable`.
`Exchange.run` blocks meanwhile, and `runtime.event_loop.finish` lets other tasks run. The order is
`write`*, `response`, `read`*.
"""

import re
import weakref
from collections.abc import Generator, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any, TypeVar, cast

from .host import imports
from .state import save_before_effect

T = TypeVar("T")
Operation = Generator[None, None, T]
Headers = list[tuple[str, bytes]]

MAX_CONCURRENT_REQUESTS = 32
"""The host's limit for one turn."""
READ_BYTES = 65_536
"""The size of one read from a stream."""

_METHODS = ("GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "PATCH")
# The host manages the connection.
_CONNECTION_HEADERS = ("connection", "expect", "keep-alive", "transfer-encoding")
_WORD = re.compile("[A-Z][a-z]*")
_LONGEST_WAIT_SECONDS = 86_400


class RequestError(OSError):
    """Why a request has no complete response. The server may have received it.

    `code` is an error code of `wasi:http`, such as `connection-refused`. The message shows only the
    origin, because the rest of a URL may contain credentials.
    """

    def __init__(self, origin: str, code: str) -> None:
        advice = (
            ": add the origin to `http` of [class.allow] in oprc.toml, below this class"
            if code == "HTTP-request-denied"
            else ""
        )
        super().__init__(f"request to {origin}: {code}{advice}")
        self.code = code

    @property
    def is_unsent(self) -> bool:
        """Whether there was no connection, so that the server has received nothing."""
        return self.code.startswith(("DNS", "destination", "TLS-certificate")) or self.code in (
            "HTTP-request-denied",
            "connection-limit-reached",
            "connection-refused",
            "connection-timeout",
        )


class RequestTimeout(RequestError, TimeoutError):
    """A timeout of the client or of the host has ended a request."""


def origin_of(scheme: str, host: str, port: int | None) -> str:
    """Returns the origin as clients write it in the header `Host`: without a default port."""
    host = f"[{host.strip('[]')}]" if ":" in host else host
    return f"{scheme}://{host}" + (
        "" if port in (None, 443 if scheme == "https" else 80) else f":{port}"
    )


def wait_for_any(pollables: list[Any], seconds: float | None) -> list[int]:
    """Blocks until a pollable is ready or the time has passed.

    Returns the indexes of the ready ones.
    """
    if seconds is None:
        return list(imports().poll.poll(pollables))
    nanoseconds = round(min(seconds, _LONGEST_WAIT_SECONDS) * 1e9)
    with imports().monotonic_clock.subscribe_duration(nanoseconds) as timer:
        return [
            index for index in imports().poll.poll([*pollables, timer]) if index < len(pollables)
        ]


def write_all(stream: Any, data: bytes) -> Operation[None]:
    """Writes to an output stream of WASI, and yields to wait for the stream's pollable."""
    start = 0
    while start < len(data):
        yield
        end = start + stream.check_write()
        stream.write(bytes(data[start:end]))
        start = end


class Exchange:
    """A request that has begun.

    It ends with the last byte of the response, with an error, or with `close`.
    """

    def __init__(
        self, origin: str, method: str, target: str, headers: Iterable[tuple[str, bytes]]
    ) -> None:
        self._origin = origin
        self.pollable: Any = None
        """What the current operation waits for; None after the end."""
        # A resource must be dropped before its parent. The garbage collector keeps no order, so the
        # finalizer owns them.
        self._resources = ExitStack()
        self._upload = ExitStack()
        self._release = weakref.finalize(self, self._resources.close)
        self._unread: int | None = None
        self._is_complete = False

        fields = [(name.lower(), value.strip()) for name, value in headers]
        by_name = dict(fields)
        has_body = int(by_name.get("content-length", 0)) > 0 or "transfer-encoding" in by_name
        request = self._request(method, target, fields)
        save_before_effect()
        self._body = request.body() if has_body else None
        with self._errors():
            self._future = self._resources.enter_context(
                imports().http_handler.handle(request, None)
            )
        if self._body:
            self._resources.callback(_end_upload, self._upload, self._body)
            self._output = self._upload.enter_context(self._body.write())
            self.pollable = self._upload.enter_context(self._output.subscribe())

    def write(self, data: bytes) -> Operation[None]:
        """Sends a part of the body, which the header `content-length` or `transfer-encoding` has
        announced.
        """
        if data and not self._body:
            raise self.error("HTTP-request-length-required")
        # if the request has failed or the server has responded early, the response says which
        with suppress(imports().Err):
            if self._body:
                yield from write_all(self._output, data)

    def response(self) -> Operation[tuple[int, Headers]]:
        """Ends the request. Returns the status and the headers, whose names are in lower case."""
        hold = self._resources.enter_context
        if self._body:
            self._upload.close()
            with suppress(imports().Err):
                imports().http_types.OutgoingBody.finish(self._body, None)
        self.pollable = hold(self._future.subscribe())
        yield
        result = self._future.get().value
        if isinstance(result, imports().Err):
            raise self.error(case_name(result.value))
        response = hold(result.value)
        headers = hold(response.headers()).entries()
        length = dict(headers).get("content-length", b"")
        self._unread = int(length) if length.isdigit() else None
        self._input = hold(hold(response.consume()).stream())
        self.pollable = hold(self._input.subscribe())
        return response.status(), headers

    def read(self) -> Operation[bytes]:
        """Returns the next part of the response's body when it arrives, and no bytes at its end."""
        data = b""
        # Clients stop reading at the announced length, but the host must see the end to record the
        # response for replays.
        while not self._is_complete and (not data or len(data) == self._unread):
            yield
            try:
                data += self._input.read(READ_BYTES)
            except imports().Err as error:
                if case_name(error.value) != "closed":
                    raise self.error("HTTP-response-incomplete") from None
                self._is_complete = True
                self.close()
        if self._unread:
            self._unread -= len(data)
        return data

    def run(self, operation: Operation[T], timeout: float | None = None) -> T:
        """Blocks until an operation has ended. `timeout` limits each wait, in seconds."""
        try:
            while True:
                next(operation)
                self.check_open()
                if not wait_for_any([self.pollable], timeout):
                    raise self.error("connection-read-timeout")
        except StopIteration as end:
            return cast(T, end.value)

    def check_open(self) -> None:
        """Raises an error if the exchange has ended."""
        if self.pollable is None:
            raise self.error("connection-terminated")

    def close(self) -> None:
        """Releases the request, which counts towards the host's limit until then."""
        self.pollable = None
        self._release()

    def error(self, code: str) -> RequestError:
        """Ends the exchange, and returns the exception for an error code."""
        self.close()
        return (RequestTimeout if code.endswith("timeout") else RequestError)(self._origin, code)

    def _request(self, method: str, target: str, fields: Headers) -> Any:
        types = imports().http_types
        scheme, authority = self._origin.lower().split("://")
        # the host sets `Host` itself, and rejects a request that has another one
        hosts = [
            f"{authority}{port}".encode() for port in ("", ":443" if scheme == "https" else ":80")
        ]
        fields = [
            (name, value)
            for name, value in fields
            if name not in _CONNECTION_HEADERS and not (name == "host" and value.lower() in hosts)
        ]
        with self._errors("invalid-header"):
            request = types.OutgoingRequest(types.Fields.from_list(fields))
        with self._errors("HTTP-request-method-invalid"):
            request.set_method(
                getattr(types, f"Method_{method.title()}")()
                if method in _METHODS
                else types.Method_Other(method)
            )
        with self._errors("HTTP-request-URI-invalid"):
            request.set_scheme(getattr(types, f"Scheme_{scheme.title()}")())
            request.set_authority(authority)
            request.set_path_with_query(target)
        return request

    @contextmanager
    def _errors(self, code: str | None = None) -> Iterator[None]:
        """Turns an error of the host into a `RequestError` with this code, by default the host's
        own.
        """
        try:
            yield
        except imports().Err as error:
            raise self.error(code or case_name(error.value)) from None


def _end_upload(streams: ExitStack, _body: Any) -> None:
    """Drops the streams of a request's body.

    The second argument keeps their parent alive until then.
    """
    streams.close()


def case_name(case: Any) -> str:
    """Returns the name in WIT of a variant's case: `HTTP-request-denied` for
    `ErrorCode_HttpRequestDenied`.
    """
    words = _WORD.findall(type(case).__name__.partition("_")[2])
    return "-".join(
        word.upper() if word in ("Dns", "Http", "Ip", "Tls", "Uri") else word.lower()
        for word in words
    )
