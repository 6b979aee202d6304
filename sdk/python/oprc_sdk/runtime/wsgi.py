"""A server of WSGI (PEP 3333) for one request."""

import io
import sys
from collections.abc import Callable, Iterable
from typing import Any, TypeVar, cast
from urllib.parse import unquote_to_bytes

from ..exchange import Headers, Operation
from .incoming import Phase, Request, Response

T = TypeVar("T")


def serve(app: Callable[..., Iterable[bytes]], request: Request, response: Response) -> None:
    """Passes the request to the application, and sends each part that it yields."""
    head: tuple[int, Headers] | None = None

    def start_response(
        status: str, headers: list[tuple[str, str]], exc_info: Any = None
    ) -> Callable[[bytes], None]:
        nonlocal head
        if exc_info and response.phase is not Phase.NEW:
            raise exc_info[1]
        head = int(status[:3]), [(name, value.encode("latin-1")) for name, value in headers]
        return write

    def write(data: bytes) -> None:
        if head is None:
            raise RuntimeError("the application has not called start_response")
        if response.phase is Phase.NEW:
            response.begin(*head)
        _finish(response, response.write(data))

    parts = app(_environ(request), start_response)
    try:
        # The application can replace the head until the first part that is not empty.
        for part in filter(None, parts):
            write(part)
        write(b"")
        response.finish()
    finally:
        if hasattr(parts, "close"):
            parts.close()


def _environ(request: Request) -> dict[str, Any]:
    """Reads the whole body, because an application may take a request without a length as empty."""
    body = io.BytesIO()
    while request.has_more:
        body.write(_finish(request, request.read()))
    length = body.tell()
    body.seek(0)

    return _variables(request.headers) | {
        "REQUEST_METHOD": request.method,
        "SCRIPT_NAME": request.base_path,
        "PATH_INFO": unquote_to_bytes(request.path).decode("latin-1"),
        "QUERY_STRING": request.query.encode().decode("latin-1"),
        "CONTENT_LENGTH": str(length),
        "REMOTE_ADDR": request.client,
        "SERVER_NAME": request.host,
        "SERVER_PORT": str(request.port),
        "SERVER_PROTOCOL": "HTTP/1.1",
        "wsgi.version": (1, 0),
        "wsgi.url_scheme": request.scheme,
        "wsgi.input": body,
        "wsgi.errors": sys.stderr,
        "wsgi.multithread": False,
        "wsgi.multiprocess": True,
        "wsgi.run_once": True,
    }


def _variables(headers: Headers) -> dict[str, str]:
    variables: dict[str, str] = {}
    for name, value in headers:
        # `X_User` would have the same variable as `X-User`, which a proxy may vouch for.
        if "_" in name:
            continue
        prefix = "" if name in ("content-length", "content-type") else "HTTP_"
        key = prefix + name.upper().replace("-", "_")
        separator = "; " if name == "cookie" else ","
        text = value.decode("latin-1")
        variables[key] = variables[key] + separator + text if key in variables else text
    return variables


def _finish(source: Request | Response, operation: Operation[T]) -> T:
    while True:
        try:
            next(operation)
        except StopIteration as end:
            return cast(T, end.value)
        source.pollable.block()
