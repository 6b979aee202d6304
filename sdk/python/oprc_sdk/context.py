"""The current call, its events, and the configuration of its class."""

import json
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

from .host import imports
from .state import running
from .values import to_json


@dataclass(frozen=True)
class User:
    """An authenticated client."""

    id: str
    """The subject of its JWT, or `key:NAME` for an API key."""
    claims: dict[str, Any] = field(default_factory=dict)
    """The claims of its JWT, such as `email`; empty for an API key."""


def user_of(identity: Any) -> User:
    """Converts the record `identity` of the WIT package."""
    return User(identity.id, json.loads(identity.claims))


@dataclass(frozen=True)
class Context:
    """Information about the current call."""

    id: str | None
    """The id of this object; None in a function."""
    invocation_id: str
    """The id of the call, which is the same in each retry."""
    calling_class: str | None
    """The class that made this call, if a class did."""
    remaining: timedelta
    """The remaining time of this call."""

    # Properties, because subscribers share the run of a live method only if it reads none of them.
    @property
    def has_user(self) -> bool:
        """Whether an authenticated client made this call. False does not mean it is trusted."""
        return imports().context.user() is not None

    @property
    def headers(self) -> dict[str, str]:
        """The request headers that the gateway passes on, with names in lower case."""
        return dict(imports().context.headers())

    @property
    def user(self) -> User:
        """The client that this call came from. Raises `RuntimeError` without `has_user`."""
        identity = imports().context.user()
        if identity is None:
            raise RuntimeError(
                "this call has no user: send a token, such as `dev.ann` under `oprc dev`, or test "
                "with oprc.as_user; where visitors call, check has_user; to a timer, message or "
                "task, pass the user's id as an argument"
            )
        return user_of(identity)


def context() -> Context:
    """Returns the current call."""
    host = imports().context
    this = host.self()
    return Context(
        id=this.id if this else None,
        invocation_id=host.invocation_id(),
        calling_class=host.calling_class(),
        remaining=timedelta(milliseconds=host.deadline()),
    )


def config(name: str) -> str | None:
    """Returns a value or secret of the class's configuration; None if there is none with this name.

    Call it in a method, not at the top of a module. A unit test gets the environment variable with
    this name.
    """
    if state := running():
        state.note_access(f"config({name!r})")
    value: str | None = imports().config_store.get(name)
    return value


def emit(topic: str, value: object) -> None:
    """Publishes an event with this method's changes. A task publishes it at once.

    `bytes` are sent as they are, any other value as JSON.
    """
    payload = bytes(value) if isinstance(value, bytes | bytearray) else to_json(value)
    imports().events.emit(topic, payload)
