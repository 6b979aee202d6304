"""Queries for objects by the values of their fields."""

import base64
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Literal

from . import json_text
from .classes import exported
from .codec import Codec, as_foreign
from .errors import ValueMismatch, shown
from .field_map import value_of
from .hints import hints_of
from .host import imports
from .state import save_before_query
from .values import codec_of, from_json, plain

_OPERATORS = ("eq", "ne", "lt", "lte", "gt", "gte", "starts_with", "has", "search")
_SURROGATE = re.compile("[\ud800-\udfff]")
_SIGNS = {"asc": "", "desc": "-"}


@dataclass
class FoundObject:
    """An object that a query has found."""

    id: str
    version: int
    """0 for an object that is not committed yet."""
    fields: dict[str, Any]
    """The requested fields with the types that the class declares. One that the object has not
    stored yet has its default, as in a method.
    """


@dataclass
class Page:
    """A page of objects, in the order of the query."""

    items: list[FoundObject]
    next: bytes | None
    """Where the next page begins; None on the last page."""


def find(
    cls: type,
    *,
    where: Mapping[str, object] | None = None,
    order: Mapping[str, Literal["asc", "desc"]] | None = None,
    fields: Sequence[str] = (),
    limit: int | None = None,
    after: bytes | None = None,
    scan: bool = False,
    snapshot: bool = False,
) -> Page:
    """Finds objects by the values of their fields.

    ```python
    find(Board, where={"members": {"has": user}}, order={"updated_at": "desc"}, fields=["title"])
    ```

    For each field, `where` has the value that it must have, or a dictionary with some of `eq`,
    `ne`, `lt`, `lte`, `gt`, `gte`, `starts_with`, and `has` for an element of a list or set.
    Objects meet all conditions. `None` also stands for a missing field, and `"address#/city"` for a
    member inside a field.

    `{"name": {"search": "ben le"}}` finds "Lee, Benjamín": each word must begin a word of the
    field, regardless of case and accents. The index must list the field in its `words`.

    The class needs a fitting `[[class.index]]` in its manifest. Without it, or with a field that
    the class does not declare, the query ends the call with an error that has the lines to add.
    `scan` allows reading all objects instead. That works only up to 1,000 objects in a partition,
    so it is for a class that stays small.

    Without a `limit`, the page has all matches, and the query fails if they exceed 10,000 objects
    or 8 MiB. `limit` is 1 to 10,000. To get the following page, pass `next` as `after`.

    The query sees the changes that the running method or transaction has made so far. `snapshot`
    lets a transaction commit even if the result has changed in the meantime. That avoids retries,
    but the method is then not serializable with this query.
    """
    request = _request(where, scan, snapshot)
    request["order"] = _order(order or {})
    request["fields"] = keys = list(dict.fromkeys(fields))
    if limit is not None:
        request["limit"] = limit
    if after:
        request["after"] = base64.urlsafe_b64encode(after).decode().rstrip("=")
    page = _send(cls, request)

    hints = hints_of(cls)
    declared = getattr(cls, "__dataclass_fields__", {})
    codecs = {key: codec_of(hints[key], declared.get(key)) for key in keys if key in hints}
    cursor = page["next"]

    def items() -> list[FoundObject]:
        return [_found(cls, item, codecs) for item in page["items"]]

    return Page(
        items() if cls in exported else as_foreign(items),
        base64.urlsafe_b64decode(cursor + "=" * (-len(cursor) % 4)) if cursor else None,
    )


def count(
    cls: type,
    *,
    where: Mapping[str, object] | None = None,
    scan: bool = False,
    snapshot: bool = False,
) -> int:
    """Returns the number of all objects that `find` finds."""
    return int(_send(cls, _request(where, scan, snapshot) | {"count": True})["count"])


def _send(cls: type, request: dict[str, Any]) -> Any:
    """Returns the JSON of the result. A malformed request ends the call with `invalid`."""
    host = imports()
    if not hasattr(host.objects, "run_query"):
        raise RuntimeError(
            "the build has seen no query in this project; "
            "write `from oprc_sdk import find` in one of its modules"
        )
    text = json_text.write(request).decode()
    save_before_query()
    try:
        return json_text.parse(host.objects.run_query(cls.__name__, text).encode())
    except host.Err as error:
        host.context.abort(host.context.AbortKind.MISUSE, error.value.detail, "")
        raise


def _request(where: Mapping[str, object] | None, scan: bool, snapshot: bool) -> dict[str, Any]:
    """Returns the members of a request that `find` and `count` have in common."""
    where = where or {}
    if not isinstance(where, Mapping):
        raise TypeError(f'where is {where!r}; write a dictionary, such as {{"status": "open"}}')
    conditions = {field: _comparisons(field, wanted) for field, wanted in where.items()}
    options = {"scan": scan, "snapshot": snapshot}
    return {"where": conditions} | {name: True for name, is_set in options.items() if is_set}


def _comparisons(field: str, wanted: object) -> dict[str, Any]:
    comparisons = wanted if isinstance(wanted, Mapping) else {"eq": wanted}
    if not comparisons:
        raise TypeError(f"the condition for {field} is empty")
    for name, value in comparisons.items():
        if name not in _OPERATORS:
            raise TypeError(
                f"{field}: {name} is not one of {', '.join(_OPERATORS)}; "
                f'for a member, write "{field}#/{name}"'
            )
        if name == "search" and not isinstance(value, str):
            raise TypeError(f'the search in {field} is {value!r}; pass a text, or "" for all')
    return {name: _operand(field, name, value) for name, value in comparisons.items()}


def _operand(field: str, name: str, value: object) -> Any:
    """A browser can cut typed text within an emoji. A search ignores the remaining half."""
    tree = plain(value)
    if not isinstance(tree, str) or not _SURROGATE.search(tree):
        return tree
    if name == "search":
        return _SURROGATE.sub("", tree)
    raise ValueError(f"the condition for {field} has a lone surrogate, in {shown(value)}")


def _order(order: Mapping[str, str]) -> list[str]:
    if not isinstance(order, Mapping) or not set(order.values()) <= set(_SIGNS):
        raise TypeError(f'order is {order!r}; write a dictionary of fields with "asc" or "desc"')
    return [_SIGNS[direction] + field for field, direction in order.items()]


def _found(cls: type, item: dict[str, Any], codecs: dict[str, Codec]) -> FoundObject:
    """`bytes` of an item has the values that are not exactly JSON, in base64."""
    id = item["id"]

    def from_text(key: str, text: bytes) -> Any:
        if key not in codecs:
            return from_json(text)
        return value_of(f"{key} of {cls.__name__}/{id}", codecs[key], text)

    def from_tree(key: str, tree: Any) -> Any:
        # After a mismatch, `from_text` raises the error that shows the stored value.
        with suppress(ValueMismatch, ValueError):
            if key in codecs:
                return codecs[key].decode(tree)
        return from_text(key, json_text.write(tree))

    values = {key: from_tree(key, tree) for key, tree in item.get("fields", {}).items()}
    for key, encoded in item.get("bytes", {}).items():
        values[key] = from_text(key, base64.b64decode(encoded))
    # The host fills in or computes each missing field, unless only a canary declares the field.
    missing = [key for key in codecs if key not in values]
    if missing and cls in exported:
        raise RuntimeError(
            f"{cls.__name__}/{id} has not stored {missing[0]} yet, whose default only the object "
            f"can compute; run `oprc class upgrade {cls.__name__}`"
        )
    return FoundObject(id, item["version"], values)
