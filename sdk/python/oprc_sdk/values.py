"""Stored values: converts them to JSON and back by their declared types, as
docs/reference/values.md specifies.

Each annotation becomes a `Codec`. Where the type does not tell what a JSON value stands for, in a
union and in `Any`, the value is tagged: `{"$type": "Pickup", "$value": {"shop": 7}}`.
"""

import base64
import collections
import collections.abc as abc
import copy
import dataclasses
import enum
import functools
import json
import math
import re
import sys
import types
import typing
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from . import json_text
from .errors import ValueMismatch, shown
from .hints import type_hints
from .names import letters

# Deeper values are rejected. It also ends a value that contains itself.
DEPTH_MAX = 50

Schema = dict[str, Any]

# Whether the value is an argument or a result; see `passing`.
_is_passed = ContextVar("is_passed", default=False)


def passing(convert: Callable[[Any], Any], value: Any) -> Any:
    """Runs `encode` or `decode` of a codec for an argument or a result, which differ from stored
    values in two ways.

    A value need not come back to its sender, so it may be of a more special type than declared,
    such as a `Counter` for a `dict`. And its JSON may be written by a person: an unknown member is
    a mistake, `__post_init__` checks a dataclass, a `Decimal` can be a string, and a tag can be
    left out if only one type of a union fits.
    """
    before = _is_passed.set(True)
    try:
        return convert(value)
    finally:
        _is_passed.reset(before)


def _more_general(value: Any) -> list[Any]:
    """Returns a passed value as the built-in types that it can stand for."""
    if not _is_passed.get():
        return []
    if isinstance(value, str):
        return [str.__str__(value)]
    if isinstance(value, enum.IntEnum):
        return [value.value]
    if isinstance(value, bytes | bytearray):
        return [bytes(value)]
    if isinstance(value, abc.Mapping):
        return [dict(value.items())]
    if isinstance(value, set | frozenset):
        return [set(value), list(value)]
    return [list(value)] if isinstance(value, abc.Collection) else []


class Codec:
    """Converts the values of one type. Its methods raise `ValueMismatch`."""

    #: the name of the type in a tag, and in errors
    name: str
    #: whether JSON has the type, so that its values need no tag
    is_plain = False

    def forms(self) -> set[str]:
        """The types of JSON that it can be stored as."""
        return {"array"}

    def fits(self, value: Any) -> bool:
        """Whether a value has the type, without looking at what it contains."""
        raise NotImplementedError

    def schema(self, definitions: Schema) -> Schema:
        """Returns the JSON Schema. Adds the types that it refers to to `definitions`."""
        raise NotImplementedError

    def encode(self, value: Any, depth: int = 0) -> Any:
        """Returns the JSON of a value."""
        if depth > DEPTH_MAX:
            raise ValueMismatch("the value contains itself, or is nested too deeply")
        if self.fits(value):
            return self._encode(value, depth + 1)
        for general in filter(self.fits, _more_general(value)):
            return self._encode(general, depth + 1)
        raise self.mismatch(value)

    def _encode(self, value: Any, depth: int) -> Any:
        raise NotImplementedError

    def decode(self, tree: Any) -> Any:
        """Returns the value of JSON."""
        raise NotImplementedError

    def mismatch(self, found: Any) -> ValueMismatch:
        return ValueMismatch(f"expected {self.name}, found {shown(found)}")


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


def _form(cls: type) -> str:
    return "number" if cls is int else cls.__name__


@dataclasses.dataclass(eq=False)
class _Scalar(Codec):
    """A type without parts."""

    name: str
    json_schema: Schema
    classes: tuple[type, ...]
    json_classes: tuple[type, ...]
    #: both raise `ValueError` for a value that they cannot convert
    write: Callable[[Any], Any] = lambda value: value
    read: Callable[[Any], Any] = lambda tree: tree

    def __post_init__(self) -> None:
        self.is_plain = "format" not in self.json_schema

    def forms(self) -> set[str]:
        return {_form(self.json_classes[0])}

    def fits(self, value: Any) -> bool:
        # A subclass would come back as its base.
        return type(value) in self.classes

    def schema(self, definitions: Schema) -> Schema:
        return self.json_schema

    def _encode(self, value: Any, depth: int) -> Any:
        try:
            return self.write(value)
        except ValueError as error:
            raise ValueMismatch(str(error)) from None

    def decode(self, tree: Any) -> Any:
        try:
            if type(tree) in self.json_classes:
                return self.read(tree)
            if self.read is Decimal and type(tree) is str and _is_passed.get():
                return _finite(Decimal(tree))
        except (ValueError, ArithmeticError):
            pass
        raise self.mismatch(tree)


def _finite(number: Any) -> Any:
    is_finite = (
        number.is_finite()
        if isinstance(number, Decimal)
        else isinstance(number, int) or math.isfinite(number)
    )
    if not is_finite:
        raise ValueError(f"JSON has no {number}")
    return number


def _iso_text(value: datetime | time) -> str:
    # Only a zone with a fixed offset, such as `ZoneInfo("UTC")`, knows it without a date.
    if value.tzinfo is not None and value.tzinfo.utcoffset(None) is None:
        raise ValueError(
            f"its time zone {value.tzinfo} would become a fixed offset; use `astimezone(UTC)`, and keep the zone beside it"
        )
    return value.isoformat()


def _parser(pattern: str, parse: Callable[[str], Any]) -> Callable[[str], Any]:
    """Python's parsers also accept other forms, such as `20261224` for a date."""
    form = re.compile(pattern)

    def read(text: str) -> Any:
        if not form.match(text):
            raise ValueError(text)
        return parse(text)

    return read


def _text_type(
    cls: type, name: str, write: Callable[[Any], Any], read: Callable[[str], Any]
) -> _Scalar:
    return _Scalar(name, {"type": "string", "format": name}, (cls,), (str,), write, read)


def _base64(value: bytes | bytearray) -> str:
    return base64.b64encode(value).decode()


_NUMBERS = (int, Decimal)
_MICROSECOND = timedelta(microseconds=1)
_SCALARS: dict[Any, _Scalar] = {
    types.NoneType: _Scalar("null", {"type": "null"}, (types.NoneType,), (types.NoneType,)),
    bool: _Scalar("boolean", {"type": "boolean"}, (bool,), (bool,)),
    int: _Scalar("integer", {"type": "integer"}, (int,), (int,)),
    # As for type checkers, an `int` is a valid `float`. It remains one.
    float: _Scalar(
        "number",
        {"type": ["number", "integer"]},
        (float, int),
        _NUMBERS,
        _finite,
        lambda tree: tree if isinstance(tree, int) else _finite(float(tree)),
    ),
    str: _Scalar("string", {"type": "string"}, (str,), (str,)),
    Decimal: _Scalar(
        "decimal",
        {"type": "number", "format": "decimal"},
        (Decimal, int),
        _NUMBERS,
        _finite,
        Decimal,
    ),
    timedelta: _Scalar(
        "seconds",
        {"type": "number", "format": "seconds"},
        (timedelta,),
        _NUMBERS,
        lambda value: Decimal(f"{value // _MICROSECOND}E-6"),
        lambda tree: timedelta(microseconds=int(Decimal(f"{Decimal(tree):f}E6"))),
    ),
    bytes: _text_type(bytes, "bytes", _base64, lambda text: base64.b64decode(text, validate=True)),
    datetime: _text_type(
        datetime, "date-time", _iso_text, _parser(r"\d{4}-\d\d-\d\dT", datetime.fromisoformat)
    ),
    date: _text_type(
        date, "date", date.isoformat, _parser(r"\d{4}-\d\d-\d\d$", date.fromisoformat)
    ),
    time: _text_type(time, "time", _iso_text, _parser(r"\d\d:\d\d", time.fromisoformat)),
    UUID: _text_type(UUID, "uuid", str, _parser(r"[0-9a-fA-F]{8}-", UUID)),
}
_BYTEARRAY = _text_type(
    bytearray, "bytes", _base64, lambda text: bytearray(base64.b64decode(text, validate=True))
)


class _Choice(Codec):
    """An enum or a `Literal`.

    A member of an enum is stored as its value if that is a string or an integer, otherwise by its
    name.
    """

    def __init__(self, name: str, values: Iterable[Any]) -> None:
        self.name = name
        self._trees = {(type(value), value): self._tree(value) for value in values}
        self._values = {(type(tree), tree): value for (_, value), tree in self._trees.items()}
        self.is_plain = not any(issubclass(cls, enum.Enum) for cls, _ in self._trees)

    def forms(self) -> set[str]:
        return {_form(cls) for cls, _ in self._values}

    @staticmethod
    def _tree(value: Any) -> Any:
        if not isinstance(value, enum.Enum):
            return value
        return value.value if type(value.value) in (str, int) else value.name

    def fits(self, value: Any) -> bool:
        return (
            isinstance(value, enum.Enum | str | int | None) and (type(value), value) in self._trees
        )

    def schema(self, definitions: Schema) -> Schema:
        titles = {
            key: {"title": key[1].name} if isinstance(key[1], enum.Enum) else {}
            for key in self._trees
        }
        return {"oneOf": [{"const": tree, **titles[key]} for key, tree in self._trees.items()]}

    def _encode(self, value: Any, depth: int) -> Any:
        return self._trees[type(value), value]

    def decode(self, tree: Any) -> Any:
        if isinstance(tree, list | dict) or (type(tree), tree) not in self._values:
            raise self.mismatch(tree)
        return self._values[type(tree), tree]


class _Flags(Codec):
    """An `enum.Flag`, as the names of its members."""

    def __init__(self, cls: type[enum.Flag]) -> None:
        self.name, self._cls = cls.__name__, cls

    def fits(self, value: Any) -> bool:
        return type(value) is self._cls and self.decode([flag.name for flag in value]) == value

    def schema(self, definitions: Schema) -> Schema:
        return {
            "type": "array",
            "format": "set",
            "items": {"enum": [flag.name for flag in self._cls]},
        }

    def _encode(self, value: Any, depth: int) -> Any:
        return [flag.name for flag in value]

    def decode(self, tree: Any) -> Any:
        if not isinstance(tree, list) or not all(
            isinstance(name, str) and name in self._cls.__members__ for name in tree
        ):
            raise self.mismatch(tree)
        return functools.reduce(lambda flags, name: flags | self._cls[name], tree, self._cls(0))


class _Items(Codec):
    """A list, set, deque, or tuple of any length. `make` builds it from its items."""

    def __init__(self, cls: type, item: Codec, make: Callable[[Any], Any] | None = None) -> None:
        self.name = "array" if cls is list else cls.__name__
        self._cls, self._item, self._make = cls, item, make or cls
        self._is_set, self.is_plain = cls in (set, frozenset), cls is list

    def fits(self, value: Any) -> bool:
        return type(value) is self._cls and (
            self._cls is not collections.deque or value.maxlen == self._make([]).maxlen
        )

    def schema(self, definitions: Schema) -> Schema:
        return {
            "type": "array",
            "items": self._item.schema(definitions),
            **({"format": "set"} if self._is_set else {}),
        }

    def _encode(self, value: Any, depth: int) -> Any:
        items = each(enumerate(value), lambda _, item: self._item.encode(item, depth))
        # Equal sets must have the same text, or reading one could count as a change.
        return sorted(items, key=json_text.write) if self._is_set else items

    def decode(self, tree: Any) -> Any:
        if not isinstance(tree, list):
            raise self.mismatch(tree)
        return self._make(each(enumerate(tree), lambda _, item: self._item.decode(item)))


class _Tuple(Codec):
    """A tuple with a type for each position, also a `NamedTuple`."""

    def __init__(self, cls: Any, items: list[Codec]) -> None:
        self.name, self._cls, self._items = cls.__name__, cls, items

    def fits(self, value: Any) -> bool:
        return type(value) is self._cls and len(value) == len(self._items)

    def schema(self, definitions: Schema) -> Schema:
        return {"type": "array", "prefixItems": [item.schema(definitions) for item in self._items]}

    def _encode(self, value: Any, depth: int) -> Any:
        return each(enumerate(value), lambda index, item: self._items[index].encode(item, depth))

    def decode(self, tree: Any) -> Any:
        if not isinstance(tree, list) or len(tree) != len(self._items):
            raise self.mismatch(tree)
        return tuple.__new__(
            self._cls, each(enumerate(tree), lambda index, item: self._items[index].decode(item))
        )


class _Map(Codec):
    """A dictionary: a JSON object if its keys are texts or integers, otherwise an array of pairs.

    `make` returns an empty one.
    """

    name = "map"

    def __init__(self, key: Codec, value: Codec, make: Callable[[], Any] = dict) -> None:
        self._key, self._value, self._make = key, value, make
        self._has_integer_keys = key is _SCALARS[int]
        self.is_plain = key is _SCALARS[str]

    def forms(self) -> set[str]:
        return {"object"} if self.is_plain else {"object", "array"}

    def fits(self, value: Any) -> bool:
        return type(value) is dict or (
            isinstance(value, dict) and type(value) is type(self._make())
        )

    def schema(self, definitions: Schema) -> Schema:
        keys, values = self._key.schema(definitions), self._value.schema(definitions)
        form = "integer-map" if self._has_integer_keys else "map"
        return {
            "type": "object",
            "format": form,
            "propertyNames": keys,
            "additionalProperties": values,
        }

    def _encode(self, value: Any, depth: int) -> Any:
        pairs = each(
            value.items(),
            lambda key, item: [self._key.encode(key, depth), self._value.encode(item, depth)],
        )
        if self._has_integer_keys or all(isinstance(key, str) for key, _ in pairs):
            return {str(key): item for key, item in pairs}
        return pairs

    def decode(self, tree: Any) -> Any:
        if isinstance(tree, dict):
            is_integer = self._has_integer_keys and all(
                key.removeprefix("-").isdecimal() for key in tree
            )
            tree = [[int(key) if is_integer else key, item] for key, item in tree.items()]
        elif (
            self.is_plain
            or not isinstance(tree, list)
            or not all(isinstance(pair, list) and len(pair) == 2 for pair in tree)
        ):
            raise self.mismatch(tree)
        result = self._make()
        for key, item in each(
            tree, lambda key, item: (self._key.decode(key), self._value.decode(item))
        ):
            result[key] = item
        return result


class _Record(Codec):
    """A dataclass or a `TypedDict`.

    Its members are added after it is created, because they can contain it.
    """

    def __init__(self, cls: Any) -> None:
        self.name, self._cls = cls.__name__, cls
        self.members: dict[str, Codec] = {}
        self._fields = (
            {field.name: field for field in dataclasses.fields(cls)}
            if dataclasses.is_dataclass(cls)
            else None
        )

    def forms(self) -> set[str]:
        return {"object"}

    def add_members(self) -> None:
        hints = type_hints(self._cls)
        for name in hints if self._fields is None else self._fields:
            try:
                self.members[name] = codec_of(hints[name], self._fields and self._fields[name])
            except ValueMismatch as error:
                raise error.within(f".{name}") from None

    def _is_required(self, name: str) -> bool:
        if self._fields is None:
            return name in self._cls.__required_keys__
        if not self._fields[name].init and _is_passed.get():
            return False
        return (
            self._fields[name].default is dataclasses.MISSING
            and self._fields[name].default_factory is dataclasses.MISSING
        )

    def fits(self, value: Any) -> bool:
        return type(value) is (dict if self._fields is None else self._cls)

    def schema(self, definitions: Schema) -> Schema:
        key = re.sub(r"\W", "-", f"{self._cls.__module__}.{self._cls.__qualname__}")
        if key not in definitions:
            definitions[key] = {
                "type": "object",
                "required": [name for name in self.members if self._is_required(name)],
            }
            definitions[key]["properties"] = {
                name: member.schema(definitions) for name, member in self.members.items()
            }
        return {"$ref": f"#/$defs/{key}"}

    def _encode(self, value: Any, depth: int) -> Any:
        if self._fields is not None:
            attributes = [*self._fields, *getattr(value, "__dict__", ())]
            value = {
                name: getattr(value, name)
                for name in attributes
                if hasattr(value, name) and not is_cache(self._cls, name)
            }
        for name in value.keys() - self.members.keys():
            raise ValueMismatch(f"{self.name} does not declare it").within(f".{name}")
        self._check_required(value)
        return dict(
            each(
                value.items(),
                lambda name, member: (name, self.members[name].encode(member, depth)),
                ".{}",
            )
        )

    def decode(self, tree: Any) -> Any:
        if not isinstance(tree, dict):
            raise self.mismatch(tree)
        is_passed = _is_passed.get()
        if is_passed:
            tree = self._as_declared(tree)
        self._check_required(tree)
        stored = [(name, member) for name, member in tree.items() if name in self.members]
        values = dict(
            each(stored, lambda name, member: (name, self.members[name].decode(member)), ".{}")
        )
        if self._fields is None:
            return values
        if is_passed:
            return constructed(self._cls, values)
        # As with `pickle`, `__init__` and `__post_init__` do not run again: they could change the
        # values, or need others.
        instance = object.__new__(self._cls)
        for name, field in self._fields.items():
            object.__setattr__(
                instance, name, values[name] if name in values else default_of(field)
            )
        return instance

    def _as_declared(self, tree: dict[str, Any]) -> dict[str, Any]:
        """As the server does for a record of WIT, this ignores case, `-` and `_` in a name that has
        no exact match.
        """
        declared = {}
        for given, member in tree.items():
            names = (
                [given]
                if given in self.members
                else [name for name in self.members if letters(name) == letters(given)]
            )
            if len(names) != 1:
                raise ValueMismatch(f"{self.name} has no such member").within(f".{given}")
            if names[0] in declared:
                raise ValueMismatch("it is given twice").within(f".{names[0]}")
            declared[names[0]] = member
        return declared

    def _check_required(self, members: dict[str, Any]) -> None:
        for name in self.members:
            if name not in members and self._is_required(name):
                raise ValueMismatch("it is missing, and has no default").within(f".{name}")


def constructed(cls: Any, values: dict[str, Any]) -> Any:
    """Calls the constructor of a dataclass, and then sets the values that it does not take."""
    computed = {field.name for field in dataclasses.fields(cls) if not field.init}
    instance = cls(**{name: value for name, value in values.items() if name not in computed})
    for name in computed & values.keys():
        object.__setattr__(instance, name, values[name])
    return instance


def default_of(field: dataclasses.Field[Any]) -> Any:
    return (
        field.default if field.default_factory is dataclasses.MISSING else field.default_factory()
    )


def is_cache(cls: type, name: str) -> bool:
    """Whether an attribute is computed from the others, and so is not stored."""
    return isinstance(getattr(cls, name, None), functools.cached_property)


def is_tag(tree: Any) -> bool:
    return isinstance(tree, dict) and isinstance(tree.get("$type"), str) and "$value" in tree


def _as_parsed(tree: Any) -> Any:
    return json_text.parse(json_text.write(tree))


def _is_same(one: Any, other: Any) -> bool:
    """`==` alone does not tell a member of a `StrEnum` from its text, or 1 from `Decimal(1)`."""
    return one == other and repr(one) == repr(other)


class _Union(Codec):
    """One of several types.

    A branch has a tag if JSON lacks its type, and another type of the union is stored in the same
    form. This depends only on the types, so a deployment can tell whether the stored values remain
    readable.
    """

    def __init__(self, branches: list[Codec]) -> None:
        self.name = " or ".join(dict.fromkeys(branch.name for branch in branches))
        self._tags: dict[Codec, str | None] = {}
        for branch in branches:
            has_rival = any(
                other.name != branch.name or other.is_plain
                for other in branches
                if other.forms() & branch.forms()
            )
            self._tags[branch] = branch.name if has_rival and not branch.is_plain else None

    def fits(self, value: Any) -> bool:
        return any(branch.fits(value) for branch in self._tags)

    def schema(self, definitions: Schema) -> Schema:
        return {
            "anyOf": [
                branch.schema(definitions) | ({"tag": tag} if tag else {})
                for branch, tag in self._tags.items()
            ]
        }

    def _encode(self, value: Any, depth: int) -> Any:
        candidates = [branch for branch in self._tags if branch.fits(value)]
        results = self._results(candidates, lambda branch: branch.encode(value, depth - 1), value)
        # A `Decimal` takes an `int` too, so a branch that returns the very same value is preferred.
        exact = (
            result
            for result in results
            if len(results) > 1 and _is_same(result[0].decode(_as_parsed(result[1])), value)
        )
        branch, tree = next(exact, results[0])
        if self._tags[branch] or is_tag(tree):
            tree = {"$type": branch.name, "$value": tree}
        if sum(bool(other.forms() & branch.forms()) for other in self._tags) > 1:
            reader, read = self._read(_as_parsed(tree))
            if reader is not branch and not _is_same(read, value):
                raise ValueMismatch("it could come back as another type of the union")
        return tree

    def decode(self, tree: Any) -> Any:
        return self._read(tree)[1]

    def _read(self, tree: Any) -> tuple[Codec, Any]:
        """Returns the first branch that reads `tree`, and its value."""
        if is_tag(tree):
            branches, tree = (
                [branch for branch in self._tags if branch.name == tree["$type"]],
                tree["$value"],
            )
        elif _is_passed.get():
            return self._read_passed(tree)
        else:
            branches = [branch for branch, tag in self._tags.items() if not tag]
        return self._results(branches, lambda branch: branch.decode(tree), tree)[0]

    def _read_passed(self, tree: Any) -> tuple[Codec, Any]:
        # A string is a `Decimal` only if no other type reads it.
        branches = sorted(
            self._tags,
            key=lambda branch: (
                bool(self._tags[branch]),
                type(tree) is str and "str" not in branch.forms(),
            ),
        )
        results = self._results(branches, lambda branch: branch.decode(tree), tree)
        if self._tags[results[0][0]] and len(results) > 1:
            names = [branch.name for branch, _ in results]
            raise ValueMismatch(
                f'it could be {" or ".join(names)}; write {{"$type": "{names[0]}", "$value": ...}}'
            )
        return results[0]

    def _results(
        self, branches: list[Codec], convert: Callable[[Codec], Any], found: Any
    ) -> list[tuple[Codec, Any]]:
        """The branches that `convert` succeeds with, and its results.

        Raises the most precise error if there are none.
        """
        results, errors = [], [self.mismatch(found)]
        for branch in branches:
            try:
                results.append((branch, convert(branch)))
            except ValueMismatch as error:
                errors.append(error)
        if not results:
            raise (
                errors[1] if len(branches) == 1 else max(errors, key=lambda error: len(error.path))
            )
        return results


class _Any(Codec):
    """A value without a declared type. It is tagged unless JSON has its type."""

    name = "any"

    def __init__(self) -> None:
        items = {cls: _Items(cls, self) for cls in (list, tuple, set, frozenset)}
        self._by_type: dict[Any, Codec] = {**_SCALARS, **items, dict: _Map(self, self)}
        tags = {codec.name: codec for codec in self._by_type.values()}
        # With the tags that only TypeScript writes.
        self._by_tag = tags | {
            "bigint": tags["integer"],
            "undefined": tags["null"],
            "object": tags["map"],
        }

    def fits(self, value: Any) -> bool:
        return True

    def schema(self, definitions: Schema) -> Schema:
        return {}

    def _encode(self, value: Any, depth: int) -> Any:
        codec = self._by_type.get(type(value))
        if codec is None:
            for general in _more_general(value):
                return self._encode(general, depth)
            raise ValueMismatch(
                f"{shown(value)} cannot be {'passed' if _is_passed.get() else 'stored'} without a declared type that allows it"
            )
        tree = codec.encode(value, depth - 1)
        is_json = type(value) in (types.NoneType, bool, int, float, str, list) or (
            isinstance(tree, dict) and not is_tag(tree)
        )
        return tree if is_json else {"$type": codec.name, "$value": tree}

    def decode(self, tree: Any) -> Any:
        if not is_tag(tree):
            return self._by_type[float if isinstance(tree, Decimal) else type(tree)].decode(tree)
        if tree["$type"] not in self._by_tag:
            raise ValueMismatch(f"a value with the tag {tree['$type']!r} needs a declared type")
        return self._by_tag[tree["$type"]].decode(tree["$value"])


class _SelfDescribing(_Any):
    """The result of a step or the value of a signal.

    It can also have the project's classes, with tags such as `app:Parcel`.

    Only code of the same class writes these values, so a caller cannot name a class.
    """

    def _encode(self, value: Any, depth: int) -> Any:
        cls = type(value)
        if not (
            dataclasses.is_dataclass(cls) or isinstance(value, enum.Enum) or hasattr(cls, "_fields")
        ):
            if cls not in self._by_type:
                raise ValueMismatch(
                    f"{shown(value)} cannot be recorded; use a dataclass, a list or a dict"
                )
            return super()._encode(value, depth)
        tag = f"{cls.__module__}:{cls.__qualname__}"
        return {"$type": tag, "$value": self._class_codec(tag).encode(value, depth)}

    def decode(self, tree: Any) -> Any:
        if is_tag(tree) and ":" in tree["$type"]:
            return self._class_codec(tree["$type"]).decode(tree["$value"])
        return super().decode(tree)

    @staticmethod
    def _class_codec(tag: str) -> Codec:
        module, _, path = tag.partition(":")
        try:
            cls = functools.reduce(getattr, path.split("."), sys.modules[module])
        except (KeyError, AttributeError):
            raise ValueMismatch(
                f"the module {module} has no class {path}; define or import it at its top, under this name"
            ) from None
        return codec_of(cls)


ANY = _Any()
SELF_DESCRIBING = _SelfDescribing()

_ABSTRACT = {
    abc.Sequence: list,
    abc.MutableSequence: list,
    abc.Set: set,
    abc.MutableSet: set,
    abc.Mapping: dict,
    abc.MutableMapping: dict,
}
_ABSTRACT |= dict.fromkeys([abc.Collection, abc.Iterable, abc.Iterator, abc.Generator], list)
_records: dict[type, _Record] = {}


def unaliased(hint: Any) -> Any:
    """Returns the type that a `NewType`, a `type` statement, `Annotated` or `Final` stands for."""
    if typing.get_origin(hint) in (typing.Annotated, typing.Final):
        return unaliased(typing.get_args(hint)[0])
    if isinstance(hint, typing.NewType) or type(hint).__name__ == "TypeAliasType":
        return unaliased(hint.__supertype__ if isinstance(hint, typing.NewType) else hint.__value__)
    return types.NoneType if hint is None else hint


def alternatives(hint: Any) -> list[Any]:
    """Returns the types of a union, or the type itself."""
    hint = unaliased(hint)
    if typing.get_origin(hint) not in (typing.Union, types.UnionType):
        return [hint]
    return [inner for part in typing.get_args(hint) for inner in alternatives(part)]


def codec_of(hint: Any, field: Any = None) -> Codec:
    """Returns the codec of an annotation. Raises `ValueMismatch` if its values cannot be stored.

    `field` is the field of a dataclass that has the annotation. Its default tells what a type does
    not: the factory of a `defaultdict`, and the `maxlen` of a `deque`.
    """
    try:
        return _codec_of(hint, field)
    except RecursionError:
        raise ValueMismatch(
            "its type refers to itself; only a dataclass or a TypedDict can do that"
        ) from None


def _codec_of(hint: Any, field: Any = None) -> Codec:
    branches = alternatives(hint)
    if Any in branches or object in branches:
        return ANY
    if len(branches) > 1:
        return _Union([_codec_of(branch) for branch in branches])
    hint = branches[0]
    cls, arguments = typing.get_origin(hint) or hint, typing.get_args(hint)
    cls = _ABSTRACT.get(cls, cls)
    if cls is typing.Literal:
        return _Choice("|".join(map(repr, arguments)), arguments)
    if cls in _SCALARS or cls is bytearray:
        return _SCALARS.get(cls, _BYTEARRAY)
    if cls is tuple and arguments and arguments[-1] is not ...:
        return _Tuple(tuple, [_codec_of(argument) for argument in arguments])
    if cls in (
        list,
        set,
        frozenset,
        tuple,
        collections.deque,
        dict,
        collections.defaultdict,
        collections.OrderedDict,
        collections.Counter,
    ):
        return _collection(
            cls, [_codec_of(argument) for argument in arguments if argument is not ...], field
        )
    if isinstance(cls, type) and not arguments:
        if issubclass(cls, enum.Enum):
            return _Flags(cls) if issubclass(cls, enum.Flag) else _Choice(cls.__name__, cls)
        if issubclass(cls, tuple) and hasattr(cls, "_fields"):
            hints = type_hints(cls)
            return _Tuple(cls, [_codec_of(hints.get(name, Any)) for name in cls._fields])
        if dataclasses.is_dataclass(cls) or typing.is_typeddict(cls):
            return _record(cls)
    raise ValueMismatch(
        f"values of the type {getattr(hint, '__name__', hint)} cannot be stored or passed"
    )


def _collection(cls: type, parts: list[Codec], field: Any) -> Codec:
    first, second = [*parts, ANY, ANY][:2]
    has_own_default = field is not None and field.default_factory not in (dataclasses.MISSING, cls)
    if cls is collections.deque and has_own_default:
        return _Items(
            cls, first, lambda items: collections.deque(items, field.default_factory().maxlen)
        )
    if not issubclass(cls, dict):
        return _Items(cls, first)
    if cls is collections.defaultdict and not has_own_default:
        raise ValueMismatch("a defaultdict must be an attribute whose default_factory creates it")

    def like_default() -> Any:
        empty = copy.copy(field.default_factory())
        empty.clear()
        return empty

    return _Map(
        first,
        _SCALARS[int] if cls is collections.Counter else second,
        like_default if has_own_default else cls,
    )


def _record(cls: type) -> Codec:
    if cls not in _records:
        _records[cls] = _Record(cls)
        try:
            _records[cls].add_members()
        except BaseException:
            del _records[cls]
            raise
    return _records[cls]


def plain(value: Any, depth: int = 0) -> Any:
    """Returns the JSON of a value for a reader that has no declared type, such as the subscriber of
    an event.

    It has the forms in which typed values are stored, without tags.
    """
    if depth > DEPTH_MAX:
        raise ValueMismatch("the value contains itself, or is nested too deeply")
    if isinstance(value, enum.Enum):
        return codec_of(type(value)).encode(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        value = {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if isinstance(value, abc.Mapping):
        pairs = each(
            value.items(), lambda key, item: [plain(key, depth + 1), plain(item, depth + 1)]
        )
        return (
            {str(key): item for key, item in pairs}
            if all(type(key) in (str, int) for key, _ in pairs)
            else pairs
        )
    if isinstance(value, datetime | time):
        return value.isoformat()
    for cls in type(value).__mro__:
        if cls in _SCALARS:
            return _SCALARS[cls]._encode(value, depth)
    if isinstance(value, abc.Collection):
        return (
            _base64(value)
            if isinstance(value, bytearray)
            else each(enumerate(value), lambda _, item: plain(item, depth + 1))
        )
    raise ValueMismatch(f"{shown(value)} has no JSON form")


def to_json(value: Any) -> bytes:
    """Returns the text of `plain`."""
    return json_text.write(plain(value))


def from_json(text: bytes, declared: Any = Any) -> Any:
    """Parses JSON of the declared type. Without one, the result is that of `json.loads`."""
    return json.loads(text) if declared is Any else codec_of(declared).decode(json_text.parse(text))
