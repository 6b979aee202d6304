"""Queries for objects by the values of their fields."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from .classes import exported
from .codec import Codec
from .defaults import computed_attributes
from .field_map import value_of
from .hints import hints_of
from .host import imports
from .values import codec_of, from_json, to_json

# The cases of the enum `operator` in the bindings.
_OPERATORS = {
    "eq": "EQUAL",
    "ne": "NOT_EQUAL",
    "lt": "LESS",
    "lte": "AT_MOST",
    "gt": "GREATER",
    "gte": "AT_LEAST",
    "starts_with": "PREFIX",
    "has": "HAS",
}
_SIGNS = {"asc": "", "desc": "-"}


@dataclass
class FoundObject:
    """An object that a query has found."""

    id: str
    version: int
    fields: dict[str, Any]
    """The requested fields with the types that the class declares. One that the object has not
    stored yet has its default, as in a method. For a class of another project, it is absent.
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
    limit: int = 100,
    after: bytes | None = None,
    scan: bool = False,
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

    A page has up to `limit` objects, 1 to 1000. It can have fewer even if more follow: pass its
    `next` as `after`.
    """
    objects = imports().objects
    conditions, words = _conditions(where or {})
    query = objects.Query(conditions, _order(order or {}), list(fields), after, scan)
    page = objects.search(cls.__name__, words, query, limit)

    hints = hints_of(cls)
    declared = getattr(cls, "__dataclass_fields__", {})
    codecs = {key: codec_of(hints[key], declared.get(key)) for key in fields if key in hints}
    return Page([_found(cls, item, codecs) for item in page.items], page.next)


def count(cls: type, *, where: Mapping[str, object] | None = None, scan: bool = False) -> int:
    """Returns the number of all objects that `find` finds."""
    conditions, words = _conditions(where or {})
    return int(imports().objects.count_search(cls.__name__, words, conditions, scan))


def _conditions(where: Mapping[str, object]) -> tuple[list[Any], list[tuple[str, str]]]:
    """Returns the comparisons, and the searched fields with their texts."""
    if not isinstance(where, Mapping):
        raise TypeError(f'where is {where!r}; write a dictionary, such as {{"status": "open"}}')

    conditions = []
    words = []
    for field, wanted in where.items():
        comparisons = wanted if isinstance(wanted, Mapping) else {"eq": wanted}
        if not comparisons:
            raise TypeError(f"the condition for {field} is empty")
        for name, value in comparisons.items():
            if name != "search":
                conditions.append(_condition(field, name, value))
            elif isinstance(value, str):
                words.append((field, value))
            else:
                raise TypeError(f'the search in {field} is {value!r}; pass a text, or "" for all')
    return conditions, words


def _condition(field: str, name: str, value: object) -> Any:
    if name not in _OPERATORS:
        raise TypeError(
            f"{field}: {name} is not one of {', '.join(_OPERATORS)}, search; "
            f'for a member, write "{field}#/{name}"'
        )
    objects = imports().objects
    return objects.Condition(field, objects.Operator[_OPERATORS[name]], to_json(value).decode())


def _order(order: Mapping[str, str]) -> str:
    if not isinstance(order, Mapping) or not set(order.values()) <= set(_SIGNS):
        raise TypeError(f'order is {order!r}; write a dictionary of fields with "asc" or "desc"')
    return ",".join(_SIGNS[direction] + field for field, direction in order.items())


def _found(cls: type, item: Any, codecs: dict[str, Codec]) -> FoundObject:
    def value(key: str, text: bytes) -> Any:
        if key not in codecs:
            return from_json(text)
        return value_of(f"{key} of {cls.__name__}/{item.id}", codecs[key], text)

    texts = dict(item.fields)
    for key in item.omitted:
        texts[key] = imports().objects.get(imports().types.ObjectRef(cls.__name__, item.id), key)
    values = {key: value(key, text) for key, text in texts.items() if text is not None}
    if cls in exported:
        values |= {key: _default(cls, item.id, key) for key in codecs if key not in values}
    return FoundObject(item.id, item.version, values)


def _default(cls: type, id: str, key: str) -> Any:
    """Returns what a method sees in place of a missing field, unless only the object can tell."""
    default = getattr(cls(), key)
    # No computation is likely to give an empty value only sometimes.
    if default and key in computed_attributes(cls):
        raise RuntimeError(
            f"{cls.__name__}/{id} has not stored {key} yet, whose default only the object can "
            f"compute; run `oprc class upgrade {cls.__name__}`"
        )
    return default
