"""Converts the objects in the result of a query to values with their declared types."""

import base64
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from . import json_text
from .classes import exported
from .codec import Codec, as_foreign
from .errors import ValueMismatch
from .field_map import value_of
from .hints import hints_of
from .values import codec_of, from_json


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
class JoinedObject(FoundObject):
    """An object that a query with `include` has found."""

    included: dict[str, FoundObject | list[FoundObject] | None]
    """For each member of `include`, the object whose id the field holds; None if there is no such
    object. For a list of ids, the existing objects.
    """


def field_codec(cls: type, name: str) -> Codec | None:
    """Returns the codec of an attribute; None if the class does not declare the attribute."""
    hints = hints_of(cls)
    declared = getattr(cls, "__dataclass_fields__", {})
    return codec_of(hints[name], declared.get(name)) if name in hints else None


class Selection:
    """The requested fields of a class. A class of another project can be known only by its name."""

    def __init__(self, target: type | str, keys: list[str]) -> None:
        self.keys = keys
        if isinstance(target, str):
            self.name = target
            self._cls = next((cls for cls in exported if cls.__name__ == target), object)
        else:
            self.name = target.__name__
            self._cls = target
        self._codecs = {key: codec for key in keys if (codec := field_codec(self._cls, key))}

    def request(self) -> dict[str, Any]:
        """Returns the member of `include` that asks for these fields."""
        return {"class": self.name, "fields": self.keys}

    def declares(self, key: str) -> bool:
        return key in hints_of(self._cls)

    def trees(self, item: dict[str, Any]) -> dict[str, Any]:
        """Returns the JSON of the fields of an item."""
        trees: dict[str, Any] = item.get("fields", {}) | {
            key: json_text.parse(base64.b64decode(encoded))
            for key, encoded in item.get("bytes", {}).items()
        }
        self._check_complete(item["id"], trees)
        return trees

    def found(self, item: dict[str, Any]) -> FoundObject:
        if self._cls in exported:
            return self._found(item)
        found: FoundObject = as_foreign(lambda: self._found(item))
        return found

    def _found(self, item: dict[str, Any]) -> FoundObject:
        """`bytes` of an item has the values that are not exactly JSON, in base64."""
        id, codecs = item["id"], self._codecs

        def from_text(key: str, text: bytes) -> Any:
            if key not in codecs:
                return from_json(text)
            return value_of(f"{key} of {self.name}/{id}", codecs[key], text)

        def from_tree(key: str, tree: Any) -> Any:
            # After a mismatch, `from_text` raises the error that shows the stored value.
            with suppress(ValueMismatch, ValueError):
                if key in codecs:
                    return codecs[key].decode(tree)
            return from_text(key, json_text.write(tree))

        values = {key: from_tree(key, tree) for key, tree in item.get("fields", {}).items()}
        for key, encoded in item.get("bytes", {}).items():
            values[key] = from_text(key, base64.b64decode(encoded))
        self._check_complete(id, values)
        return FoundObject(id, item["version"], values)

    def _check_complete(self, id: str, values: dict[str, Any]) -> None:
        """The host fills in or computes each missing field, unless only a canary declares it."""
        missing = [key for key in self._codecs if key not in values]
        if missing and self._cls in exported:
            raise RuntimeError(
                f"{self.name}/{id} has not stored {missing[0]} yet, whose default only the object "
                f"can compute; run `oprc class upgrade {self.name}`"
            )


def for_included(item: dict[str, Any], path: str, convert: Callable[[Any], Any]) -> Any:
    """Converts the included object of an item, or each object for a list of ids."""
    other = item["included"][path]
    if isinstance(other, list):
        return list(map(convert, other))
    return None if other is None else convert(other)
