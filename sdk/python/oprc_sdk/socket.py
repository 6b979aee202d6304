"""Messages to the WebSockets of this object. They are sent when the method has committed: a `str` as text, `bytes` as binary."""

from .context import emit
from .host import imports


def send(connection: str, data: str | bytes) -> None:
    """Sends a message to one connection."""
    _send(f"socket/{connection}", data)


def broadcast(data: str | bytes) -> None:
    """Sends a message to all connections."""
    _send("socket", data)


def close(connection: str, reason: str = "") -> None:
    """Closes a connection with the code 1008."""
    emit(f"socket-close/{connection}", reason)


def _send(topic: str, data: str | bytes) -> None:
    if isinstance(data, str):
        imports().events.emit(topic, data.encode())
    elif isinstance(data, bytes | bytearray):
        emit(topic, data)
    else:
        raise TypeError("a message to a WebSocket is a str or bytes; `emit` sends other values as JSON")
