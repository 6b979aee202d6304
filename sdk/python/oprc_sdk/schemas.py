"""Derives the JSON Schemas that a class publishes for its methods. The host checks calls by them.

A schema describes exactly the JSON that the codec of an annotation reads, for an argument, or
writes, for a result. The two can differ: a member with a default is in each result, but a caller
may omit it. Only the build imports this module.
"""

import collections
import dataclasses
import enum
import inspect
import itertools
import re
from collections.abc import Callable, Collection
from datetime import timedelta
from typing import Any

from .codec import Codec, Schema, passing
from .composite_codecs import AnyCodec, ItemsCodec, MapCodec, RecordCodec, TupleCodec, UnionCodec
from .descriptions import description_of, docstring_of
from .errors import ValueMismatch
from .scalar_codecs import SCALARS, ChoiceCodec, FlagsCodec

_DATE = "[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])"
_TIME = r"([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](\.[0-9]+)?"
_DAY_SECONDS = 86_400


def _text(pattern: str) -> Schema:
    return {"type": "string", "pattern": f"^{pattern}$"}


def _with_optional_offset(name: str, local: str) -> Schema:
    """The formats of JSON Schema require an offset from UTC, which a value in Python can lack."""
    return {"anyOf": [{"type": "string", "format": name}, _text(local)]}


# By the name of the codec. The other scalars have the schema with which they are stored.
_SCALARS: dict[str, Schema] = {
    "number": {"type": "number"},
    "bytes": {"type": "string", "contentEncoding": "base64"},
    "date-time": _with_optional_offset("date-time", f"{_DATE}T{_TIME}"),
    "time": _with_optional_offset("time", _TIME),
    "seconds": {
        "type": "number",
        "format": "seconds",
        "minimum": timedelta.min.days * _DAY_SECONDS,
        "maximum": (timedelta.max.days + 1) * _DAY_SECONDS,
    },
}
_DECIMAL_TEXT = _text(r"-?[0-9]+(\.[0-9]+)?")
_INTEGER_TEXT = _text("(0|-?[1-9][0-9]*)")


class TypeNames:
    """The names of types in `$defs`. A name means the same in all methods of a class.

    If the class returns `Line`, and accepts it in further forms, these have the name `LineInput`.
    So all results must be named before the first argument.
    """

    def __init__(self) -> None:
        self._names: dict[tuple[type, bool], str] = {}

    def name_of(self, cls: type, codec: Codec, is_argument: bool) -> str:
        if (cls, is_argument) not in self._names:
            returned = self._names.get((cls, False))
            if returned is None:
                name = self._unused(re.sub(r"[^A-Za-z0-9_]", "_", cls.__name__))
            elif _definitions(codec, is_argument=True) == _definitions(codec, is_argument=False):
                name = returned
            else:
                name = self._unused(f"{returned}Input")
            self._names[cls, is_argument] = name
        return self._names[cls, is_argument]

    def title_of(self, cls: type, name: str) -> Schema:
        """`LineInput` has the title `Line`, by which OpenAPI gives both forms one schema."""
        returned = self._names.get((cls, False), name)
        return {} if returned == name else {"title": returned}

    def _unused(self, stem: str) -> str:
        names = itertools.chain([stem], (f"{stem}{number}" for number in itertools.count(2)))
        return next(name for name in names if name not in self._names.values())


def _definitions(codec: Codec, is_argument: bool) -> Schema:
    writer = SchemaWriter(TypeNames(), {}, is_argument)
    writer.schema(codec)
    return writer.definitions


@dataclasses.dataclass
class SchemaWriter:
    """Writes the schemas of a method's arguments, or those of its result and error."""

    names: TypeNames
    #: gains the named types
    definitions: Schema
    is_argument: bool

    def schema(self, codec: Codec) -> Schema:
        """Raises `ValueMismatch` for a type that cannot be an argument."""
        match codec:
            case RecordCodec():
                return self._named(codec.cls, codec, lambda: self._record(codec))
            case UnionCodec():
                return self._union(codec)
            case MapCodec():
                return self._map(codec)
            case ItemsCodec():
                return self._items(codec)
            case TupleCodec():
                return self._tuple(codec)
            case ChoiceCodec(cls=type() as cls):
                return self._named(cls, codec, lambda: _choice(codec.trees()))
            case ChoiceCodec():
                return _choice(codec.trees())
            case FlagsCodec():
                return codec.schema({}) | {"uniqueItems": True}
            case Codec(name="decimal") if self.is_argument:
                return any_of([codec.schema({}), _DECIMAL_TEXT])
        return _SCALARS.get(codec.name) or codec.schema({})

    def _named(self, cls: type, codec: Codec, define: Callable[[], Schema]) -> Schema:
        name = self.names.name_of(cls, codec, self.is_argument)
        if name not in self.definitions:
            self.definitions[name] = {}  # ends the recursion of a type that contains itself
            text = docstring_of(cls) if issubclass(cls, enum.Enum) else description_of(cls).text
            self.definitions[name] = described(define(), text) | self.names.title_of(cls, name)
        return {"$ref": f"#/$defs/{name}"}

    def _record(self, codec: RecordCodec) -> Schema:
        texts = description_of(codec.cls).parts
        fields = getattr(codec.cls, "__dataclass_fields__", {})
        if fields and self.is_argument:
            _check_constructor(codec.cls)

        properties = {}
        for name, member in codec.members.items():
            schema = described(self.schema(member), texts.get(name))
            if fields and self.is_argument:
                schema = with_default(schema, member, fields[name].default)
            properties[codec.passed_name(name)] = schema

        required = codec.members if fields and not self.is_argument else _required(codec)
        return _closed_object(properties, [codec.passed_name(name) for name in required])

    def _union(self, codec: UnionCodec) -> Schema:
        """An argument needs a tag only if another tagged branch could read it too."""
        branches = []
        for branch, tag in codec.tags.items():
            schema = self.schema(branch)
            rivals = [other for other in codec.tags if codec.tags[other] and other is not branch]
            if not tag or (self.is_argument and all(_are_disjoint(branch, one) for one in rivals)):
                branches.append(schema)
            if tag:
                branches.append(tagged(tag, schema))
        return any_of(branches)

    def _map(self, codec: MapCodec) -> Schema:
        key = self.schema(codec.key)
        value = self.schema(codec.value)
        by_name = {"type": "object", "additionalProperties": value}
        if codec.is_plain:
            return by_name
        if codec.key is SCALARS[int]:
            return by_name | {"propertyNames": _INTEGER_TEXT}
        if codec.key.forms() == {"str"}:
            return by_name | {"propertyNames": key}

        pairs = {"type": "array", "format": "map", "items": _fixed_array([key, value])}
        if isinstance(codec.key, AnyCodec | UnionCodec | ChoiceCodec):
            return any_of([by_name | {"propertyNames": key}, pairs])
        # An empty map is written as an object, whatever its keys.
        return any_of([pairs, _closed_object({}, [])])

    def _items(self, codec: ItemsCodec) -> Schema:
        schema = {"type": "array", "items": self.schema(codec.item)}
        match codec.decode([]):
            case set() | frozenset():
                return schema | {"format": "set", "uniqueItems": True}
            case collections.deque(maxlen=int(length)):
                return schema | {"maxItems": length}
        return schema

    def _tuple(self, codec: TupleCodec) -> Schema:
        items = [self.schema(item) for item in codec.items]
        if codec.cls is tuple:
            return _fixed_array(items)

        texts = description_of(codec.cls).parts
        titled = [
            described(item | {"title": name}, texts.get(name))
            for name, item in zip(codec.cls._fields, items, strict=True)
        ]
        return self._named(codec.cls, codec, lambda: _fixed_array(titled))


def _required(codec: RecordCodec) -> list[str]:
    """The members that an argument must have."""
    return [name for name in codec.members if passing(codec.is_required, name)]


def _check_constructor(cls: type) -> None:
    members = {field.name: None for field in dataclasses.fields(cls) if field.init}
    try:
        inspect.signature(cls).bind(**members)
    except TypeError as error:
        raise ValueMismatch(
            f"the constructor of {cls.__name__} must take its attributes, and need nothing else "
            f"({error})"
        ) from None


def _are_disjoint(one: Codec, other: Codec) -> bool:
    """Whether no JSON has both types. In doubt, the answer is no."""
    if isinstance(one, ChoiceCodec) and isinstance(other, ChoiceCodec):
        return set(one.trees()).isdisjoint(other.trees())
    if isinstance(one, RecordCodec) and isinstance(other, RecordCodec):
        return _has_own_member(one, other) or _has_own_member(other, one)
    return one.forms().isdisjoint(other.forms())


def _has_own_member(one: RecordCodec, other: RecordCodec) -> bool:
    """Whether `one` requires a member that `other` lacks, or has with other literals."""
    for name in _required(one):
        if name not in other.members:
            return True
        members = one.members[name], other.members[name]
        if all(isinstance(member, ChoiceCodec) for member in members) and _are_disjoint(*members):
            return True
    return False


def _choice(trees: list[Any]) -> Schema:
    schema = {"const": trees[0]} if len(trees) == 1 else {"enum": trees}
    kinds = {SCALARS[type(tree)].name for tree in trees}
    return {"type": kinds.pop(), **schema} if len(kinds) == 1 else schema


def _fixed_array(items: list[Schema]) -> Schema:
    return {"type": "array", "prefixItems": items, "minItems": len(items), "maxItems": len(items)}


def _closed_object(properties: Schema, required: Collection[str]) -> Schema:
    return {
        "type": "object",
        "properties": properties,
        "required": [*required],
        "additionalProperties": False,
    }


def tagged(tag: str, value: Schema) -> Schema:
    return _closed_object({"$type": {"const": tag}, "$value": value}, ["$type", "$value"])


def any_of(schemas: list[Schema]) -> Schema:
    """Returns a union without nested unions."""
    branches = [branch for schema in schemas for branch in schema.get("anyOf", [schema])]
    return branches[0] if len(branches) == 1 else {"anyOf": branches}


def described(schema: Schema, text: str | None) -> Schema:
    return schema | {"description": text} if text else schema


def with_default(schema: Schema, codec: Codec, default: Any) -> Schema:
    """Adds a default, unless it is a marker of absence that does not have the type."""
    try:
        return schema | {"default": passing(codec.encode, default)}
    except ValueMismatch:
        return schema
