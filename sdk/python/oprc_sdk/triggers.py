"""The argument of a method that a trigger calls."""

from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True)
class Change:
    """A field has changed, or a method has ended.

    Triggers are declared in the manifest, as `[[class.trigger]]`.
    """

    class_: str
    object: str
    """The id of the object."""
    action: Literal["create", "update", "delete", "complete", "error"]
    key: str | None = None
    """The key of the field."""
    method: str | None = None
    """The name of the method."""
    version: int = 0
    """The version of the object after the commit; 0 if it no longer exists."""
    old: bytes | None = None
    """The old value of the field, if the trigger asks for values."""
    new: bytes | None = None
    """The new value of the field or the result of the method, if the trigger asks for values."""
    problem: str | None = None
    """Why the method failed."""
    omitted: bool = False
    """True if `old` and `new` are left out, because they have more than 512 KiB together."""
