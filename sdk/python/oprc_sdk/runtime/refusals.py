"""Stand-ins for the functions of the standard library that a class cannot have."""

from collections.abc import Callable
from typing import Any, NoReturn

ONLY_TCP_CLIENTS = (
    "a socket of a class can only connect to a host and port with TCP; "
    "to receive requests, use oprc_sdk.http.serve"
)


def refusal(kind: type[Exception], message: str) -> Callable[..., NoReturn]:
    """Returns a function that raises an error, in place of one that a class cannot have."""

    def refuse(*_: Any, **__: Any) -> NoReturn:
        raise kind(message)

    return refuse
