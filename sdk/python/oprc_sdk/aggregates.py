"""Counts, sums, averages, minima and maxima of the objects that a query finds.

The host computes them exactly, and this module gives them the types of their fields.
"""

import functools
import re
import typing
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from typing import Any, Literal, TypeVar, Unpack, overload

from . import json_text
from .codec import Codec
from .composite_codecs import ItemsCodec, MapCodec, RecordCodec, TupleCodec
from .errors import ValueMismatch
from .hints import hints_of
from .query_items import field_codec
from .query_requests import Include, Query, order_of, request_of, send, strings_of
from .query_rows import branches_of, decode_row, marks_of, record_of
from .scalar_codecs import SCALARS, FlagsCodec
from .values import codec_of, from_json

R = TypeVar("R")

_MEASURE = re.compile(r"(sum|avg|min|max)\((.+)\)")

# The paths of the fields for `key`, and for each of `sum`, `avg`, `min` and `max`.
_Paths = dict[str, list[str]]


@dataclass
class Group:
    """A group of objects. Each dictionary has the requested fields.

    The values ignore fields that are None. If all are, the sum is 0 and the others are None.
    """

    key: dict[str, Any]
    """The values of the fields in `group_by`."""
    count: int
    sum: dict[str, Any]
    """Exact for `int`, `Decimal` and `timedelta`. For `float`, the nearest one to the exact sum."""
    avg: dict[str, Any]
    """The average of an `int` or `Decimal` is a `Decimal` with up to 34 digits."""
    min: dict[str, Any]
    max: dict[str, Any]


@dataclass(frozen=True)
class Column:
    """Says what a member of the `row` of `aggregate` holds.

    ```python
    orders: Annotated[int, Column("count()")]
    revenue: Annotated[Decimal, Column("sum(total)")]
    city: Annotated[str, Column("address#/city")]
    ```
    """

    source: str
    """`count()`; `sum`, `avg`, `min` or `max` of a field; or a field to group by."""


@overload
def aggregate(
    cls: type,
    *,
    group_by: Sequence[str] = (),
    sum: Sequence[str] = (),
    avg: Sequence[str] = (),
    min: Sequence[str] = (),
    max: Sequence[str] = (),
    group_order: Mapping[str, Literal["asc", "desc"]] | None = None,
    group_limit: int | None = None,
    include: Mapping[str, Include] | None = None,
    **query: Unpack[Query],
) -> list[Group]: ...
@overload
def aggregate(
    cls: type,
    *,
    row: type[R],
    group_order: Mapping[str, Literal["asc", "desc"]] | None = None,
    group_limit: int | None = None,
    include: Mapping[str, Include] | None = None,
    **query: Unpack[Query],
) -> list[R]: ...
def aggregate(
    cls: type,
    *,
    group_by: Sequence[str] = (),
    sum: Sequence[str] = (),
    avg: Sequence[str] = (),
    min: Sequence[str] = (),
    max: Sequence[str] = (),
    row: type | None = None,
    group_order: Mapping[str, Literal["asc", "desc"]] | None = None,
    group_limit: int | None = None,
    include: Mapping[str, Include] | None = None,
    **query: Unpack[Query],
) -> list[Any]:
    """Groups the objects that `find` finds, and computes values for each group.

    ```python
    for group in aggregate(Order, where={"year": 2027}, group_by=["status"], sum=["total"]):
        print(group.key["status"], group.count, group.sum["total"])
    ```

    `group_by` has up to 4 fields. An object with a list or set counts in the group of each distinct
    element. Without `group_by`, there is exactly one group.

    The groups ascend by their keys, unless `group_order` names fields of `group_by` or values such
    as `"count()"` and `"sum(total)"`. `group_limit` is the maximum number of groups. Like `count`,
    this function ignores the arguments that select a page of objects.

    `row` is a dataclass or `TypedDict` that takes the place of `group_by`, `sum`, `avg`, `min` and
    `max`, and is the type of the groups. `Column` says what a member holds. A member without that
    mark is a field to group by.
    """
    given = {"key": group_by, "sum": sum, "avg": avg, "min": min, "max": max}
    paths = {kind: strings_of(_requested_as(kind), fields) for kind, fields in given.items()}
    if row is None:
        read = _group_reader(cls, paths)
    elif any(paths.values()):
        raise TypeError(f"{row.__name__} selects the values; leave out group_by, sum and the like")
    else:
        paths, read = _row_reader(cls, row)

    wanted: dict[str, Any] = {_requested_as(kind): it for kind, it in paths.items() if it}
    if group_order:
        wanted["order"] = order_of(group_order)
    if group_limit is not None:
        wanted["limit"] = group_limit
    return list(map(read, send(cls, request_of(query) | {"aggregate": wanted})["groups"]))


def _requested_as(kind: str) -> str:
    return "group_by" if kind == "key" else kind


def _value(group: dict[str, Any], kind: str, path: str) -> Any:
    """Returns the JSON of a value. The sum of decimals that are stored as strings is a string."""
    if kind == "count":
        return group["count"]
    tree = group[kind][path]
    return Decimal(tree) if kind in ("sum", "avg") and isinstance(tree, str) else tree


@functools.cache
def _row_reader(cls: type, row: type) -> tuple[_Paths, Callable[[Any], Any]]:
    """Returns what a row asks for, and the function that converts the JSON of a group to a row."""
    record, marks = record_of(row), marks_of(row, Column)
    columns = {
        name: _parsed(marks[name].source if name in marks else name) for name in record.members
    }
    paths: _Paths = {}
    for kind, path in dict.fromkeys(columns.values()):
        if kind != "count":
            paths.setdefault(kind, []).append(path)

    def read(group: dict[str, Any]) -> Any:
        tree = {name: _value(group, *column) for name, column in columns.items()}
        return decode_row(record, tree, f"a group of {cls.__name__}")

    return paths, read


def _parsed(source: str) -> tuple[str, str]:
    """Returns the member of a group's JSON that has a column, and the path of the field."""
    if measure := _MEASURE.fullmatch(source):
        return measure[1], measure[2]
    return ("count", "") if source == "count()" else ("key", source)


def _group_reader(cls: type, paths: _Paths) -> Callable[[Any], Any]:
    codecs = {path: _codecs_at(cls, path) for fields in paths.values() for path in fields}

    def value(group: dict[str, Any], kind: str, path: str) -> Any:
        tree = _value(group, kind, path)
        if tree is None:
            return None
        if kind in ("sum", "avg"):
            return _number(codecs[path], tree, is_average=kind == "avg")
        try:
            return _stored(codecs[path], tree)
        except ValueMismatch as error:
            raise error.within(f"{kind}({path}) of {cls.__name__}") from None

    def read(group: dict[str, Any]) -> Group:
        values = {kind: {path: value(group, kind, path) for path in paths[kind]} for kind in paths}
        return Group(count=group["count"], **values)

    return read


def _number(codecs: list[Codec], tree: int | Decimal, is_average: bool) -> Any:
    """Converts a sum or an average. Only a field that holds floats gives a float."""
    branches = {branch for codec in codecs for branch in branches_of(codec)}
    if branches == {SCALARS[timedelta]}:
        return SCALARS[timedelta].decode(tree)
    if SCALARS[Decimal] in branches:
        return Decimal(tree)
    if SCALARS[float] in branches:
        return SCALARS[float].decode(tree)
    return Decimal(tree) if is_average else tree


def _stored(codecs: list[Codec], tree: Any) -> Any:
    """Converts a key, a minimum or a maximum. The key of a list is one of its elements."""
    if not codecs:
        return from_json(json_text.write(tree))
    elements = [it for codec in codecs for branch in branches_of(codec) for it in _elements(branch)]
    for codec in (*codecs, *elements):
        # A value of a union can arrive without its tag, because the host compares only the value.
        for reader in (codec, *branches_of(codec)):
            with suppress(ValueMismatch):
                return reader.decode([tree] if isinstance(reader, FlagsCodec) else tree)
    raise codecs[0].mismatch(tree)


def _codecs_at(cls: type, path: str) -> list[Codec]:
    """Returns the codecs that the value at a path can have: several if the path leads through a
    union, and none if the class does not declare the value.
    """
    field, has_pointer, pointer = path.partition("#/")
    name, is_entry, _ = field.partition("/")
    if is_entry:
        codecs = [codec_of(hint) for hint in typing.get_args(hints_of(cls).get(name))]
    else:
        codecs = list(filter(None, [field_codec(cls, name)]))

    # The members are a JSON Pointer (RFC 6901).
    for step in pointer.split("/") if has_pointer else ():
        member = step.replace("~1", "/").replace("~0", "~")
        branches = [branch for codec in codecs for branch in branches_of(codec)]
        codecs = [inner for branch in branches for inner in _member(branch, member)]
    return codecs


def _member(codec: Codec, name: str) -> list[Codec]:
    if isinstance(codec, RecordCodec):
        return [codec.members[name]] if name in codec.members else []
    if isinstance(codec, TupleCodec):
        return [item for index, item in enumerate(codec.items) if str(index) == name]
    return [codec.value] if isinstance(codec, MapCodec) else _elements(codec)


def _elements(codec: Codec) -> list[Codec]:
    if isinstance(codec, ItemsCodec):
        return [codec.item]
    return codec.items if isinstance(codec, TupleCodec) else []
