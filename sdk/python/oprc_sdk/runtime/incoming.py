"""A request to the HTTP handler of a class, and its response, over `wasi:http`.

The operations are generators as in `exchange`. The request and the response each have a pollable,
so a handler can read and write at the same time. An instance ends with its one request.
"""

import re
from collections.abc import Iterable
from enum import Enum, auto
from typing import Any

from ..exchange import READ_BYTES, Headers, Operation, case_name, write_all
from ..host import imports

# The host and the gateway add these headers to those of the sender.
_CLASS = "oprc-class"
_BASE_PATH = "oprc-base-path"
_ADDED_HEADERS = (_CLASS, _BASE_PATH, "spin-component-route", "spin-full-url", "spin-path-info")
# `wasi:http` forbids these, because the gateway manages the connection.
_CONNECTION_HEADERS = (
    "connection",
    "host",
    "http2-settings",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
)
_PORT = re.compile(r":(\d+)$")

# A resource must outlive its children, and the garbage collector keeps no order. So these stay
# until the host drops the instance.
_resources: list[Any] = []


def _kept(resource: Any) -> Any:
    _resources.append(resource)
    return resource


class Request:
    """The head of a request, and the stream of its body."""

    def __init__(self, request: Any) -> None:
        fields: Headers = _kept(_kept(request).headers()).entries()
        by_name = dict(fields)
        self.class_name = by_name.get(_CLASS, b"").decode()
        #: what precedes `path` in the client's URL; empty on a site
        self.base_path = by_name.get(_BASE_PATH, b"").decode()
        #: the address of the client, as the gateway has determined it
        self.client = by_name.get("x-forwarded-for", b"").decode()

        method = request.method()
        self.method: str = getattr(method, "value", None) or case_name(method).upper()
        self.scheme = case_name(request.scheme()).lower()
        target: str = request.path_with_query()
        self.path, _, self.query = target.partition("?")

        authority: str = request.authority()
        port = _PORT.search(authority)
        self.host = _PORT.sub("", authority).strip("[]")
        self.port = int(port[1]) if port else {"http": 80, "https": 443}[self.scheme]
        self.headers = [("host", authority.encode())]
        self.headers += [field for field in fields if field[0] not in _ADDED_HEADERS]

        self._input = _kept(_kept(request.consume()).stream())
        self.pollable = _kept(self._input.subscribe())
        self.has_more = True

    def has_client_left(self) -> bool:
        """Whether the response will reach no client."""
        return bool(imports().context.has_client_left())

    def read(self) -> Operation[bytes]:
        """Returns the next part of the body. Only the last one can be empty.

        Raises `ConnectionResetError` if an upload breaks off.
        """
        data = b""
        while self.has_more and not data:
            yield
            try:
                while len(data) < READ_BYTES and (part := self._input.read(READ_BYTES)):
                    data += part
            except imports().Err as error:
                self.has_more = False
                if case_name(error.value) != "closed":
                    raise ConnectionResetError("the body of the request is incomplete") from None
        return data


class Phase(Enum):
    """How far a response is: `begin` and `finish` each advance it by one."""

    NEW = auto()
    BEGUN = auto()
    COMPLETE = auto()


class Response:
    """The response to a request."""

    def __init__(self, request: Request, outparam: Any) -> None:
        self._is_head = request.method == "HEAD"
        self._outparam = _kept(outparam)
        self._body: Any = None
        self.pollable: Any = None
        self.phase = Phase.NEW

    def begin(self, status: int, headers: Iterable[tuple[str, bytes]]) -> None:
        """Sends the status and the headers."""
        self._expect(Phase.NEW)
        if not 200 <= status < 600:
            raise ValueError(f"the status of a response is 200 to 599, not {status}")

        types = imports().http_types
        fields = [field for field in headers if field[0].lower() not in _CONNECTION_HEADERS]
        try:
            response = types.OutgoingResponse(types.Fields.from_list(fields))
        except imports().Err:
            names = [name for name, _ in fields]
            raise ValueError(f"one of the headers {names} has an invalid character") from None
        response.set_status_code(int(status))

        # These responses can state the length of a body that they do not have.
        if not self._is_head and status not in (204, 304):
            self._body = _kept(response.body())
            self._output = _kept(self._body.write())
            self.pollable = _kept(self._output.subscribe())
        types.ResponseOutparam.set(self._outparam, imports().Ok(response))
        self.phase = Phase.BEGUN

    def write(self, data: bytes) -> Operation[None]:
        """Sends a part of the body."""
        self._expect(Phase.BEGUN)
        if not isinstance(data, bytes | bytearray | memoryview):
            raise TypeError(f"the body of a response is bytes, not {type(data).__name__}")
        try:
            if self._body:
                yield from write_all(self._output, bytes(data))
        except imports().Err as error:
            if case_name(error.value) == "closed":
                raise BrokenPipeError("the client has left") from None
            raise RuntimeError("the response is longer than its Content-Length") from None

    def finish(self) -> None:
        """Ends the body."""
        self._expect(Phase.BEGUN)
        if self._body:
            # The end of this block drops both children of the body.
            with self._output, self.pollable:
                self.pollable = None
            try:
                imports().http_types.OutgoingBody.finish(self._body, None)
            except imports().Err:
                raise RuntimeError("the response is shorter than its Content-Length") from None
        self.phase = Phase.COMPLETE

    def _expect(self, phase: Phase) -> None:
        if self.phase is not phase:
            raise RuntimeError("a response has one start, then the parts of its body, and one end")
