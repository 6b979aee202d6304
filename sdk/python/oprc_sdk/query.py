"""Finds and counts objects by the values of their fields, or by their ids."""

import base64
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeVar, Unpack, overload

from .query_items import FoundObject, JoinedObject, Selection, for_included
from .query_requests import Include, Query, request_of, send, strings_of
from .query_rows import row_reader

R = TypeVar("R")


@dataclass
class Page:
    """A page of objects, in the order of the query."""

    items: list[FoundObject]
    next: bytes | None
    """Where the next page begins; None on the last page."""


@dataclass
class Rows(Generic[R]):
    """A page of a query with `row` or `include`, in the order of the query."""

    items: list[R]
    next: bytes | None
    """Where the next page begins; None on the last page."""


@overload
def find(cls: type, **query: Unpack[Query]) -> Page: ...
@overload
def find(
    cls: type, *, include: Mapping[str, Include], **query: Unpack[Query]
) -> Rows[JoinedObject]: ...
@overload
def find(cls: type, *, row: type[R], **query: Unpack[Query]) -> Rows[R]: ...
def find(
    cls: type,
    *,
    include: Mapping[str, Include] | None = None,
    row: type | None = None,
    **query: Unpack[Query],
) -> Page | Rows[Any]:
    """Finds objects by the values of their fields. `Query` describes the keyword arguments.

    ```python
    find(Board, where={"members": {"has": user}}, order={"updated_at": "desc"}, fields=["title"])
    ```

    For each field, `where` has the value that it must have, or a dictionary with some of `eq`,
    `ne`, `lt`, `lte`, `gt`, `gte`, `starts_with`, `in` for one of several values, and `has` and
    `has_any` for the elements of a list or set. Objects meet all conditions. `None` also stands for
    a missing field, and `"address#/city"` for a member inside a field.

    `{"name": {"search": "ben le"}}` finds "Lee, Benjamín": each word must begin a word of the
    field, regardless of case and accents. The index must list the field in its `words`.

    The class needs a fitting `[[class.index]]` in its manifest. Without it, or with a field that
    the class does not declare, the query ends the call with an error that has the lines to add.

    `include={"author": {"class": User, "fields": ["name"]}}` also returns the objects whose ids a
    field holds, for up to 8 fields.

    `row` is a dataclass or `TypedDict` that takes the place of `fields` and `include`. Its members
    select the fields, and the items have its type. The members `id` and `version` are those of the
    object, unless the class has such a field. `Included` marks an included object.

    The query sees the changes that the running method or transaction has made so far.
    """
    request = request_of(query)
    for name in ("offset", "limit"):
        if query.get(name) is not None:
            request[name] = query.get(name)
    if after := query.get("after"):
        request["after"] = base64.urlsafe_b64encode(after).decode().rstrip("=")

    if row is not None:
        if include is not None or query.get("fields"):
            raise TypeError(f"{row.__name__} selects the fields; leave out `fields` and `include`")
        reader = row_reader(cls, row)
        items, cursor = _page(cls, request, reader.selection, reader.joins)
        return Rows(list(map(reader.read, items)), cursor)

    selection = Selection(cls, strings_of("fields", query.get("fields", ())))
    joins = {} if include is None else _joins(include)
    items, cursor = _page(cls, request, selection, joins)
    if include is None:
        return Page(list(map(selection.found, items)), cursor)
    return Rows([_joined(item, selection, joins) for item in items], cursor)


@overload
def find_by_id(
    cls: type, id: str, *, fields: Sequence[str] = (), snapshot: bool = False
) -> FoundObject | None: ...
@overload
def find_by_id(
    cls: type,
    id: str,
    *,
    include: Mapping[str, Include],
    fields: Sequence[str] = (),
    snapshot: bool = False,
) -> JoinedObject | None: ...
@overload
def find_by_id(cls: type, id: str, *, row: type[R], snapshot: bool = False) -> R | None: ...
def find_by_id(cls: type, id: str, **options: Any) -> Any:
    """Reads fields of one object without calling it: `find_by_id(User, id, fields=["name"])`.

    Returns None if the object does not exist, or if no object can have this id. It needs no index.
    The options are those of `find`.
    """
    return next(iter(find(cls, ids=[id], **options).items), None)


def exists(cls: type, id: str, *, snapshot: bool = False) -> bool:
    """Whether an object exists. Returns False if no object can have this id. It needs no index."""
    return count(cls, ids=[id], snapshot=snapshot) > 0


def count(
    cls: type,
    *,
    include: Mapping[str, Include] | None = None,
    row: type | None = None,
    **query: Unpack[Query],
) -> int:
    """Returns the number of all objects that `find` finds.

    It ignores `fields`, `include`, `row`, `offset`, `limit` and `after`, so the arguments of a page
    also give the total. `order` only selects the index.
    """
    return int(send(cls, request_of(query) | {"count": True})["count"])


def _page(
    cls: type, request: dict[str, Any], selection: Selection, joins: dict[str, Selection]
) -> tuple[list[Any], bytes | None]:
    """Returns the JSON of the items, and the cursor."""
    request["fields"] = selection.keys
    if joins:
        request["include"] = {path: join.request() for path, join in joins.items()}
    page = send(cls, request)
    text = page["next"]
    return page["items"], base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)) if text else None


def _joins(include: Mapping[str, Include]) -> dict[str, Selection]:
    example = '{"author": {"class": User, "fields": ["name"]}}'
    if not isinstance(include, Mapping):
        raise TypeError(f"include is {include!r}; write {example}")
    for path, wanted in include.items():
        has_class = isinstance(wanted, Mapping) and isinstance(wanted.get("class"), type | str)
        if not has_class or wanted.keys() - {"class", "fields"}:
            raise TypeError(
                f"the include of {path} needs a class, and can have fields; write {example}"
            )
    return {
        path: Selection(wanted["class"], strings_of("fields", wanted.get("fields", ())))
        for path, wanted in include.items()
    }


def _joined(item: Any, selection: Selection, joins: dict[str, Selection]) -> JoinedObject:
    found = selection.found(item)
    included = {path: for_included(item, path, join.found) for path, join in joins.items()}
    return JoinedObject(found.id, found.version, found.fields, included)
