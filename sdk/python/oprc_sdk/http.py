"""HTTP requests, over `wasi:http`: `http.post(url, headers={"Authorization": token}, json=order).json()`.

The manifest must list the origin in `http` of `[class.allow]`. Redirects are not followed. A unit test cannot send
requests: replace `oprc_sdk.http.request`, which `get` and `post` call.
"""

import re
import string
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

from .host import imports
from .state import save_before_effect
from .values import from_json, to_json

# Scheme, authority without credentials, and path with query.
_URL = re.compile(r"(https?)://([^/?#@]+)([/?][^#]*)?(?:#.*)?", re.IGNORECASE)
# Characters that are sent as they are. `%` is one, so that an encoded path stays the same.
_UNQUOTED = "".join(character for character in string.punctuation if character not in '"<>`')
_METHODS = ("GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "PATCH")
# WASI accepts 4,096 bytes in one write.
_WRITE_BYTES = 4096
_READ_BYTES = 65_536


class RequestError(OSError):
    """Why a request has no complete response. The server may have received it.

    `code` is an error code of `wasi:http`, such as `connection-refused`. The message shows only the origin, because the
    rest of a URL may contain credentials.
    """

    def __init__(self, origin: str, code: str) -> None:
        advice = ": add the origin to `http` of [class.allow] in oprc.toml" if code == "HTTP-request-denied" else ""
        super().__init__(f"request to {origin}: {code}{advice}")
        self.code = code


@dataclass(frozen=True)
class Response:
    """A response with its complete body. A status such as 404 is no exception."""

    status_code: int
    content: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)
    """The names are in lower case. The values of a repeated header are joined by commas."""

    @property
    def ok(self) -> bool:
        """Whether the status is 200 to 299."""
        return 200 <= self.status_code < 300

    @property
    def text(self) -> str:
        """The body as UTF-8."""
        return self.content.decode(errors="replace")

    def json(self, declared: Any = Any) -> Any:
        """Parses the body as a value of the declared type, such as a dataclass."""
        return from_json(self.content, declared)


def get(url: str, *, headers: Mapping[str, str] | None = None) -> Response:
    """Sends a GET request, like `request`."""
    return request("GET", url, headers=headers)


def post(
    url: str, *, headers: Mapping[str, str] | None = None, data: bytes | str | None = None, json: Any = None
) -> Response:
    """Sends a POST request, like `request`."""
    return request("POST", url, headers=headers, data=data, json=json)


def request(
    method: str, url: str, *, headers: Mapping[str, str] | None = None, data: bytes | str | None = None, json: Any = None
) -> Response:
    """Sends a request and waits for the response. The body is `data`, or `json` as JSON.

    Raises `RequestError` if there is no complete response, and `ValueError` for a URL of another form.
    """
    parts = _URL.fullmatch(url)
    if not parts:
        raise ValueError("a URL has the form http[s]://HOST[:PORT][/PATH][?QUERY]")
    if data is not None and json is not None:
        raise TypeError("pass data or json, not both")
    fields = {name.lower(): value for name, value in (headers or {}).items()}
    body = data.encode() if isinstance(data, str) else data
    if json is not None:
        body = to_json(json)
        fields.setdefault("content-type", "application/json")
    # some servers reject these methods without a length
    if body is not None or method.upper() in ("POST", "PUT", "PATCH"):
        fields["content-length"] = str(len(body or b""))
    origin = f"{parts[1]}://{parts[2]}"
    outgoing = _outgoing_request(origin, method.upper(), parts[3] or "", fields)
    return _receive(origin, _send(origin, outgoing, body))


def _outgoing_request(origin: str, method: str, path: str, headers: dict[str, str]) -> Any:
    types = imports().http_types
    scheme, authority = origin.split("://")
    entries = [(name, value.strip().encode()) for name, value in headers.items()]
    with _errors(origin, "invalid-header"):
        outgoing = types.OutgoingRequest(types.Fields.from_list(entries))
    with _errors(origin, "HTTP-request-method-invalid"):
        is_known = method in _METHODS
        outgoing.set_method(getattr(types, f"Method_{method.title()}")() if is_known else types.Method_Other(method))
    with _errors(origin, "HTTP-request-URI-invalid"):
        outgoing.set_scheme(getattr(types, f"Scheme_{scheme.title()}")())
        outgoing.set_authority(authority)
        outgoing.set_path_with_query("/" + quote(path.removeprefix("/"), safe=_UNQUOTED))
    return outgoing


def _send(origin: str, outgoing: Any, content: bytes | None) -> Any:
    save_before_effect()
    body = outgoing.body() if content else None
    with _errors(origin):
        future = imports().http_handler.handle(outgoing, None)
    if body and content:
        # if the request has failed or the server has responded early, the response says which
        with suppress(imports().Err):
            with body.write() as stream:
                for start in range(0, len(content), _WRITE_BYTES):
                    stream.blocking_write_and_flush(content[start : start + _WRITE_BYTES])
            imports().http_types.OutgoingBody.finish(body, None)
    return future


def _receive(origin: str, future: Any) -> Response:
    # the host limits the open requests of a turn; a resource must end before its parent
    with ExitStack() as stack:
        hold = stack.enter_context
        hold(hold(future).subscribe()).block()
        result = future.get().value
        if isinstance(result, imports().Err):
            raise RequestError(origin, _code(result.value))
        response = hold(result.value)
        headers: dict[str, str] = {}
        for name, value in hold(response.headers()).entries():
            text = value.decode("latin-1")
            headers[name] = f"{headers[name]}, {text}" if name in headers else text
        stream = hold(hold(response.consume()).stream())
        with _errors(origin, "HTTP-response-incomplete"):
            return Response(response.status(), _read_to_end(stream), headers)


def _read_to_end(stream: Any) -> bytes:
    content = bytearray()
    try:
        while True:
            content += stream.blocking_read(_READ_BYTES)
    except imports().Err as error:
        if _code(error.value) != "closed":
            raise
    return bytes(content)


@contextmanager
def _errors(origin: str, code: str | None = None) -> Iterator[None]:
    """Turns an error of the host into a `RequestError` with this code, by default the host's own."""
    try:
        yield
    except imports().Err as error:
        raise RequestError(origin, code or _code(error.value)) from None


def _code(case: Any) -> str:
    """Returns the name in WIT of a variant's case: `HTTP-request-denied` for `ErrorCode_HttpRequestDenied`."""
    words = re.findall("[A-Z][a-z]*", type(case).__name__.partition("_")[2])
    return "-".join(word.upper() if word in ("Dns", "Http", "Ip", "Tls", "Uri") else word.lower() for word in words)
