"""The base of codecs, which convert the values of one type to JSON and back.

`values` chooses the codec for an annotation.
"""

import collections.abc as abc
import dataclasses
import enum
import inspect
from collections.abc import Callable, Iterable
from contextlib import suppress
from contextvars import ContextVar
from typing import Any

from .errors import ValueMismatch, shown

# Deeper values are rejected, as by the host. It also ends a value that contains itself.
DEPTH_MAX = 128

Schema = dict[str, Any]
# Returns the path of the value with an index, for an error.
PathOf = Callable[[int], str]

# Whether the value is an argument or a result; see `passing`.
is_passing = ContextVar("is_passing", default=False)
# Whether another class has written the value; see `as_foreign`.
is_tolerant = ContextVar("is_tolerant", default=False)


def passing(convert: Callable[[Any], Any], value: Any) -> Any:
    """Runs `encode` or `decode` of a codec for an argument or a result, which differ from stored
    values in two ways.

    A value need not come back to its sender, so it may be of a more special type than declared,
    such as a `Counter` for a `dict`. It leaves with the declared members only. And its JSON may be
    written by a person: an unknown member is a mistake, `__post_init__` checks a dataclass, `1.0`
    is an integer, a `Decimal` can be a string, and a tag can be left out if only one type of a
    union fits.
    """
    before = is_passing.set(True)
    try:
        return convert(value)
    finally:
        is_passing.reset(before)


def tolerantly(decode: Callable[[], Any]) -> Any:
    """Decodes what a called method has returned, to which a new version may have added members.

    The first attempt is strict, because members also tell the types of a union apart.
    """
    with suppress(ValueMismatch):
        return decode()
    return as_foreign(decode)


def as_foreign(decode: Callable[[], Any]) -> Any:
    """Decodes what another class has written. A record can have members that its type does not
    declare, and can spell the declared members as another language does.
    """
    before = is_tolerant.set(True)
    try:
        return decode()
    finally:
        is_tolerant.reset(before)


def more_general(value: Any) -> list[Any]:
    """Returns a passed value as the other types that it can stand for, the nearest first."""
    if not is_passing.get():
        return []
    if isinstance(value, str):
        return [str.__str__(value)]
    if isinstance(value, enum.IntEnum):
        return [value.value]
    if isinstance(value, float):
        return [float(value)]
    if isinstance(value, bytes | bytearray | memoryview):
        return [bytes(value)]
    if (builtin := as_builtin(value)) is not value:
        return [builtin, *more_general(builtin)]
    if isinstance(value, abc.Mapping):
        return [dict(value.items())]
    if isinstance(value, set | frozenset):
        return [set(value), frozenset(value), list(value)]
    if isinstance(value, abc.Collection | abc.Iterator):
        items = list(value)
        return [items, tuple(items)]
    return [
        _as_base(value, base)
        for base in type(value).__mro__[1:]
        if dataclasses.is_dataclass(base) and not inspect.isabstract(base)
    ]


def as_builtin(value: Any) -> Any:
    """Converts a value of numpy or pydantic 2, which a worker can have, and leaves any other."""
    cls = type(value)
    if hasattr(cls, "__array__") and hasattr(cls, "tolist"):
        return value.tolist()
    if hasattr(cls, "__pydantic_serializer__") and hasattr(cls, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    return value


def _as_base(value: Any, base: Any) -> Any:
    """Returns an instance of a dataclass with the attributes that `value` inherits from it."""
    instance = object.__new__(base)
    for field in dataclasses.fields(base):
        object.__setattr__(instance, field.name, getattr(value, field.name))
    return instance


class Codec:
    """Converts the values of one type. Its methods raise `ValueMismatch`."""

    #: the name of the type in a tag, and in errors
    name: str
    #: whether JSON has the type, so that its values need no tag
    is_plain = False
    #: the classes whose values are their own JSON, and need no further check
    verbatim: frozenset[type] = frozenset()

    def forms(self) -> set[str]:
        """The types of JSON that it can be stored as."""
        return {"array"}

    def comparison_kinds(self) -> set[str]:
        """Scalars of one kind, such as `number`, can be compared. Other types have no kind."""
        return set()

    def fits(self, value: Any) -> bool:
        """Whether a value has the type, without looking at what it contains."""
        raise NotImplementedError

    def schema(self, definitions: Schema) -> Schema:
        """Returns the JSON Schema. Adds the types that it refers to to `definitions`."""
        raise NotImplementedError

    def has_required_members(self, tree: Any) -> bool:
        """Whether `tree`, or one of its members, is read as a record with a required member."""
        return False

    def encode(self, value: Any, depth: int = 0) -> Any:
        """Returns the JSON of a value."""
        if depth > DEPTH_MAX:
            raise ValueMismatch("the value contains itself, or is nested too deeply")
        if self.fits(value):
            return self._encode(value, depth + 1)
        for general in filter(self.fits, more_general(value)):
            return self._encode(general, depth + 1)
        raise self.mismatch(value)

    def _encode(self, value: Any, depth: int) -> Any:
        raise NotImplementedError

    def decode(self, tree: Any) -> Any:
        """Returns the value of JSON."""
        raise NotImplementedError

    def encode_all(self, values: list[Any], depth: int, path: PathOf) -> list[Any]:
        """Encodes many values. Plain data is checked without interpreted code for each value, and
        then the result is `values` itself.
        """
        if depth <= DEPTH_MAX and self.verbatim.issuperset(map(type, values)):
            return values
        return _convert_all(values, lambda value: self.encode(value, depth), path)

    def decode_all(self, trees: list[Any], path: PathOf) -> list[Any]:
        """The reverse of `encode_all`."""
        if self.verbatim.issuperset(map(type, trees)):
            return trees
        return _convert_all(trees, self.decode, path)

    def mismatch(self, found: Any) -> ValueMismatch:
        return ValueMismatch(f"expected {self.name}, found {shown(found)}")


def all_are(classes: Iterable[type], values: list[Any]) -> bool:
    """Whether each value has exactly one of these classes."""
    return set(classes).issuperset(map(type, values))


def _convert_all(parts: list[Any], convert: Callable[[Any], Any], path: PathOf) -> list[Any]:
    converted: list[Any] = []
    for part in parts:
        try:
            converted.append(convert(part))
        except ValueMismatch as error:
            raise error.within(path(len(converted))) from None
    return converted


def each(
    parts: Iterable[tuple[Any, Any]], convert: Callable[[Any, Any], Any], step: str = "[{!r}]"
) -> list[Any]:
    """Calls `convert` with each position and part. An error gets the position."""
    converted = []
    for position, part in parts:
        try:
            converted.append(convert(position, part))
        except ValueMismatch as error:
            raise error.within(step.format(position)) from None
    return converted
