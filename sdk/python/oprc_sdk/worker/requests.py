"""Requests on the mesh, as the rest of a worker sees them."""

from dataclasses import dataclass, field
from typing import Any, Protocol

# The codes of a request without a reply. It may have taken effect.
NO_ROUTE = "no-route"
NO_REPLY = "no-reply"

# Seconds before a request is repeated.
RETRY_PAUSE = 0.1


@dataclass(frozen=True)
class Reply:
    """A result, or a problem if it has a `code`."""

    payload: bytes = b""
    metadata: dict[str, Any] = field(default_factory=dict)
    code: str = ""
    detail: str = ""

    @property
    def is_transient(self) -> bool:
        """Whether the same request can succeed later."""
        return self.code in (NO_ROUTE, NO_REPLY, "overloaded", "unavailable")


class Send(Protocol):
    """Sends a request once, and waits for its reply. Only the keys `oprc/api/...` have options."""

    def __call__(
        self, key: str, payload: bytes = b"", options: dict[str, Any] | None = None, /
    ) -> Reply: ...
