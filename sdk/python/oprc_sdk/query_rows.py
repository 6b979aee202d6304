"""Typed rows: a dataclass or `TypedDict` whose members select what a query returns."""

import functools
from dataclasses import dataclass
from typing import Any, TypeVar

from .codec import Codec, as_foreign
from .composite_codecs import ItemsCodec, RecordCodec, UnionCodec
from .errors import ValueMismatch
from .hints import qualifiers, type_hints
from .query_items import Selection, for_included
from .values import codec_of

M = TypeVar("M")


@dataclass(frozen=True)
class Included:
    """Marks the member of a row that holds an included object, as a row of its own.

    ```python
    author: Annotated[Author | None, Included(User)]
    readers: Annotated[list[Author], Included(User, by="reader_ids")]
    ```

    The member is None if the object does not exist. A list has only the existing objects.
    """

    cls: type | str
    """The class of the included objects, or its name."""
    by: str | None = None
    """The field that holds the id or the ids. By default it has the name of the member."""


def record_of(row: type) -> RecordCodec:
    """Returns the codec of a row. Raises `TypeError` for a type that cannot be one."""
    codec = codec_of(row)
    if not isinstance(codec, RecordCodec):
        raise TypeError(f"a row is a dataclass or a TypedDict, and {codec.name} is neither")
    return codec


def marks_of(row: type, kind: type[M]) -> dict[str, M]:
    """Returns the members of a row that have a mark of this kind in `Annotated`, with the mark."""
    hints = type_hints(row, include_extras=True)
    return {
        name: mark
        for name, hint in hints.items()
        for mark in qualifiers(hint)
        if isinstance(mark, kind)
    }


def decode_row(record: RecordCodec, tree: dict[str, Any], source: str) -> Any:
    """Returns a row. A record in it can declare fewer members than the stored record has."""
    try:
        return as_foreign(lambda: record.decode(tree))
    except ValueMismatch as error:
        raise error.within(f"cannot read {source} as {record.name}") from None


class RowReader:
    """Asks for the members of a row, and converts the items of the result to rows."""

    def __init__(self, target: type | str, record: RecordCodec, is_included: bool = False) -> None:
        self._record = record
        marks = marks_of(record.cls, Included)
        if marks and is_included:
            raise TypeError(f"{record.name} is included, so it cannot include further objects")

        #: by the names of their members: the field with the ids, and the reader of the objects
        self._included = {
            name: (mark.by or name, RowReader(mark.cls, _inner_record(record, name), True))
            for name, mark in marks.items()
        }
        #: the member `include` of the query
        self.joins = {path: reader.selection for path, reader in self._included.values()}
        if len(self.joins) < len(marks):
            raise TypeError(f"two members of {record.name} are included by the same field")

        declares = Selection(target, []).declares
        plain = [name for name in record.members if name not in marks]
        #: the members that describe the object, and are no fields
        self._header = [name for name in plain if name in ("id", "version") and not declares(name)]
        keys = [name for name in plain if name not in self._header]
        self.selection: Selection = Selection(target, keys)

    def read(self, item: dict[str, Any]) -> Any:
        return decode_row(self._record, self._tree(item), f"{self.selection.name}/{item['id']}")

    def _tree(self, item: dict[str, Any]) -> dict[str, Any]:
        """Returns the JSON of the row of an item."""
        tree = self.selection.trees(item) | {name: item[name] for name in self._header}
        for name, (path, reader) in self._included.items():
            tree[name] = for_included(item, path, reader._tree)
        # In a class of another language, a field can be absent.
        return {name: None for name in self.selection.keys if self._record.is_required(name)} | tree


@functools.cache
def row_reader(cls: type, row: type) -> RowReader:
    return RowReader(cls, record_of(row))


def branches_of(codec: Codec) -> list[Codec]:
    """Returns the branches of a union other than None, or the codec itself."""
    branches = codec.tags if isinstance(codec, UnionCodec) else [codec]
    return [branch for branch in branches if branch.name != "null"]


def _inner_record(outer: RecordCodec, name: str) -> RecordCodec:
    """Returns the row in a member of a type such as `Author | None` or `list[Author]`."""
    rows = [
        branch.item if isinstance(branch, ItemsCodec) else branch
        for branch in branches_of(outer.members[name])
    ]
    if len(rows) != 1 or not isinstance(rows[0], RecordCodec):
        raise TypeError(
            f"{outer.name}.{name} is included, so it needs a type such as `Row | None` or "
            "`list[Row]`, where Row is a dataclass or a TypedDict"
        )
    return rows[0]
