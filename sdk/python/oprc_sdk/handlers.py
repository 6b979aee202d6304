"""The web applications that handle the HTTP requests to classes."""

import inspect
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal


@dataclass
class Handler:
    """An application, with the name of its protocol and of the module in `runtime` for that."""

    app: Callable[..., object]
    protocol: Literal["asgi", "wsgi"]


handlers: dict[type, Handler] = {}


def serve(cls: type, app: Callable[..., object]) -> None:
    """Makes an ASGI or WSGI application the HTTP handler of a class.

    ```python
    http.serve(Shop, Starlette(routes=routes))
    ```

    Call it at the top level of a module. The application has no object, and reaches objects with
    `remote`. Each request runs in a new instance, between the startup and the shutdown of the
    application's lifespan.
    """
    if not isinstance(cls, type):
        raise TypeError("pass the class first: http.serve(Shop, app)")
    if cls in handlers:
        raise TypeError(f"{cls.__name__} has a handler already; mount one application in the other")
    handlers[cls] = Handler(app, _protocol_of(app))


def _protocol_of(app: Callable[..., object]) -> Literal["asgi", "wsgi"]:
    if callable(app):
        is_async = any(map(inspect.iscoroutinefunction, (app, type(app).__call__)))
        if not is_async and _takes(app, 2):
            return "wsgi"
        if _takes(app, 3):
            return "asgi"
    raise TypeError(
        "a handler is an application of ASGI (scope, receive, send) or of WSGI "
        "(environ, start_response), such as Starlette(...) or Flask(...)"
    )


def _takes(function: Callable[..., object], arguments: int) -> bool:
    try:
        inspect.signature(function).bind(*range(arguments))
    except TypeError:
        return False
    return True
