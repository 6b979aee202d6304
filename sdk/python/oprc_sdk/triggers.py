"""The argument of a method that a trigger calls."""

from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True)
class Change:
    """A field has changed, or a method has ended.

    Triggers are declared in the manifest, as `[[class.trigger]]`.
    """

    class_: str
    #: the id of the object
    object: str
    action: Literal["create", "update", "delete", "complete", "error"]
    #: the key of the field
    key: str | None = None
    #: the name of the method
    method: str | None = None
    #: the version of the object after the commit; 0 if it no longer exists
    version: int = 0
    #: the old value of the field, if the trigger asks for values
    old: bytes | None = None
    #: the new value of the field or the result of the method, if the trigger asks for values
    new: bytes | None = None
    #: why the method failed
    problem: str | None = None
