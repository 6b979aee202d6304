"""Passed values: arguments, results and errors.

Their types are those of WIT, from the signature that the host gives.

`to_tree` checks a value and returns the JSON of a call, with `bytes` as they are. `from_tree`
builds the value that an annotation asks for. Both match classes by names, so they work for those of
the user and for those that componentize-py generates.

`record { json-text: string }` has the kind `json` here. It stands for any JSON, which the codecs of
`values` write and read.
"""

import base64
import dataclasses
import enum
import functools
import json
import math
import re
import struct
import typing
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, NamedTuple
from uuid import UUID

from . import json_text
from .codec import each, is_tolerant, passing
from .composite_codecs import constructed
from .errors import ValueMismatch, shown
from .hints import hints_of
from .names import letters
from .values import alternatives, codec_of, plain

# The types that can be passed as a `string`.
_TEXT_TYPES = (datetime, date, time, UUID)

_TOKEN = re.compile(r"->|[\w.-]+|\S")
_F32_MAX = 3.4028235e38


class WitType(NamedTuple):
    """A type of WIT.

    `parts` has the types between `<` and `>`, or the pairs of name and type between `{` and `}`.
    """

    kind: str
    parts: list[Any]


class JsonTree:
    """The annotation for a `json` value whose receiver has no declared type, such as the error of a
    method. It has no tags.
    """


class Signature:
    """Parses `add: func(by: u32) -> result<u64, string>`.

    `ok` is the type that the method returns, and `err` that of its error.
    """

    def __init__(self, text: str) -> None:
        self._tokens = ["", *reversed(_TOKEN.findall(text))]
        self.name: str = self._tokens.pop()
        del self._tokens[-3:]  # `: func(`
        self.params: list[tuple[str, WitType]] = self._until(")", self._member)
        result = self._type() if self._take("->") else None
        self.can_fail = result is not None and result.kind == "result"
        self.ok: WitType | None = result
        self.err: WitType | None = None
        if result and self.can_fail:
            self.ok, self.err = [*result.parts, None, None][:2]

    def _take(self, token: str) -> bool:
        return self._tokens[-1] == token and bool(self._tokens.pop())

    def _until(self, end: str, item: Callable[[], Any]) -> list[Any]:
        items = []
        while not self._take(end):
            items.append(item())
            self._take(",")
        return items

    def _member(self) -> tuple[str, WitType | None]:
        name = self._tokens.pop()
        if self._take(":"):
            return name, self._type()
        if self._take("("):
            return name, self._until(")", self._type)[0]
        return name, None

    def _type(self) -> WitType | None:
        kind = self._tokens.pop()
        parts = []
        if self._take("<"):
            parts = self._until(">", self._type)
        elif self._take("{"):
            parts = self._until("}", self._member)
        if kind == "record" and parts == [("json-text", WitType("string", []))]:
            return WitType("json", [])
        return None if kind == "_" else WitType(kind, parts)


def is_generated(cls: Any) -> bool:
    """Whether componentize-py has generated a class."""
    return getattr(cls, "__module__", "").partition(".")[0] == "wit_world"


def _part_hints(hint: Any) -> tuple[Any, ...]:
    """The annotations of the items of a list or tuple."""
    return next(
        (arguments for option in alternatives(hint) if (arguments := typing.get_args(option))), ()
    )


def _record_class(candidates: Iterable[Any]) -> type | None:
    """Returns the first dataclass or `TypedDict`."""
    return next(filter(_is_record, candidates), None)


def _is_record(cls: object) -> bool:
    return dataclasses.is_dataclass(cls) or typing.is_typeddict(cls)


def _member_hints(hint: Any, value: object) -> dict[str, Any]:
    cls = _record_class([*alternatives(hint), type(value)])
    return hints_of(cls) if cls and not is_generated(cls) else {}


def _cases(wit: WitType) -> dict[str, WitType | None] | None:
    """The cases of a type whose values are instances of one class for each case."""
    if wit.kind == "variant":
        return dict(wit.parts)
    if wit.kind == "result":
        return dict(zip(["ok", "err"], [*wit.parts, None, None], strict=False))
    return (
        {"some": wit.parts[0]} if wit.kind == "option" and wit.parts[0].kind == "option" else None
    )


def _is_case(cls: type, name: str) -> bool:
    """The class of the case `card` is `Card`, or `Payment_Card`."""
    if not dataclasses.is_dataclass(cls):
        return False
    return letters(cls.__name__.rpartition("_")[2]) == letters(name)


def to_tree(wit: WitType, value: Any, hint: Any = Any) -> Any:
    """Raises `ValueMismatch` if the value does not have the type, or is out of its range."""
    kind, parts = wit

    def check(is_right: Any, expected: str = kind) -> Any:
        if not is_right:
            raise ValueMismatch(f"expected {expected}, found {shown(value)}")
        return value

    def name_of(item: Any) -> str:
        spelled = item.name if isinstance(item, enum.Enum) else item
        names = [
            name
            for name, _ in parts
            if isinstance(spelled, str) and letters(name) == letters(spelled)
        ]
        check(names, " or ".join(name for name, _ in parts))
        return typing.cast(str, names[0])

    if kind == "option" and value is None:
        return None
    if cases := _cases(wit):
        return _case_tree(cases, value)
    match kind:
        case "json":
            if is_generated(type(value)):
                return json_text.parse(value.json_text.encode())
            return plain(value) if hint is JsonTree else passing(codec_of(hint).encode, value)
        case "string" if type(value) in _TEXT_TYPES or type(value) is Decimal:
            check(type(value) in alternatives(hint), getattr(hint, "__name__", kind))
            return str(codec_of(type(value)).encode(value))
        case "string" | "s64" if isinstance(value, enum.Enum):
            return to_tree(wit, value.value)
        case "bool":
            return check(isinstance(value, bool))
        case "string" | "char":
            check(isinstance(value, str) and (kind == "string" or len(value) == 1))
            check(
                value.isascii() or not re.search("[\ud800-\udfff]", value),
                "a string without lone surrogates",
            )
            return str.__str__(value)
        case "f32" | "f64":
            is_number = isinstance(value, float | int) and not isinstance(value, bool)
            largest = _F32_MAX if kind == "f32" else math.nextafter(math.inf, 0)
            return float(check(is_number and abs(value) <= largest, f"a finite {kind}"))
        case "enum":
            return name_of(value)
        case "flags":
            return [
                name_of(flag)
                for flag in check(isinstance(value, enum.Flag | set | frozenset | list | tuple))
            ]
        case "option":
            return to_tree(parts[0], value, hint)
        case "list":
            if isinstance(value, bytes | bytearray | memoryview) and parts[0].kind in ("u8", "s8"):
                return (
                    bytes(value) if parts[0].kind == "u8" else memoryview(value).cast("b").tolist()
                )
            check(isinstance(value, Collection | Iterator) and not isinstance(value, str | Mapping))
            item_hint = [*_part_hints(hint), Any][0]
            items = each(enumerate(value), lambda _, item: to_tree(parts[0], item, item_hint))
            if isinstance(value, set | frozenset):
                # Equal arguments of a step must have the same text in each replay.
                items.sort(key=json_text.write)
            return bytes(items) if parts[0].kind == "u8" else items
        case "tuple":
            check(
                isinstance(value, tuple | list) and len(value) == len(parts),
                f"a tuple of {len(parts)}",
            )
            hints = [*_part_hints(hint), *[Any] * len(parts)]
            return each(
                enumerate(value), lambda index, item: to_tree(parts[index], item, hints[index])
            )
        case "record":
            member_tree = functools.partial(_member_tree, value, _member_hints(hint, value))
            return dict(each(parts, member_tree, ".{}"))
    bits = int(kind[1:])
    low = -(2 ** (bits - 1)) if kind[0] == "s" else 0
    is_integer = isinstance(value, int) and not isinstance(value, bool)
    return int(check(is_integer and low <= value < low + 2**bits))


def _member_tree(record: Any, hints: dict[str, Any], name: str, wit: WitType) -> tuple[str, Any]:
    members = record if isinstance(record, Mapping) else None
    snake = name.lower().replace("-", "_")
    for spelled in (snake, f"{snake}_", name):
        if spelled in members if members is not None else hasattr(record, spelled):
            return name, to_tree(
                wit,
                getattr(record, spelled) if members is None else members[spelled],
                hints.get(spelled, Any),
            )
    if members is not None and wit.kind == "option":
        return name, None
    raise ValueMismatch(f"{shown(record)} has no such member")


def _case_tree(cases: dict[str, WitType | None], value: Any) -> Any:
    """`value` is an instance of the class of a case, or has the JSON form already."""
    name = None
    payload = None
    if isinstance(value, str):
        name = value
    elif isinstance(value, dict) and len(value) == 1:
        [(name, payload)] = value.items()
    elif dataclasses.is_dataclass(value):
        name = next((name for name in cases if _is_case(type(value), name)), None)
        fields = dataclasses.fields(value)
        # a class with several fields is the record of its case
        payload = (
            getattr(value, fields[0].name)
            if len(fields) == 1 and not _is_own_record(type(value), cases.get(name or ""))
            else value
        )
    if name not in cases:
        raise ValueMismatch(f"expected the case {' or '.join(cases)}, found {shown(value)}")
    return dict(
        each([(name, cases[name])], lambda name, wit: (name, wit and to_tree(wit, payload)), ".{}")
    )


def _is_own_record(cls: Any, wit: WitType | None) -> bool:
    """Whether the fields of a dataclass are the members of a record."""
    if wit is None or wit.kind != "record" or not dataclasses.is_dataclass(cls):
        return False
    fields = {letters(field.name) for field in dataclasses.fields(cls)}
    return fields >= {letters(name) for name, _ in wit.parts}


def from_tree(wit: WitType, tree: Any, hint: Any = Any) -> Any:
    """Without a fitting class in `hint`, a record is a `dict`, an enum a `str`, flags are a `set`,
    and a variant is its JSON.
    """
    kind, parts = wit
    if kind in ("string", "s64", "bool") and type(tree) is hint:
        return tree
    options = [
        (typing.get_origin(option) or option, typing.get_args(option))
        for option in alternatives(hint)
    ]

    def declared(base: Any) -> tuple[Any, tuple[Any, ...]]:
        return next(
            (
                (cls, args)
                for cls, args in options
                if isinstance(cls, type) and issubclass(cls, base)
            ),
            (None, ()),
        )

    if kind == "json":
        return _json_value(tree, hint)
    if tree is None:
        return None
    if cases := _cases(wit):
        return _case_value(cases, tree, options)
    _check_form(wit, tree)
    match kind:
        case "option":
            return from_tree(parts[0], tree, hint)
        case "f32" | "f64":
            return (
                struct.unpack("f", struct.pack("f", float(tree)))[0]
                if kind == "f32"
                else float(tree)
            )
        case "enum" | "flags":
            cls, _ = declared(enum.Enum)
            if cls is None:
                return tree if kind == "enum" else set(tree)
            members = {letters(name): member for name, member in cls.__members__.items()}
            found = [members.get(letters(name)) for name in ([tree] if kind == "enum" else tree)]
            if None in found:
                raise ValueMismatch(f"{cls.__name__} has no member for {tree}")
            return (
                found[0]
                if kind == "enum"
                else functools.reduce(lambda flags, flag: flags | flag, found, cls(0))
            )
        case "list":
            cls = declared(list | tuple | set | frozenset | bytes | bytearray)[0]
            arguments = _part_hints(hint)
            if parts[0].kind == "u8":
                return (cls or bytes)(base64.b64decode(tree) if isinstance(tree, str) else tree)
            items = each(
                enumerate(tree),
                lambda _, item: from_tree(parts[0], item, arguments[0] if arguments else Any),
            )
            return struct.pack(f"{len(items)}b", *items) if cls is bytes else (cls or list)(items)
        case "tuple":
            cls, arguments = declared(tuple)
            hints = [*(arguments or hints_of(cls or tuple).values()), *[Any] * len(parts)]
            return tuple.__new__(
                cls or tuple,
                each(
                    enumerate(tree), lambda index, item: from_tree(parts[index], item, hints[index])
                ),
            )
        case "record":
            return _record_value(wit, tree, _record_class(cls for cls, _ in options))
    if all(cls is not type(tree) for cls, _ in options) and any(
        cls in (*_TEXT_TYPES, Decimal, typing.Literal) for cls, _ in options
    ):
        return passing(codec_of(hint).decode, tree)
    cls, _ = declared(enum.Enum)
    try:
        return cls(tree) if cls and all(option is not type(tree) for option, _ in options) else tree
    except ValueError:
        raise ValueMismatch(f"{cls.__name__} has no member for {shown(tree)}") from None


def _check_form(wit: WitType, tree: Any) -> None:
    """A workflow may have recorded a result when it had another type.

    The conversions would make a list of the letters of a text, or a number of its digits.
    """
    match wit.kind:
        case "list" if wit.parts[0].kind == "u8":
            fits = isinstance(tree, list | str | bytes)
        case "list" | "flags":
            fits = isinstance(tree, list)
        case "tuple":
            fits = isinstance(tree, list) and len(tree) == len(wit.parts)
        case "f32" | "f64":
            fits = type(tree) in (int, float, Decimal)
        case _:
            fits = True
    if not fits:
        raise ValueMismatch(f"expected {wit.kind}, found {shown(tree)}")


def _json_value(tree: Any, hint: Any) -> Any:
    for cls in filter(is_generated, alternatives(hint)):
        return cls(json_text.write(tree).decode())
    return (
        json.loads(json_text.write(tree))
        if hint is JsonTree
        else passing(codec_of(hint).decode, tree)
    )


def _record_value(wit: WitType, tree: Any, cls: Any) -> Any:
    hints = hints_of(cls) if cls else {}
    spellings = {letters(name): name for name in hints}

    def member(name: str, member_type: WitType) -> tuple[str, Any]:
        if cls and letters(name) not in spellings:
            raise ValueMismatch(f"{cls.__name__} has no such member")
        spelled = spellings.get(letters(name), name.replace("-", "_"))
        return spelled, from_tree(member_type, tree[name], hints.get(spelled, Any))

    parts = wit.parts
    if cls and is_tolerant.get():
        parts = [part for part in parts if letters(part[0]) in spellings]
    values = dict(each(parts, member, ".{}"))
    return constructed(cls, values) if dataclasses.is_dataclass(cls) else values


def _case_value(
    cases: dict[str, WitType | None], tree: Any, options: list[tuple[Any, tuple[Any, ...]]]
) -> Any:
    [(name, payload)] = [(tree, None)] if isinstance(tree, str) else tree.items()
    wit = cases[name]
    cls, arguments = next(
        ((cls, arguments) for cls, arguments in options if _is_case(cls, name)), (None, ())
    )
    if cls is None:
        return (
            {name: from_tree(wit, payload)} if wit else name if "ok" not in cases else {name: None}
        )
    if wit and _is_own_record(cls, wit):
        return _record_value(wit, payload, cls)
    # the payload of a generic class, such as `Ok[int]`, has the type of its argument
    hints = [*arguments, *hints_of(cls).values()]
    return cls(wit and from_tree(wit, payload, hints[0])) if hints else cls()
