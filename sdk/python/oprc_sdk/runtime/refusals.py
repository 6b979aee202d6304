"""Stand-ins for the functions of the standard library that a class cannot have."""

from collections.abc import Callable
from typing import Any, NoReturn

NO_SOCKETS = (
    "a class has no sockets; it can send HTTP requests with httpx, requests, aiohttp or urllib"
)


def refusal(kind: type[Exception], message: str) -> Callable[..., NoReturn]:
    """Returns a function that raises an error, in place of one that a class cannot have."""

    def refuse(*_: Any, **__: Any) -> NoReturn:
        raise kind(message)

    return refuse
