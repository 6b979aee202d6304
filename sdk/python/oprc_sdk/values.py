"""Stored values: converts them to JSON and back by their declared types, as
docs/reference/values.md specifies.

Each annotation becomes a `Codec`. Where the type does not tell what a JSON value stands for, in a
union and in `Any`, the value is tagged: `{"$type": "Pickup", "$value": {"shop": 7}}`.
"""

import collections
import collections.abc as abc
import copy
import dataclasses
import enum
import functools
import json
import sys
import types
import typing
from datetime import datetime, time
from typing import Any

from . import json_text
from .codec import DEPTH_MAX, Codec, as_builtin, each
from .composite_codecs import (
    AnyCodec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    TupleCodec,
    UnionCodec,
    is_tag,
)
from .errors import ValueMismatch, shown
from .hints import type_hints
from .scalar_codecs import BYTEARRAY, NAIVE_TIME, SCALARS, ChoiceCodec, FlagsCodec, base64_text


class _SelfDescribing(AnyCodec):
    """The result of a step or the value of a signal.

    It can also have the project's classes, with tags such as `app:Parcel`. A list of one dataclass
    has a single tag, `app:Parcel[]`, because its codec converts many values at once.

    Only code of the same class writes these values, so a caller cannot name a class.
    """

    def _encode(self, value: Any, depth: int) -> Any:
        cls = type(value)
        if cls is list and len(set(map(type, value))) == 1 and dataclasses.is_dataclass(value[0]):
            return self._tagged(type(value[0]), "[]", value, depth)
        if not (
            dataclasses.is_dataclass(cls) or isinstance(value, enum.Enum) or hasattr(cls, "_fields")
        ):
            if cls not in self._by_type:
                raise ValueMismatch(
                    f"{shown(value)} cannot be recorded; use a dataclass, a list or a dict"
                )
            return super()._encode(value, depth)
        return self._tagged(cls, "", value, depth)

    def _tagged(self, cls: type, suffix: str, value: Any, depth: int) -> Any:
        tag = f"{cls.__module__}:{cls.__qualname__}{suffix}"
        return {"$type": tag, "$value": self._class_codec(tag).encode(value, depth)}

    def decode(self, tree: Any) -> Any:
        if is_tag(tree) and ":" in tree["$type"]:
            return self._class_codec(tree["$type"]).decode(tree["$value"])
        return super().decode(tree)

    @staticmethod
    @functools.cache
    def _class_codec(tag: str) -> Codec:
        module, _, path = tag.removesuffix("[]").partition(":")
        try:
            cls = functools.reduce(getattr, path.split("."), sys.modules[module])
        except (KeyError, AttributeError):
            raise ValueMismatch(
                f"the module {module} has no class {path}; "
                "define or import it at its top, under this name"
            ) from None
        return ItemsCodec(list, codec_of(cls)) if tag.endswith("[]") else codec_of(cls)


ANY = AnyCodec()
SELF_DESCRIBING = _SelfDescribing()

_ABSTRACT: dict[object, type] = {
    abc.Sequence: list,
    abc.MutableSequence: list,
    abc.Set: set,
    abc.MutableSet: set,
    abc.Mapping: dict,
    abc.MutableMapping: dict,
    abc.Collection: list,
    abc.Iterable: list,
    abc.Iterator: list,
    abc.Generator: list,
}
_records: dict[type, RecordCodec] = {}
#: Each returns the codec of an annotation that only a worker can have, or None.
further_codecs: list[abc.Callable[[Any], Codec | None]] = []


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
    not: the factory of a `defaultdict`, the `maxlen` of a `deque`, and whether a `time` is naive.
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
        return UnionCodec([_codec_of(branch) for branch in branches])
    hint = branches[0]
    cls = typing.get_origin(hint) or hint
    arguments = typing.get_args(hint)
    cls = _ABSTRACT.get(cls, cls)
    if cls is typing.Literal:
        return ChoiceCodec("|".join(map(repr, arguments)), arguments)
    if cls is time and field and isinstance(field.default, time) and field.default.tzinfo is None:
        return NAIVE_TIME
    if cls in SCALARS or cls is bytearray:
        return SCALARS.get(cls, BYTEARRAY)
    if cls is tuple and arguments and arguments[-1] is not ...:
        return TupleCodec(tuple, [_codec_of(argument) for argument in arguments])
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
            return FlagsCodec(cls) if issubclass(cls, enum.Flag) else ChoiceCodec(cls.__name__, cls)
        if issubclass(cls, tuple) and hasattr(cls, "_fields"):
            hints = type_hints(cls)
            return TupleCodec(cls, [_codec_of(hints.get(name, Any)) for name in cls._fields])
        if dataclasses.is_dataclass(cls) or typing.is_typeddict(cls):
            return _record(cls)
    for further in further_codecs:
        if codec := further(hint):
            return codec
    raise ValueMismatch(
        f"values of the type {getattr(hint, '__name__', hint)} cannot be stored or passed"
    )


def _collection(cls: type, parts: list[Codec], field: Any) -> Codec:
    first, second = [*parts, ANY, ANY][:2]
    has_own_default = field is not None and field.default_factory not in (dataclasses.MISSING, cls)
    if cls is collections.deque and has_own_default:
        return ItemsCodec(
            cls, first, lambda items: collections.deque(items, field.default_factory().maxlen)
        )
    if not issubclass(cls, dict):
        return ItemsCodec(cls, first)
    if cls is collections.defaultdict and not has_own_default:
        raise ValueMismatch("a defaultdict must be an attribute whose default_factory creates it")

    def like_default() -> Any:
        empty = copy.copy(field.default_factory())
        empty.clear()
        return empty

    return MapCodec(
        first,
        SCALARS[int] if cls is collections.Counter else second,
        like_default if has_own_default else cls,
    )


def _record(cls: type) -> Codec:
    if cls not in _records:
        _records[cls] = RecordCodec(cls)
        try:
            _records[cls].add_members(codec_of)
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
        if cls in SCALARS:
            return SCALARS[cls]._encode(value, depth)
    if (builtin := as_builtin(value)) is not value:
        return plain(builtin, depth + 1)
    if isinstance(value, abc.Collection):
        return (
            base64_text(value)
            if isinstance(value, bytearray)
            else each(enumerate(value), lambda _, item: plain(item, depth + 1))
        )
    raise ValueMismatch(f"{shown(value)} has no JSON form")


def to_json(value: object) -> bytes:
    """Returns the text of `plain`."""
    return json_text.write(plain(value))


def from_json(text: bytes, declared: Any = Any) -> Any:
    """Parses JSON of the declared type. Without one, the result is that of `json.loads`."""
    return json.loads(text) if declared is Any else codec_of(declared).decode(json_text.parse(text))
