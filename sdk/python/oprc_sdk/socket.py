"""The connections of clients to this object. A `str` is sent as text, and `bytes` as binary.

The messages of a method are sent when it has committed, and those of a task at once.
"""

from dataclasses import dataclass

from .host import imports
from .state import running


@dataclass(frozen=True)
class Connection:
    """An open connection."""

    id: str
    """Unique in the cluster."""
    user: str | None
    """The id of its user; None without authentication."""


def connections() -> list[Connection]:
    """Returns the open connections, oldest first.

    They include the new one in `on_connect`, and not the closed one in `on_close`.
    """
    if state := running():
        state.note_access("socket.connections()")
    return [Connection(one.id, one.user) for one in imports().connections.list()]


def send(connection: str, data: str | bytes) -> None:
    """Sends a message to one connection."""
    _send(_receiver(connection), data)


def broadcast(data: str | bytes) -> None:
    """Sends a message to all connections."""
    _send(imports().connections.Receiver_All(), data)


def close(connection: str, reason: str = "") -> None:
    """Closes a connection with the code 1008."""
    imports().connections.close(_receiver(connection), reason)


def _receiver(connection: str) -> object:
    if not isinstance(connection, str):
        raise TypeError(f"pass the id of the connection, not {type(connection).__name__}")
    return imports().connections.Receiver_Connection(connection)


def _send(to: object, data: str | bytes) -> None:
    if isinstance(data, str):
        imports().connections.send_text(to, data)
    elif isinstance(data, bytes | bytearray):
        imports().connections.send_bytes(to, bytes(data))
    else:
        raise TypeError("a message to a connection is a str or bytes; use json.dumps for others")
