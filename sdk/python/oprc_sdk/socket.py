"""Messages to the WebSockets of this object: a `str` as text, `bytes` as binary.

Those of a method are sent when it has committed, and those of a task at once.
"""

from .context import emit_encoded, encoded_event


def send(connection: str, data: str | bytes) -> None:
    """Sends a message to one connection."""
    _send(f"socket/{connection}", data)


def broadcast(data: str | bytes) -> None:
    """Sends a message to all connections."""
    _send("socket", data)


def close(connection: str, reason: str = "") -> None:
    """Closes a connection with the code 1008."""
    emit_encoded(*encoded_event(f"socket-close/{connection}", reason))


def _send(topic: str, data: str | bytes) -> None:
    if isinstance(data, str):
        emit_encoded(topic, data.encode())
    elif isinstance(data, bytes | bytearray):
        emit_encoded(*encoded_event(topic, data))
    else:
        raise TypeError(
            "a message to a WebSocket is a str or bytes; `emit` sends other values as JSON"
        )
