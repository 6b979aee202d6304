"""HTTP requests, over `wasi:http`. To receive requests, see `serve`.

```python
http.post(url, headers={"Authorization": token}, json=order).json()
```

The manifest must list the origin in `http` of `[class.allow]`. Redirects are not followed. A unit
test cannot send requests: replace `oprc_sdk.http.request`, which `get` and `post` call.
"""

import re
import string
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, TypeVar, overload
from urllib.parse import quote

from .exchange import Exchange, RequestError
from .handlers import serve
from .values import from_json, to_json

__all__ = ["RequestError", "Response", "get", "post", "request", "serve"]

T = TypeVar("T")

# Scheme, authority without credentials, and path with query.
_URL = re.compile(r"(https?)://([^/?#@]+)([/?][^#]*)?(?:#.*)?", re.IGNORECASE)
# Characters that are sent as they are. `%` is one, so that an encoded path stays the same.
_UNQUOTED = "".join(character for character in string.punctuation if character not in '"<>`')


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

    @overload
    def json(self, declared: type[T]) -> T: ...
    @overload
    def json(self, declared: object = ...) -> Any: ...
    def json(self, declared: Any = Any) -> Any:
        """Parses the body as a value of the declared type, such as a dataclass."""
        return from_json(self.content, declared)


def get(url: str, *, headers: Mapping[str, str] | None = None) -> Response:
    """Sends a GET request, like `request`."""
    return request("GET", url, headers=headers)


def post(
    url: str,
    *,
    headers: Mapping[str, str] | None = None,
    data: bytes | str | None = None,
    json: object = None,
) -> Response:
    """Sends a POST request, like `request`."""
    return request("POST", url, headers=headers, data=data, json=json)


def request(
    method: str,
    url: str,
    *,
    headers: Mapping[str, str] | None = None,
    data: bytes | str | None = None,
    json: object = None,
) -> Response:
    """Sends a request and waits for the response. The body is `data`, or `json` as JSON.

    Raises `RequestError` if there is no complete response, and `ValueError` for a URL of another
    form.
    """
    parts = _URL.fullmatch(url)
    if not parts:
        raise ValueError("a URL has the form http[s]://HOST[:PORT][/PATH][?QUERY]")
    fields, body = encoded_request(method, headers, data, json)
    exchange = Exchange(
        f"{parts[1]}://{parts[2]}",
        method.upper(),
        encoded_target(parts[3] or ""),
        [(name, value.encode()) for name, value in fields.items()],
    )
    exchange.run(exchange.write(body or b""))

    status, entries = exchange.run(exchange.response())
    content = b"".join(iter(lambda: exchange.run(exchange.read()), b""))
    texts = [(name, value.decode("latin-1")) for name, value in entries]
    return Response(status, content, joined_headers(texts))


def encoded_request(
    method: str, headers: Mapping[str, str] | None, data: bytes | str | None, json: object
) -> tuple[dict[str, str], bytes | None]:
    """Returns the headers and the body for the arguments of `request`."""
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
    return fields, body


def encoded_target(path_with_query: str) -> str:
    return "/" + quote(path_with_query.removeprefix("/"), safe=_UNQUOTED)


def joined_headers(entries: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Returns headers in the form of `Response.headers`."""
    headers: dict[str, str] = {}
    for name, text in entries:
        key = name.lower()
        headers[key] = f"{headers[key]}, {text}" if key in headers else text
    return headers
