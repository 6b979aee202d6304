"""Maps with one field for each entry."""

import copy
import json
import sys
from collections.abc import Iterator, MutableMapping
from typing import Any, Generic, NamedTuple, TypeVar, cast

from . import defaults, json_text
from .codec import Codec
from .errors import ValueMismatch
from .host import FieldStore
from .values import ANY

V = TypeVar("V")

_PAGE = 100
# The bytes of a stored value that an error shows.
_SHOWN_MAX = 200
# Values of these types cannot change without an assignment.
_IMMUTABLE = (type(None), bool, int, float, str, bytes)


def text_of(field: str, codec: Codec, value: object) -> bytes:
    """Returns the JSON text of a field's value."""
    try:
        return json_text.write(codec.encode(value))
    except ValueMismatch as error:
        raise error.within(f"cannot store the field {field}") from None


def value_of(field: str, codec: Codec, text: bytes) -> Any:
    """Returns the value of a field's JSON text."""
    try:
        return codec.decode(json_text.parse(text))
    except (ValueMismatch, ValueError) as error:
        mismatch = error if isinstance(error, ValueMismatch) else ValueMismatch("it is not JSON")
        mismatch.reason += f"; it has {text[:_SHOWN_MAX].decode(errors='replace')}"
        raise mismatch.within(f"cannot read the field {field}") from None


def read_field(
    fields: FieldStore | None, field: str, codec: Codec, text: bytes
) -> tuple[Any, bytes]:
    """Like `value_of`, but stores the computed defaults of new members, so that each read gets the
    same ones. Also returns the text that the field has afterwards.
    """
    computed_before = defaults.computed_count
    value = value_of(field, codec, text)
    if fields and defaults.computed_count != computed_before:
        text = text_of(field, codec, value)
        fields.initialize(field, text)
    return value, text


def is_same_value(field: str, codec: Codec, text: bytes, stored: bytes) -> bool:
    """Whether `text` is what `codec` writes for the value of `stored`.

    Another writer may have spelled that value differently, and reading alone must write nothing.
    """
    return text == stored or text == text_of(field, codec, value_of(field, codec, stored))


def _successor(key: str) -> str:
    """Returns the least text that is greater than `key`."""
    return f"{key}\0"


class _Discarded:
    """Stands for the fields of a map that was replaced."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, _: str) -> Any:
        raise RuntimeError(
            f"this is the old value of {self._name}, whose entries were deleted when its step "
            "ended; copy them in that step"
        )


class _Entry(NamedTuple):
    #: `_UNREAD` if only the text is known
    value: Any
    #: the JSON that the field has for the value; empty if it was never stored
    text: bytes


_UNREAD = object()


class Released(NamedTuple):
    """A value that its field has let go of, and to which other code may still refer."""

    codec: Codec
    value: object
    #: its JSON at that time
    text: bytes


class FieldMap(MutableMapping[str, V], Generic[V]):
    """A map with one field for each entry, for state that is too large to read in every call.

    Keys are strings, and entries are ordered by key. A change inside a value is stored, as in
    `lines[key].count += 1`. In a unit test, the entries are in memory.
    """

    # A map begins in memory, and is attached to the fields of an object when it is the value of an
    # attribute. It keeps each value that it has handed out and that can change, so that `_flush`
    # can store the changes.

    def __init__(self) -> None:
        self._known: dict[str, _Entry] = {}
        self._fields: FieldStore | None = None
        self._prefix = ""
        self._codec: Codec = ANY

    def __getitem__(self, key: str) -> V:
        entry = self._known.get(key)
        if entry and entry.value is not _UNREAD:
            return cast(V, entry.value)
        text = self._text(key)
        if text is None:
            raise KeyError(key)
        value: V
        value, text = read_field(self._fields, self._field(key), self._codec, text)
        self._keep(key, value, text)
        return value

    def __setitem__(self, key: str, value: V) -> None:
        field = self._field(key)
        text = b""
        if self._fields:
            text = text_of(field, self._codec, value)
            self._fields.set(field, text)
        self._keep(key, value, text)

    def __delitem__(self, key: str) -> None:
        was_known = self._known.pop(key, None) is not None
        if not (self._fields.delete(self._field(key)) if self._fields else was_known):
            raise KeyError(key)

    def __contains__(self, key: object) -> bool:
        return isinstance(key, str) and self._text(key) is not None

    def __iter__(self) -> Iterator[str]:
        return self.starting_with("")

    def __reversed__(self) -> Iterator[str]:
        return self._keys("", "", None, True, None)

    def __len__(self) -> int:
        if not self._fields:
            return len(self._known)
        if not self._prefix:
            return sum(1 for _ in self)
        return self._fields.collection_size(self._prefix[:-1])

    def __copy__(self) -> "FieldMap[V]":
        """The copy is in memory, until it is assigned to an attribute."""
        copied: FieldMap[V] = FieldMap()
        copied.update(self)
        return copied

    def __deepcopy__(self, memo: dict[int, Any]) -> "FieldMap[V]":
        copied: FieldMap[V] = FieldMap()
        copied.update(copy.deepcopy(dict(self), memo))
        return copied

    def clear(self) -> None:
        """Deletes all entries, at a cost that does not grow with their number."""
        if self._fields and self._prefix:
            self._fields.clear_collection(self._prefix[:-1])
        elif self._fields:
            # The map of an upgrade has all fields of its object.
            for key in self:
                del self[key]
        self._known.clear()

    def starting_with(self, prefix: str) -> Iterator[str]:
        """Returns the keys that begin with `prefix`."""
        return self._keys(prefix, "", None, False, None)

    def range(
        self,
        start: str | None = None,
        end: str | None = None,
        *,
        start_after: str | None = None,
        prefix: str = "",
        reverse: bool = False,
        limit: int | None = None,
    ) -> Iterator[tuple[str, V]]:
        """Returns up to `limit` keys with their values: those from `start` on, or after
        `start_after`, that are less than `end` and begin with `prefix`.

        With `reverse`, it begins with the greatest key. Only these entries are read, so
        `range(reverse=True, limit=50)` costs the same in a map of any size.
        """
        if start is not None and start_after is not None:
            raise TypeError("a range of keys has either start or start_after")
        if limit is not None and limit < 0:
            raise ValueError(f"the limit of a range is a whole number from 0, not {limit}")
        first = (start or "") if start_after is None else _successor(start_after)
        return self._items(self._keys(prefix, first, end, reverse, limit))

    def _items(self, keys: Iterator[str]) -> Iterator[tuple[str, V]]:
        for key in keys:
            try:
                value = self[key]
            except KeyError:
                continue  # the loop of the caller has removed it
            yield key, value

    def _keys(
        self, prefix: str, start: str, end: str | None, reverse: bool, limit: int | None
    ) -> Iterator[str]:
        if not self._fields:
            keys = (key for key in self._known if key.startswith(prefix) and key >= start)
            keys = (key for key in keys if end is None or key < end)
            yield from sorted(keys, reverse=reverse)[:limit]
            return

        prefix = self._field(prefix)
        start = self._field(start)
        end = None if end is None else self._field(end)
        left = sys.maxsize if limit is None else limit
        while left > 0:
            page = self._fields.scan(prefix, start, end, reverse, min(left, _PAGE))
            for item in page.items:
                yield item.key[len(self._prefix) :]
            if not page.more:
                return
            left -= len(page.items)
            if reverse:
                end = page.items[-1].key
            else:
                start = _successor(page.items[-1].key)

    def _attach(self, fields: FieldStore, prefix: str, codec: Codec) -> None:
        """Moves the entries to the fields whose keys begin with `prefix`, and uses these fields
        from now on.
        """
        entries = self._known
        self._known = {}
        self._fields = fields
        self._prefix = prefix
        self._codec = codec
        for key, entry in entries.items():
            if entry.value is _UNREAD:
                fields.set(prefix + key, entry.text)
            else:
                self[key] = entry.value

    def _detach(self) -> None:
        """Moves the entries from their fields into memory."""
        entries = {
            key: self._known.get(key) or _Entry(_UNREAD, self._text(key) or b"") for key in self
        }
        self.clear()
        self._known = entries
        self._fields = None

    def _discard(self) -> None:
        """Deletes the entries of a map that another one has replaced, without reading them. Any
        further use of it raises.
        """
        self.clear()
        self._fields = cast(FieldStore, _Discarded(self._prefix[:-1]))

    def _flush(self) -> None:
        """Stores the changes inside the values that were handed out."""
        for key, entry in list(self._known.items()):
            field = self._field(key)
            text = text_of(field, self._codec, entry.value)
            if self._fields and not is_same_value(field, self._codec, text, entry.text):
                self._fields.set(field, text)
            self._keep(key, entry.value, text)

    def _release(self) -> dict[str, Released]:
        """Forgets the values that were handed out, and returns them by field. Follows `_flush`."""
        known = self._known
        self._known = {}
        return {self._field(key): Released(self._codec, *entry) for key, entry in known.items()}

    def _read_json(self, key: str) -> Any:
        """Reads an entry that does not have the type of the others."""
        return json.loads(self._text(key) or b"null")

    def _write_json(self, key: str, tree: Any) -> None:
        if self._fields:
            self._fields.set(self._field(key), json_text.write(tree))
        else:
            self._known[key] = _Entry(_UNREAD, json_text.write(tree))

    def _field(self, key: str) -> str:
        if not isinstance(key, str):
            raise ValueMismatch(f"the keys of a FieldMap are strings, not {key!r}").within(
                self._prefix or "FieldMap"
            )
        return self._prefix + key

    def _text(self, key: str) -> bytes | None:
        if self._fields:
            return self._fields.get(self._field(key))
        return self._known[key].text if key in self._known else None

    def _keep(self, key: str, value: V, text: bytes) -> None:
        if self._fields and isinstance(value, _IMMUTABLE):
            self._known.pop(key, None)
        else:
            self._known[key] = _Entry(value, text)
