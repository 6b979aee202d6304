"""Codecs of the types that contain others: collections, records, unions and `Any`."""

import collections
import dataclasses
import functools
import json
import keyword
import re
import types
import typing
from bisect import bisect_right
from collections.abc import Callable, Iterable
from contextlib import suppress
from decimal import Decimal
from itertools import accumulate, chain
from operator import itemgetter
from typing import Any

from . import json_text
from .codec import (
    DEPTH_MAX,
    Codec,
    PathOf,
    Schema,
    all_are,
    each,
    is_passing,
    is_tolerant,
    more_general,
)
from .defaults import default_of, member_default
from .errors import ValueMismatch, shown
from .hints import qualifiers, type_hints
from .names import letters
from .scalar_codecs import SCALARS


class ItemsCodec(Codec):
    """A list, set, deque, or tuple of any length. `make` builds it from its items."""

    def __init__(self, cls: type, item: Codec, make: Callable[[Any], Any] | None = None) -> None:
        self.name = "array" if cls is list else cls.__name__
        self.cls = cls
        self.item = item
        self._make = make or cls
        self._is_set = cls in (set, frozenset)
        self.is_plain = cls is list

    def fits(self, value: Any) -> bool:
        if type(value) is not self.cls:
            return False
        return not isinstance(value, collections.deque) or value.maxlen == self._make([]).maxlen

    def schema(self, definitions: Schema) -> Schema:
        return {
            "type": "array",
            "items": self.item.schema(definitions),
            **({"format": "set"} if self._is_set else {}),
        }

    def _encode(self, value: Any, depth: int) -> Any:
        items = self.item.encode_all(list(value), depth, "[{}]".format)
        # Equal sets must have the same text, or reading one could count as a change.
        return sorted(items, key=json_text.write) if self._is_set else items

    def decode(self, tree: Any) -> Any:
        if not isinstance(tree, list):
            raise self.mismatch(tree)
        return self._make(self.item.decode_all(tree, "[{}]".format))

    def encode_all(self, values: list[Any], depth: int, path: PathOf) -> list[Any]:
        # With a list that occurs twice, a value that contains itself would grow at each level.
        are_distinct = len(set(map(id, values))) == len(values)
        if depth > DEPTH_MAX or not are_distinct or not self._are_lists(values):
            return super().encode_all(values, depth, path)
        return _by_items(
            values, path, lambda items, inner: self.item.encode_all(items, depth + 1, inner)
        )

    def decode_all(self, trees: list[Any], path: PathOf) -> list[Any]:
        if not self._are_lists(trees):
            return super().decode_all(trees, path)
        return _by_items(trees, path, self.item.decode_all)

    def _are_lists(self, values: list[Any]) -> bool:
        return self.cls is list and bool(values) and all_are([list], values)


def _by_items(
    lists: list[Any], path: PathOf, convert: Callable[[list[Any], PathOf], list[Any]]
) -> list[Any]:
    """Converts the items of many lists together."""
    starts = [0, *accumulate(map(len, lists))]

    def item_path(index: int) -> str:
        outer = bisect_right(starts, index) - 1
        return f"{path(outer)}[{index - starts[outer]}]"

    items = list(chain.from_iterable(lists))
    converted = convert(items, item_path)
    if converted is items:
        return lists
    return list(map(converted.__getitem__, map(slice, starts, starts[1:])))


class TupleCodec(Codec):
    """A tuple with a type for each position, also a `NamedTuple`."""

    def __init__(self, cls: Any, items: list[Codec]) -> None:
        self.name = cls.__name__
        self.cls = cls
        self.items = items

    def fits(self, value: Any) -> bool:
        return type(value) is self.cls and len(value) == len(self.items)

    def schema(self, definitions: Schema) -> Schema:
        return {"type": "array", "prefixItems": [item.schema(definitions) for item in self.items]}

    def _encode(self, value: Any, depth: int) -> Any:
        return each(enumerate(value), lambda index, item: self.items[index].encode(item, depth))

    def decode(self, tree: Any) -> Any:
        if not isinstance(tree, list) or len(tree) != len(self.items):
            raise self.mismatch(tree)
        return tuple.__new__(
            self.cls, each(enumerate(tree), lambda index, item: self.items[index].decode(item))
        )


class MapCodec(Codec):
    """A dictionary: a JSON object if its keys are texts or integers, otherwise an array of pairs.

    `make` returns an empty one.
    """

    name = "map"

    def __init__(self, key: Codec, value: Codec, make: Callable[[], Any] = dict) -> None:
        self.key = key
        self.value = value
        self._make = make
        self._has_integer_keys = key is SCALARS[int]
        self.is_plain = key is SCALARS[str]

    def forms(self) -> set[str]:
        return {"object"} if self.is_plain else {"object", "array"}

    def fits(self, value: Any) -> bool:
        return type(value) is dict or (
            isinstance(value, dict) and type(value) is type(self._make())
        )

    def schema(self, definitions: Schema) -> Schema:
        keys = self.key.schema(definitions)
        values = self.value.schema(definitions)
        form = "integer-map" if self._has_integer_keys else "map"
        return {
            "type": "object",
            "format": form,
            "propertyNames": keys,
            "additionalProperties": values,
        }

    def _encode(self, value: Any, depth: int) -> Any:
        path = _entry_path(value)
        keys = self.key.encode_all(list(value), depth, path)
        items = self.value.encode_all(list(value.values()), depth, path)
        if self._has_integer_keys or all_are([str], keys):
            return dict(zip(map(str, keys), items, strict=True))
        return list(map(list, zip(keys, items, strict=True)))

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
        names = [key for key, _ in tree]
        keys = self.key.decode_all(names, _entry_path(names))
        items = self.value.decode_all([item for _, item in tree], _entry_path(names))
        result = self._make()
        for key, item in zip(keys, items, strict=True):
            result[key] = item
        return result


def _entry_path(keys: Iterable[Any]) -> PathOf:
    return lambda index: f"[{list(keys)[index]!r}]"


def _member_path(record: PathOf, name: str) -> PathOf:
    return lambda index: f"{record(index)}.{name}"


class RecordCodec(Codec):
    """A dataclass or a `TypedDict`.

    Its members are added after it is created, because they can contain it.
    """

    def __init__(self, cls: Any) -> None:
        self.name = cls.__name__
        self.cls = cls
        self.members: dict[str, Codec] = {}
        self._required_keys = _required_keys(cls) if typing.is_typeddict(cls) else set()
        self._fields = (
            {field.name: field for field in dataclasses.fields(cls)}
            if dataclasses.is_dataclass(cls)
            else None
        )
        #: whether the members of a value are a dictionary with the names that they have in JSON
        self._has_rows = False

    def forms(self) -> set[str]:
        return {"object"}

    def add_members(self, codec_of: Callable[[Any, Any], Codec]) -> None:
        """`codec_of` returns the codec for the annotation and the field of a member."""
        hints = type_hints(self.cls)
        for name in hints if self._fields is None else self._fields:
            try:
                self.members[name] = codec_of(hints[name], self._fields and self._fields[name])
            except ValueMismatch as error:
                raise error.within(f".{name}") from None
        # An escaped keyword has another name in JSON.
        is_renamed = any(name.endswith("_") for name in self.members)
        self._has_rows = not is_renamed and (self._fields is None or self._is_in_dict())

    def passed_name(self, name: str) -> str:
        """An attribute cannot be named by a keyword, so `class_` stands for the member `class`."""
        is_escaped = self._fields and name.endswith("_") and keyword.iskeyword(name[:-1])
        return name[:-1] if is_escaped else name

    def is_required(self, name: str) -> bool:
        if self._fields is None:
            return name in self._required_keys
        if not self._fields[name].init and is_passing.get():
            return False
        return (
            self._fields[name].default is dataclasses.MISSING
            and self._fields[name].default_factory is dataclasses.MISSING
        )

    def fits(self, value: Any) -> bool:
        return type(value) is (dict if self._fields is None else self.cls)

    def schema(self, definitions: Schema) -> Schema:
        key = re.sub(r"\W", "-", f"{self.cls.__module__}.{self.cls.__qualname__}")
        if key not in definitions:
            definitions[key] = {
                "type": "object",
                "required": [name for name in self.members if self.is_required(name)],
            }
            definitions[key]["properties"] = {
                name: member.schema(definitions)
                | (member_default(self._fields[name], member) if self._fields else {})
                for name, member in self.members.items()
            }
        return {"$ref": f"#/$defs/{key}"}

    def has_required_members(self, tree: Any) -> bool:
        return isinstance(tree, dict) and any(
            self.is_required(name) or member.has_required_members(tree.get(name))
            for name, member in self.members.items()
        )

    def _encode(self, value: Any, depth: int) -> Any:
        if self._fields is not None:
            attributes = [*self._fields, *getattr(value, "__dict__", ())]
            value = {
                name: getattr(value, name)
                for name in attributes
                if hasattr(value, name) and not is_cache(self.cls, name)
            }
        if is_passing.get():
            declared = {name: member for name, member in value.items() if name in self.members}
            trees = self._encode_members(declared, depth)
            return {self.passed_name(name): tree for name, tree in trees}
        for name in value.keys() - self.members.keys():
            raise ValueMismatch(f"{self.name} does not declare it").within(f".{name}")
        return dict(self._encode_members(value, depth))

    def _encode_members(self, members: dict[str, Any], depth: int) -> list[tuple[str, Any]]:
        self._check_required(members)
        return each(
            members.items(),
            lambda name, member: (name, self.members[name].encode(member, depth)),
            ".{}",
        )

    def decode(self, tree: Any) -> Any:
        if not isinstance(tree, dict):
            raise self.mismatch(tree)
        is_passed = is_passing.get()
        if is_passed or is_tolerant.get():
            tree = self._as_declared(tree)
        self._check_required(tree)
        stored = [(name, member) for name, member in tree.items() if name in self.members]
        values = dict(
            each(stored, lambda name, member: (name, self.members[name].decode(member)), ".{}")
        )
        if self._fields is None:
            return values
        if is_passed:
            return constructed(self.cls, values)
        # As with `pickle`, `__init__` and `__post_init__` do not run again: they could change the
        # values, or need others.
        instance = object.__new__(self.cls)
        for name, field in self._fields.items():
            object.__setattr__(
                instance, name, values[name] if name in values else default_of(field)
            )
        return instance

    def encode_all(self, values: list[Any], depth: int, path: PathOf) -> list[Any]:
        rows = values
        if self._fields is not None:
            has_rows = self._has_rows and all_are([self.cls], values)
            rows = list(map(vars, values)) if has_rows else []
        if depth > DEPTH_MAX or not self._is_table(rows):
            return super().encode_all(values, depth, path)
        return self._by_columns(
            rows, path, lambda member, column, inner: member.encode_all(column, depth + 1, inner)
        )

    def decode_all(self, trees: list[Any], path: PathOf) -> list[Any]:
        if not self._is_table(trees, has_any_order=is_passing.get()):
            return super().decode_all(trees, path)
        rows = self._by_columns(
            trees, path, lambda member, column, inner: member.decode_all(column, inner)
        )
        if self._fields is None:
            return rows
        if is_passing.get():
            if all(field.init for field in self._fields.values()):
                return [self.cls(**row) for row in rows]
            return [constructed(self.cls, row) for row in rows]
        instances: list[Any] = list(map(object.__new__, [self.cls] * len(rows)))
        for instance, row in zip(instances, rows, strict=True):
            object.__setattr__(instance, "__dict__", row)
        return instances

    def _is_in_dict(self) -> bool:
        """Whether `__dict__` holds the attributes of an instance, and no slot or descriptor."""
        return bool(self.cls.__dictoffset__) and not any(
            hasattr(vars(base).get(name), "__get__")
            for base in self.cls.__mro__
            for name in self.members
        )

    def _is_table(self, rows: list[Any], has_any_order: bool = False) -> bool:
        """Whether there are rows, and each has exactly the declared members, in their order."""
        names: Any = frozenset if has_any_order else tuple
        return (
            self._has_rows
            and all_are([dict], rows)
            and set(map(names, rows)) == {names(self.members)}
        )

    def _by_columns(
        self,
        rows: list[Any],
        path: PathOf,
        convert: Callable[[Codec, list[Any], PathOf], list[Any]],
    ) -> list[Any]:
        """Converts a table one member at a time, so that a column of plain data needs no loop."""
        result = rows
        for name, member in self.members.items():
            column = list(map(itemgetter(name), rows))
            converted = convert(member, column, _member_path(path, name))
            if converted is column:
                continue
            if result is rows:
                result = list(map(dict.copy, rows))
            for row, value in zip(result, converted, strict=True):
                row[name] = value
        return result

    def _as_declared(self, tree: dict[str, Any]) -> dict[str, Any]:
        """Ignores case, `-` and `_` in a name that has no exact match, because the result of a
        class in another language has the spelling of that language.
        """
        declared = {}
        for given, member in tree.items():
            names = (
                [given]
                if given in self.members
                else [name for name in self.members if letters(name) == letters(given)]
            )
            if not names and is_tolerant.get():
                continue
            if len(names) != 1:
                raise ValueMismatch(f"{self.name} has no such member").within(f".{given}")
            if names[0] in declared:
                raise ValueMismatch("it is given twice").within(f".{names[0]}")
            declared[names[0]] = member
        return declared

    def _check_required(self, members: dict[str, Any]) -> None:
        for name in self.members:
            if name not in members and self.is_required(name):
                raise ValueMismatch("it is missing, and has no default").within(f".{name}")


def _required_keys(cls: Any) -> set[str]:
    """`__required_keys__` alone is wrong if the annotations of a `TypedDict` are strings."""
    return {
        name
        for name, hint in type_hints(cls, include_extras=True).items()
        if typing.Required in qualifiers(hint)
        or (name in cls.__required_keys__ and typing.NotRequired not in qualifiers(hint))
    }


def constructed(cls: Any, values: dict[str, Any]) -> Any:
    """Calls the constructor of a dataclass, and then sets the values that it does not take."""
    computed = {field.name for field in dataclasses.fields(cls) if not field.init}
    instance = cls(**{name: value for name, value in values.items() if name not in computed})
    for name in computed & values.keys():
        object.__setattr__(instance, name, values[name])
    return instance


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


def _present(values: list[Any]) -> list[Any]:
    return [value for value in values if value is not None]


def _with_gaps(converted: list[Any], given: list[Any]) -> list[Any]:
    """Puts what has become of the present values of `given` in their places."""
    present = iter(converted)
    return [None if value is None else next(present) for value in given]


class UnionCodec(Codec):
    """One of several types.

    A branch has a tag if JSON lacks its type, and another type of the union is stored in the same
    form. This depends only on the types, so a deployment can tell whether the stored values remain
    readable.
    """

    def __init__(self, branches: list[Codec]) -> None:
        self.name = " or ".join(dict.fromkeys(branch.name for branch in branches))
        self.verbatim = frozenset(cls for branch in branches for cls in branch.verbatim)
        self.tags: dict[Codec, str | None] = {}
        for branch in branches:
            has_rival = any(
                other.name != branch.name or other.is_plain
                for other in branches
                if other.forms() & branch.forms()
            )
            self.tags[branch] = branch.name if has_rival and not branch.is_plain else None

        others = [branch for branch in branches if branch is not SCALARS[types.NoneType]]
        is_scalar = len(others) == 1 and others[0].forms() <= {"str", "number", "bool"}
        #: the other branch of a type such as `datetime | None`
        self._optional = others[0] if is_scalar and not others[0].verbatim else None

    def fits(self, value: Any) -> bool:
        return any(branch.fits(value) for branch in self.tags)

    def schema(self, definitions: Schema) -> Schema:
        branches = [
            branch.schema(definitions) | ({"tag": tag} if tag else {})
            for branch, tag in self.tags.items()
        ]
        kinds = {kind for branch in self.tags for kind in branch.comparison_kinds()}
        return {"anyOf": branches} | ({"order": "none"} if len(kinds) > 1 else {})

    def has_required_members(self, tree: Any) -> bool:
        return any(branch.has_required_members(tree) for branch in self.tags)

    def _encode(self, value: Any, depth: int) -> Any:
        candidates = [branch for branch in self.tags if branch.fits(value)]
        results = self._results(candidates, lambda branch: branch.encode(value, depth - 1), value)
        if is_passing.get() and len(results) > 1:
            # Each branch drops the members that it does not declare. The best one keeps the most.
            results.sort(key=lambda result: -len(json_text.write(result[1])))
        # A `Decimal` takes an `int` too, so a branch that returns the very same value is preferred.
        exact = (
            result
            for result in results
            if len(results) > 1 and _is_same(result[0].decode(_as_parsed(result[1])), value)
        )
        branch, tree = next(exact, results[0])
        if self.tags[branch] or self._is_tagged(tree):
            tree = {"$type": branch.name, "$value": tree}
        if sum(bool(other.forms() & branch.forms()) for other in self.tags) > 1:
            reader, read = self._read(_as_parsed(tree))
            if reader is not branch and not _is_same(read, value):
                raise ValueMismatch("it could come back as another type of the union")
        return tree

    def decode(self, tree: Any) -> Any:
        return self._read(tree)[1]

    def encode_all(self, values: list[Any], depth: int, path: PathOf) -> list[Any]:
        if (scalar := self._optional) and all(map(scalar.fits, _present(values))):
            with suppress(ValueMismatch):
                return _with_gaps(scalar.encode_all(_present(values), depth, path), values)
        return super().encode_all(values, depth, path)

    def decode_all(self, trees: list[Any], path: PathOf) -> list[Any]:
        if self._optional:
            with suppress(ValueMismatch):
                return _with_gaps(self._optional.decode_all(_present(trees), path), trees)
        return super().decode_all(trees, path)

    def _is_tagged(self, tree: Any) -> bool:
        """A passed value has only the tags of its schema. Any other `$type` is a key of a map."""
        return is_tag(tree) and (not is_passing.get() or tree["$type"] in self.tags.values())

    def _read(self, tree: Any) -> tuple[Codec, Any]:
        """Returns the first branch that reads `tree`, and its value."""
        if self._is_tagged(tree):
            branches = [branch for branch in self.tags if branch.name == tree["$type"]]
            tree = tree["$value"]
        elif is_passing.get():
            return self._read_passed(tree)
        else:
            branches = [branch for branch, tag in self.tags.items() if not tag]
        return self._results(branches, lambda branch: branch.decode(tree), tree)[0]

    def _read_passed(self, tree: Any) -> tuple[Codec, Any]:
        results = self._results(list(self.tags), lambda branch: branch.decode(tree), tree)
        if len(results) == 1:
            return results[0]

        # The best branch writes the same JSON again: `1.0` is rather a `float` than an `int`, and
        # `"1"` is rather a `str` than a `Decimal`.
        untagged = [result for result in results if not self.tags[result[0]]]
        for branch, value in untagged:
            if _is_same(_as_parsed(branch.encode(value)), tree):
                return branch, value
        if not untagged:
            names = [branch.name for branch, _ in results]
            raise ValueMismatch(
                f'it could be {" or ".join(names)}; write {{"$type": "{names[0]}", "$value": ...}}'
            )
        return untagged[0]

    def _results(
        self, branches: list[Codec], convert: Callable[[Codec], Any], found: Any
    ) -> list[tuple[Codec, Any]]:
        """The branches that `convert` succeeds with, and its results.

        Raises the most precise error if there are none.
        """
        results = []
        errors = [self.mismatch(found)]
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


class AnyCodec(Codec):
    """A value without a declared type. It is tagged unless JSON has its type."""

    name = "any"
    verbatim = frozenset({types.NoneType, bool, int, str})

    def __init__(self) -> None:
        items = {cls: ItemsCodec(cls, self) for cls in (list, tuple, set, frozenset)}
        self._by_type: dict[Any, Codec] = {**SCALARS, **items, dict: MapCodec(self, self)}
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
            for general in more_general(value):
                return self._encode(general, depth)
            use = "passed" if is_passing.get() else "stored"
            raise ValueMismatch(
                f"{shown(value)} cannot be {use} without a declared type that allows it"
            )
        tree = codec.encode(value, depth - 1)
        is_json = type(value) in (types.NoneType, bool, int, float, str, list) or (
            isinstance(tree, dict) and not is_tag(tree)
        )
        return tree if is_json else {"$type": codec.name, "$value": tree}

    def decode(self, tree: Any) -> Any:
        if not is_tag(tree):
            return self._by_type[float if isinstance(tree, Decimal) else type(tree)].decode(tree)
        try:
            return self._decode_tagged(tree)
        except ValueMismatch:
            if not is_passing.get():
                raise
        # The schema of a passed value allows any JSON, also such that only looks like a tag.
        return json.loads(json_text.write(tree))

    def _decode_tagged(self, tree: Any) -> Any:
        if tree["$type"] not in self._by_tag:
            raise ValueMismatch(f"a value with the tag {tree['$type']!r} needs a declared type")
        return self._by_tag[tree["$type"]].decode(tree["$value"])
