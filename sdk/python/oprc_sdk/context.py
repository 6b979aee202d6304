"""The current call, its events, and the configuration of its class."""

from dataclasses import dataclass
from datetime import timedelta

from .host import imports
from .state import running
from .values import to_json


@dataclass(frozen=True)
class Context:
    """Information about the current call."""

    id: str | None
    """The id of this object; None in a function."""
    invocation_id: str
    """The id of the call, which is the same in each retry."""
    caller: str | None
    """The authenticated caller, such as `key:shop`."""
    calling_class: str | None
    """The class that made this call, if a class did."""
    remaining: timedelta
    """The remaining time of this call."""
    headers: dict[str, str]
    """The request headers that the gateway passes on, with names in lower case."""


def context() -> Context:
    """Returns the current call."""
    host = imports().context
    this = host.self()
    return Context(
        id=this.id if this else None,
        invocation_id=host.invocation_id(),
        caller=host.caller(),
        calling_class=host.calling_class(),
        remaining=timedelta(milliseconds=host.deadline()),
        headers=dict(host.headers()),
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
    emit_encoded(*encoded_event(topic, value))


def emit_encoded(topic: str, payload: bytes) -> None:
    host = imports()
    is_task = host.context.self() is None and host.tasks.current() is not None
    (host.tasks.publish if is_task else host.events.emit)(topic, payload)


def encoded_event(topic: str, value: object) -> tuple[str, bytes]:
    """Returns the topic and the payload for the host."""
    if not isinstance(value, bytes | bytearray):
        return topic, to_json(value)
    # Bytes that happen to be UTF-8 would reach a WebSocket as a text.
    is_for_socket = topic.partition("/")[0] == "socket"
    return topic.replace("socket", "socket-binary", 1) if is_for_socket else topic, bytes(value)
