"""Codecs of the types without parts: numbers, texts, bytes, times, enums and flags."""

import base64
import dataclasses
import enum
import functools
import itertools
import math
import re
import sys
import types
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from .codec import DEPTH_MAX, Codec, PathOf, Schema, all_are, is_passing
from .errors import ValueMismatch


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
        if self.classes == self.json_classes:
            self.verbatim = frozenset(self.classes)

    def forms(self) -> set[str]:
        return {_form(self.json_classes[0])}

    def comparison_kinds(self) -> set[str]:
        return {"number"} if int in self.classes else {self.name} - {"null"}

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
            if self.name == "number" and type(tree) is int and is_passing.get():
                return _as_float(tree)
            if type(tree) in self.json_classes:
                return self.read(tree)
            if self.name == "integer" and _is_whole(tree):
                return int(tree)
            if self.read is Decimal and type(tree) is str and is_passing.get():
                return _finite(Decimal(tree))
        except (ValueError, ArithmeticError):
            pass
        raise self.mismatch(tree)

    def encode_all(self, values: list[Any], depth: int, path: PathOf) -> list[Any]:
        if not self.verbatim and depth <= DEPTH_MAX and all_are(self.classes, values):
            with suppress(ValueError):
                return list(map(self.write, values))
        return super().encode_all(values, depth, path)

    def decode_all(self, trees: list[Any], path: PathOf) -> list[Any]:
        if not self.verbatim and all_are(self.json_classes, trees):
            with suppress(ValueError, ArithmeticError):
                values = map(self.read, trees)
                is_float = self.name == "number" and is_passing.get()
                return list(map(_as_float, values) if is_float else values)
        return super().decode_all(trees, path)


def _as_float(number: float) -> float:
    """Converts a passed number, unless that changes the digits of an integer. JavaScript writes a
    large float as its shortest digits followed by zeros, so that form counts as exact too.
    """
    converted = float(number)
    if converted != number and Decimal(repr(converted)) != number:
        raise ValueMismatch(f"a float would round the integer {number}; declare an int")
    return converted


def _is_whole(tree: Any) -> bool:
    """Whether a passed number such as `1.0` or `1e3` is an integer, as it is for JSON Schema."""
    return (
        type(tree) is Decimal
        and is_passing.get()
        and tree.adjusted() < sys.int_info.default_max_str_digits
        and tree == tree.to_integral_value()
    )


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
            f"its time zone {value.tzinfo} would become a fixed offset; "
            "use `astimezone(UTC)`, and keep the zone beside it"
        )
    offset = value.utcoffset()
    if offset and offset.microseconds:
        raise ValueError("its offset from UTC has a fraction of a second; use `astimezone(UTC)`")
    return value.isoformat()


def _naive_time_text(value: time) -> str:
    if value.tzinfo is not None and not is_passing.get():
        raise ValueError(
            "it has a time zone, but the default of its attribute has none; "
            "give that default a `tzinfo`"
        )
    return _iso_text(value)


def _parser(pattern: str, parse: Callable[[str], Any]) -> Callable[[str], Any]:
    """Python's parsers also accept other forms, such as `20261224` for a date."""
    form = re.compile(pattern)

    def read(text: str) -> Any:
        text = text.upper()  # RFC 3339 allows `t` and `z`
        if not form.match(text):
            raise ValueError(text)
        return parse(text)

    return read


def _text_type(
    cls: type, name: str, write: Callable[[Any], Any], read: Callable[[str], Any]
) -> _Scalar:
    schema: Schema = {"type": "string", "format": name}
    if cls in (datetime, time):
        # These formats require an offset from UTC, which a value in Python can lack.
        schema["localTime"] = True
    # The text of a `time` sorts like its value only if all values have the same offset.
    if name == "bytes" or (cls is time and write is not _naive_time_text):
        schema["order"] = "none"
    return _Scalar(name, schema, (cls,), (str,), write, read)


def base64_text(value: bytes | bytearray) -> str:
    return base64.b64encode(value).decode()


_NUMBERS = (int, Decimal)
_MICROSECOND = timedelta(microseconds=1)
SCALARS: dict[Any, _Scalar] = {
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
    bytes: _text_type(
        bytes, "bytes", base64_text, lambda text: base64.b64decode(text, validate=True)
    ),
    datetime: _text_type(
        datetime, "date-time", _iso_text, _parser(r"\d{4}-\d\d-\d\dT", datetime.fromisoformat)
    ),
    date: _text_type(
        date, "date", date.isoformat, _parser(r"\d{4}-\d\d-\d\d$", date.fromisoformat)
    ),
    time: _text_type(time, "time", _iso_text, _parser(r"\d\d:\d\d", time.fromisoformat)),
    UUID: _text_type(UUID, "uuid", str, _parser(r"[0-9a-fA-F]{8}-", UUID)),
}
#: A `time` without an offset from UTC. Unlike any `time`, it has an order in queries.
NAIVE_TIME = _text_type(time, "time", _naive_time_text, SCALARS[time].read)
BYTEARRAY = _text_type(
    bytearray, "bytes", base64_text, lambda text: bytearray(base64.b64decode(text, validate=True))
)


class ChoiceCodec(Codec):
    """An enum or a `Literal`.

    A member of an enum is stored as its value if that is a string or an integer, otherwise by its
    name.
    """

    def __init__(self, name: str, values: Iterable[Any]) -> None:
        self.name = name
        #: the enum; None for a `Literal`
        self.cls = values if isinstance(values, type) else None
        self._trees = {(type(value), value): self._tree(value) for value in values}
        self._values = {(type(tree), tree): value for (_, value), tree in self._trees.items()}
        self.is_plain = not any(issubclass(cls, enum.Enum) for cls, _ in self._trees)

    def forms(self) -> set[str]:
        return {_form(cls) for cls, _ in self._values}

    def comparison_kinds(self) -> set[str]:
        """A member of a `StrEnum` or an `IntEnum` can also be compared with plain values."""
        kinds = {int: "number", str: "string", bool: "boolean"}
        if self._order() is not None:
            return {self.name}
        return {kinds.get(cls, self.name) for cls, tree in self._values if tree is not None}

    def _order(self) -> list[str] | str | None:
        """Returns the keyword `order`; None if the stored forms sort like the cases."""
        cases = [value for _, value in self._trees if value is not None]
        try:
            cases.sort()
            # A single case is not compared by `sort`, and sets have only a partial order.
            if any(case < case for case in cases) or not _is_ascending(cases):
                return "none"
        except (TypeError, NotImplementedError):
            return "none"

        trees = [self._tree(case) for case in cases]
        if len(set(map(type, trees))) <= 1 and _is_ascending(trees):
            return None
        return trees if all_are([str], trees) else "none"

    def trees(self) -> list[Any]:
        """The JSON of each case."""
        return list(self._trees.values())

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
        cases = [{"const": tree, **titles[key]} for key, tree in self._trees.items()]
        order = self._order()
        return {"oneOf": cases} | ({"order": order} if order else {})

    def _encode(self, value: Any, depth: int) -> Any:
        return self._trees[type(value), value]

    def decode(self, tree: Any) -> Any:
        if _is_whole(tree):
            tree = int(tree)
        if isinstance(tree, list | dict) or (type(tree), tree) not in self._values:
            raise self.mismatch(tree)
        return self._values[type(tree), tree]

    def encode_all(self, values: list[Any], depth: int, path: PathOf) -> list[Any]:
        trees = _looked_up(self._trees, values) if depth <= DEPTH_MAX else None
        return trees or super().encode_all(values, depth, path)

    def decode_all(self, trees: list[Any], path: PathOf) -> list[Any]:
        return _looked_up(self._values, trees) or super().decode_all(trees, path)


def _is_ascending(values: list[Any]) -> bool:
    return all(one < other for one, other in itertools.pairwise(values))


def _looked_up(table: dict[Any, Any], keys: list[Any]) -> list[Any] | None:
    """Finds each key with its type; None if one is missing."""
    try:
        return list(map(table.__getitem__, zip(map(type, keys), keys, strict=True)))
    except (KeyError, TypeError):
        return None


class FlagsCodec(Codec):
    """An `enum.Flag`, as the names of its members."""

    def __init__(self, cls: type[enum.Flag]) -> None:
        self.name = cls.__name__
        self._cls = cls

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
