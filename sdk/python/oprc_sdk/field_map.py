"""Maps with one field for each entry."""

import copy
import json
import sys
from collections.abc import ItemsView, Iterable, Iterator, MutableMapping, Sequence, ValuesView
from operator import itemgetter
from typing import Any, Generic, NamedTuple, TypeVar, cast

from . import defaults, json_text
from .codec import Codec, all_are
from .errors import ValueMismatch
from .expiry import is_number, remove_old_expiry
from .host import Fields
from .values import ANY

V = TypeVar("V")

# Pages grow, so that a loop which ends early has read little, and a long one needs few of them.
_FIRST_PAGE = 64
_PAGE_MAX = 1000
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


def read_field(fields: Fields | None, field: str, codec: Codec, text: bytes) -> tuple[Any, bytes]:
    """Like `value_of`, but stores the computed defaults of new members, so that each read gets the
    same ones. Also returns the text that the field has afterwards.
    """
    computed_before = defaults.computed_count
    value = value_of(field, codec, text)
    if fields and defaults.computed_count != computed_before:
        text = text_of(field, codec, value)
        fields.initialize(field, text)
    return value, text


def store_member_defaults(fields: Fields, field: str, codec: Codec) -> None:
    """Stores all defaults of the members that the records in a field lack."""
    text = fields.get(field)
    if text is None:
        return
    total_before = defaults.total_count
    value = value_of(field, codec, text)
    if defaults.total_count != total_before:
        fields.initialize(field, text_of(field, codec, value))


def is_same_value(field: str, codec: Codec, text: bytes, stored: bytes) -> bool:
    """Whether `text` is what `codec` writes for the value of `stored`.

    Another writer may have spelled that value differently, and reading alone must write nothing.
    """
    return text == stored or text == text_of(field, codec, value_of(field, codec, stored))


def _successor(key: str) -> str:
    """Returns the least text that is greater than `key`."""
    return f"{key}\0"


def _next_page(size: int) -> int:
    return min(size * 8, _PAGE_MAX)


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


class _Page(NamedTuple):
    """Entries as the host has sent them."""

    keys: list[str]
    #: the JSON array of their values; None if they must be read one by one
    text: str | None


class Released(NamedTuple):
    """A value that its field has let go of, and to which other code may still refer."""

    codec: Codec
    value: object
    #: its JSON at that time
    text: bytes


class FieldMap(MutableMapping[str, V], Generic[V]):
    """A map with one field for each entry, for state that is too large to read in every call.

    Keys are strings, and entries are ordered by key. A change inside a value is stored, as in
    `lines[key].count += 1`. A loop sees changes, but not the entries that are added during it. In a
    unit test, the entries are in memory.
    """

    # A map begins in memory, and is attached to the fields of an object when it is the value of an
    # attribute. It keeps each value that it has handed out and that can change, so that `_flush`
    # can store the changes.

    def __init__(self) -> None:
        self._known: dict[str, _Entry] = {}
        # The same for values of `_pages`, which are parsed and compared at once. They are not in
        # `_known`.
        self._paged: dict[str, V] = {}
        self._pages: list[tuple[_Page, list[V]]] = []
        # The keys of the values that were handed out since the last flush.
        self._recent: dict[str, None] = {}
        # The keys that were added since the first loop began. Loops leave them out.
        self._added: list[str] | None = None
        # Grows whenever a page that a loop still uses may be out of date.
        self._changes = 0
        self._fields: Fields | None = None
        self._prefix = ""
        self._codec: Codec = ANY
        # Until an entry is read, the host itself takes each write for a replacement.
        self._is_read = False
        # The keys whose numbers were looked up. Writing another number keeps their expiry.
        self._read_numbers: set[str] = set()
        # A loop has yielded numbers. Their keys are not kept, so that a long loop needs no memory.
        self._has_yielded_numbers = False

    def __getitem__(self, key: str) -> V:
        self._is_read = True
        entry = self._known.get(key)
        if entry and entry.value is not _UNREAD:
            self._recent[key] = None
            return cast(V, entry.value)
        if key in self._paged:
            self._recent[key] = None
            return self._paged[key]
        text = self._text(key)
        if text is None:
            raise KeyError(key)
        value: V
        value, text = read_field(self._fields, self._field(key), self._codec, text)
        self._keep(key, value, text)
        if is_number(value):
            self._read_numbers.add(key)
        return value

    def __setitem__(self, key: str, value: V) -> None:
        if self._added is not None and key not in self._known and key not in self:
            self._added.append(key)
        entry = self._known.get(key)
        old = entry.value if entry else self._paged.get(key)
        self._store(key, value)
        # An upgrade, whose map has no prefix, converts values and does not replace them.
        if not (self._is_read and self._fields and self._prefix):
            return
        has_read_number = is_number(old) or self._has_yielded_numbers or key in self._read_numbers
        if not (is_number(value) and has_read_number):
            remove_old_expiry(self._field(key))

    def _store(self, key: str, value: V) -> None:
        field = self._field(key)
        text = b""
        if self._fields:
            text = text_of(field, self._codec, value)
            self._fields.set(field, text)
        self._keep(key, value, text)
        self._changes += 1

    def __delitem__(self, key: str) -> None:
        self._changes += 1
        self._paged.pop(key, None)
        was_known = self._known.pop(key, None) is not None
        if not (self._fields.delete(self._field(key)) if self._fields else was_known):
            raise KeyError(key)

    def __contains__(self, key: object) -> bool:
        self._is_read = True
        if not isinstance(key, str):
            return False
        if self._fields:
            return not self._fields.missing([self._field(key)])
        return key in self._known

    def __iter__(self) -> Iterator[str]:
        return self.starting_with("")

    def __reversed__(self) -> Iterator[str]:
        return _keys_of(self._scan(reverse=True))

    def __len__(self) -> int:
        if not self._fields:
            return len(self._known)
        if not self._prefix:
            return sum(1 for _ in self)
        return self._fields.collection_size(self._prefix[:-1])

    def __copy__(self) -> "FieldMap[V]":
        """The copy is in memory, until it is assigned to an attribute."""
        copied: FieldMap[V] = FieldMap()
        copied.update(self.items())
        return copied

    def __deepcopy__(self, memo: dict[int, Any]) -> "FieldMap[V]":
        copied: FieldMap[V] = FieldMap()
        copied.update(copy.deepcopy(dict(self.items()), memo))
        return copied

    def clear(self) -> None:
        """Deletes all entries, at a cost that does not grow with their number."""
        if self._fields and self._prefix:
            self._fields.clear_collection(self._prefix[:-1])
        elif self._fields:
            # The map of an upgrade has all fields of its object.
            for key in self:
                del self[key]
        self._unload()

    def items(self) -> ItemsView[str, V]:
        return _Items(self)

    def values(self) -> ValuesView[V]:
        return _Values(self)

    def starting_with(self, prefix: str) -> Iterator[str]:
        """Returns the keys that begin with `prefix`."""
        return _keys_of(self._scan(prefix))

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
        return self._items(self._scan(prefix, first, end, reverse, limit))

    def _numbered(self, numbers: Sequence[int]) -> Iterator[V]:
        """Returns the values of the entries that have these numbers as their keys."""
        self._is_read = True

        def pages() -> Iterator[_Page]:
            start, size = 0, _FIRST_PAGE
            while keys := list(map(str, numbers[start : start + size])):
                yield _Page(
                    keys, self._fields.get_json(self._prefix, keys) if self._fields else None
                )
                start, size = start + size, _next_page(size)

        return map(itemgetter(1), self._items(pages()))

    def _items(self, pages: Iterable[_Page]) -> Iterator[tuple[str, V]]:
        """Returns the entries of pages. It sees what the loop of the caller writes."""
        for page in pages:
            values = self._parse(page)
            are_mutable = values is not None and not all_are(_IMMUTABLE, values)
            if values and are_mutable:
                self._pages.append((page, values))
            if values and not self._has_yielded_numbers:
                self._has_yielded_numbers = not {int, float}.isdisjoint(map(type, values))
            changes = self._changes
            for index, key in enumerate(page.keys):
                is_new = key not in self._paged and key not in self._known
                if values and is_new and self._changes == changes:
                    value = values[index]
                    if are_mutable:
                        self._paged[key] = value
                        self._recent[key] = None
                    yield key, value
                    continue
                try:
                    value = self[key]
                except KeyError:
                    continue
                yield key, value

    def _scan(
        self,
        prefix: str = "",
        start: str = "",
        end: str | None = None,
        reverse: bool = False,
        limit: int | None = None,
    ) -> Iterator[_Page]:
        """A call in the loop of the caller can move the map, so each page asks for its place."""
        self._is_read = True
        added = self._added = self._added if self._added is not None else []
        added_before = len(added)

        def without_added(keys: list[str], text: str | None) -> _Page:
            skipped = set(added[added_before:])
            if skipped.isdisjoint(keys):
                return _Page(keys, text)
            return _Page([key for key in keys if key not in skipped], None)

        left = sys.maxsize if limit is None else limit
        # A caller that names a limit is likely to use all those entries.
        size = _FIRST_PAGE if limit is None else _PAGE_MAX
        while self._fields and left > 0:
            last = None if end is None else self._field(end)
            page = self._fields.scan_json(
                self._field(prefix), self._field(start), last, reverse, min(left, size)
            )
            keys: list[str] = json.loads(page.keys)
            if prefix:
                keys = [prefix + key for key in keys]
            visited = without_added(keys, page.values)
            yield visited

            if not page.more:
                return
            left, size = left - len(visited.keys), _next_page(size)
            if reverse:
                end = keys[-1]
            else:
                start = _successor(keys[-1])

        if left > 0:
            found = (key for key in self._known if key.startswith(prefix) and key >= start)
            found = (key for key in found if end is None or key < end)
            yield _Page(without_added(sorted(found, reverse=reverse), None).keys[:left], None)

    def _parse(self, page: _Page) -> list[V] | None:
        """Returns the values of a page; None if they must be read one by one, or are all known."""
        # The map of an upgrade hook has no prefix. It reads each value by its key, so that the host
        # knows which ones the hook has read.
        if not self._prefix:
            return None
        if page.text is None or all(key in self._paged or key in self._known for key in page.keys):
            return None

        computed_before = defaults.computed_count
        try:
            values = self._codec.decode_all(json_text.parse(page.text.encode()), str)
        except Exception:
            return None  # only a loop that reaches the entry fails
        # `read_field` stores computed defaults.
        return values if defaults.computed_count == computed_before else None

    def _is_unchanged(self, page: _Page, values: list[V]) -> bool:
        try:
            return json_text.write(self._codec.encode_all(values, 0, str)).decode() == page.text
        except ValueMismatch:
            return False

    def _split_changed_pages(self) -> None:
        """Moves the values of each page that may have a change to `_known`."""
        pages, self._pages = self._pages, []
        for page, values in pages:
            if self._is_unchanged(page, values):
                self._pages.append((page, values))
                continue
            self._changes += 1
            for key, value in zip(page.keys, values, strict=True):
                if self._paged.get(key, _UNREAD) is value:
                    self._keep(key, value, self._text(key) or b"")

    def _unload(self) -> None:
        self._known, self._paged, self._pages = {}, {}, []
        self._changes += 1

    def _attach(self, fields: Fields, prefix: str, codec: Codec) -> None:
        """Moves the entries to the fields whose keys begin with `prefix`, and uses these fields
        from now on.
        """
        entries = self._known
        self._unload()
        self._fields = fields
        self._prefix = prefix
        self._codec = codec
        for key, entry in entries.items():
            if entry.value is _UNREAD:
                fields.set(prefix + key, entry.text)
            else:
                self._store(key, entry.value)

    def _detach(self) -> None:
        """Moves the entries from their fields into memory."""
        entries = {
            key: self._known.get(key)
            or _Entry(self._paged.get(key, _UNREAD), self._text(key) or b"")
            for key in self
        }
        self.clear()
        self._known = entries
        self._fields = None

    def _discard(self) -> None:
        """Deletes the entries of a map that another one has replaced, without reading them. Any
        further use of it raises.
        """
        self.clear()
        self._fields = cast(Fields, _Discarded(self._prefix[:-1]))

    def _flush(self) -> None:
        """Stores the changes inside the values that were handed out."""
        if self._pages:
            self._split_changed_pages()
        for key in list(self._known):
            self._store_change(key)
        self._recent.clear()

    def _flush_recent(self) -> None:
        """The same for those that were handed out since the last time. With all of them, a loop
        that makes a call for each entry would take quadratic time.
        """
        for key in list(self._recent):
            if key in self._paged:
                self._keep(key, self._paged[key], self._text(key) or b"")
            if key in self._known:
                self._store_change(key)
        self._recent.clear()

    def _store_change(self, key: str) -> None:
        value, stored = self._known[key]
        field = self._field(key)
        text = text_of(field, self._codec, value)
        if self._fields and not is_same_value(field, self._codec, text, stored):
            self._fields.set(field, text)
        self._keep(key, value, text)

    def _release(self) -> dict[str, Released]:
        """Forgets the values that were handed out, and returns them by field. Follows `_flush`."""
        codec = self._codec
        released = {self._field(key): Released(codec, *entry) for key, entry in self._known.items()}
        for key, value in self._paged.items():
            field = self._field(key)
            released[field] = Released(codec, value, text_of(field, codec, value))
        self._unload()
        return released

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
        self._paged.pop(key, None)
        if self._fields and isinstance(value, _IMMUTABLE):
            self._known.pop(key, None)
        else:
            self._known[key] = _Entry(value, text)
            self._recent[key] = None


def _keys_of(pages: Iterator[_Page]) -> Iterator[str]:
    for page in pages:
        yield from page.keys


class _Items(ItemsView[str, V]):
    _mapping: FieldMap[V]

    def __iter__(self) -> Iterator[tuple[str, V]]:
        return self._mapping.range()


class _Values(ValuesView[V]):
    _mapping: FieldMap[V]

    def __iter__(self) -> Iterator[V]:
        return map(itemgetter(1), self._mapping.range())
