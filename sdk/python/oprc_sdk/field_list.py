"""Lists with one field for each element."""

import copy
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Generic, TypeVar, overload

from .field_map import FieldMap

V = TypeVar("V")

# Key of `[start, end]`: the position of the first element, and that after the last one. An empty
# list has no such entry.
_BOUNDS = "bounds"


class FieldList(Sequence[V], Generic[V]):
    """A list with one field for each element, for state that is too large to read in every call.

    It has the methods of a `deque`. Adding or removing an element at either end writes two fields,
    whatever the length, and a slice such as `[-50:]` reads only its elements. A change inside an
    element is stored. In a unit test, the elements are in memory.
    """

    def __init__(self) -> None:
        # the key of an element is its position, which never changes and can be negative
        self._entries: FieldMap[V] = FieldMap()

    def __len__(self) -> int:
        return len(self._positions())

    @overload
    def __getitem__(self, index: int) -> V: ...

    @overload
    def __getitem__(self, index: slice) -> list[V]: ...

    def __getitem__(self, index: int | slice) -> V | list[V]:
        if isinstance(index, slice):
            return list(self._entries._numbered(self._positions()[index]))
        return self._entries[self._key(index)]

    def __setitem__(self, index: int, value: V) -> None:
        self._entries[self._key(index)] = value

    def __iter__(self) -> Iterator[V]:
        return self._entries._numbered(self._positions())

    def __copy__(self) -> "FieldList[V]":
        """The copy is in memory, until it is assigned to an attribute."""
        return _list_of(self)

    def __deepcopy__(self, memo: dict[int, Any]) -> "FieldList[V]":
        return _list_of(copy.deepcopy(list(self), memo))

    def append(self, value: V) -> None:
        """Adds a last element."""
        positions = self._positions()
        self._entries[str(positions.stop)] = value
        self._set_bounds(positions.start, positions.stop + 1)

    def appendleft(self, value: V) -> None:
        """Adds a first element."""
        positions = self._positions()
        self._entries[str(positions.start - 1)] = value
        self._set_bounds(positions.start - 1, positions.stop)

    def pop(self) -> V:
        """Removes and returns the last element. Raises `IndexError` if the list is empty."""
        positions = self._positions()
        if not positions:
            raise IndexError("pop from an empty list")
        self._set_bounds(positions.start, positions.stop - 1)
        return self._entries.pop(str(positions.stop - 1))

    def popleft(self) -> V:
        """Removes and returns the first element. Raises `IndexError` if the list is empty."""
        positions = self._positions()
        if not positions:
            raise IndexError("pop from an empty list")
        self._set_bounds(positions.start + 1, positions.stop)
        return self._entries.pop(str(positions.start))

    def clear(self) -> None:
        """Removes all elements, at a cost that does not grow with their number."""
        self._entries.clear()

    def _positions(self) -> range:
        return range(*self._entries._read_json(_BOUNDS) or [0, 0])

    def _set_bounds(self, start: int, end: int) -> None:
        if start == end:
            del self._entries[_BOUNDS]
        else:
            self._entries._write_json(_BOUNDS, [start, end])

    def _key(self, index: int) -> str:
        positions = self._positions()
        if not -len(positions) <= index < len(positions):
            raise IndexError(f"a list with the length {len(positions)} has no element {index}")
        return str(positions[index])


def _list_of(values: Iterable[V]) -> FieldList[V]:
    elements: FieldList[V] = FieldList()
    for value in values:
        elements.append(value)
    return elements
