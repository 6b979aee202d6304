"""Queries for objects by the values of their fields."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from .field_map import value_of
from .hints import hints_of
from .host import imports
from .values import codec_of, from_json


@dataclass
class FoundObject:
    """An object that a query has found."""

    id: str
    version: int
    fields: dict[str, Any]
    """The requested fields with the types that the class declares, without those that are missing
    or have more than 64 KiB.
    """


@dataclass
class Page:
    """A page of objects, in the order of the query."""

    items: list[FoundObject]
    next: bytes | None
    """Where the next page begins; None on the last page."""


def find(
    cls: type,
    *conditions: str,
    order: str = "",
    fields: Sequence[str] = (),
    limit: int = 100,
    after: bytes | None = None,
) -> Page:
    """Finds objects by the values of their fields.

    ```python
    find(Order, "status=open", order="-due", fields=["due"])
    ```

    Conditions are written like `status=open`, `due<5` or `name^=Al` (begins with), and objects meet
    all of them. A class with many objects needs a fitting `[[class.index]]` in its manifest, or the
    query ends the call. A page has up to `limit` objects, 1 to 1000. It can have fewer even if more
    follow: pass its `next` as `after`.
    """
    objects = imports().objects
    page = objects.find(
        cls.__name__, objects.Query(list(conditions), order, list(fields), after), limit
    )
    return Page([_found(cls, item) for item in page.items], page.next)


def _found(cls: type, item: Any) -> FoundObject:
    hints = hints_of(cls)
    declared = getattr(cls, "__dataclass_fields__", {})

    def value(key: str, text: bytes) -> Any:
        if key not in hints:
            return from_json(text)
        return value_of(
            f"{key} of {cls.__name__}/{item.id}", codec_of(hints[key], declared.get(key)), text
        )

    return FoundObject(item.id, item.version, {key: value(key, text) for key, text in item.fields})
