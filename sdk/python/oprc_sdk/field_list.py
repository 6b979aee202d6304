"""Lists with one field for each element."""

from collections.abc import Iterator, Sequence
from typing import Any, Generic, TypeVar, overload

from .field_map import FieldMap

V = TypeVar("V")

# Key of `[start, end]`: the position of the first element, and that after the last one. An empty list has no such entry.
_BOUNDS = "bounds"


class FieldList(Sequence[V], Generic[V]):
    """A list with one field for each element, for state that is too large to read in every call.

    It has the methods of a `deque`. Adding or removing an element at either end writes two fields, whatever the length.
    Reading an element returns a copy. In a unit test, the elements are in memory.
    """

    def __init__(self) -> None:
        # the key of an element is its position, which never changes and can be negative
        self._elements: FieldMap[V] = FieldMap()
        self._bounds: FieldMap[list[int]] = FieldMap()

    def attach(self, name: str, declared: Any, fields: Any) -> None:
        """Uses the fields of the current object whose keys begin with `name/`."""
        self._elements.attach(name, declared, fields)
        self._bounds.attach(name, Any, fields)

    def __len__(self) -> int:
        return len(self._positions())

    @overload
    def __getitem__(self, index: int) -> V: ...

    @overload
    def __getitem__(self, index: slice) -> list[V]: ...

    def __getitem__(self, index: int | slice) -> V | list[V]:
        if isinstance(index, slice):
            return [self._elements[str(position)] for position in self._positions()[index]]
        return self._elements[self._key(index)]

    def __setitem__(self, index: int, value: V) -> None:
        self._elements[self._key(index)] = value

    def __iter__(self) -> Iterator[V]:
        for position in self._positions():
            try:
                value = self._elements[str(position)]
            except KeyError:
                continue  # the loop of the caller has removed it
            yield value

    def append(self, value: V) -> None:
        """Adds a last element."""
        positions = self._positions()
        self._elements[str(positions.stop)] = value
        self._set_bounds(positions.start, positions.stop + 1)

    def appendleft(self, value: V) -> None:
        """Adds a first element."""
        positions = self._positions()
        self._elements[str(positions.start - 1)] = value
        self._set_bounds(positions.start - 1, positions.stop)

    def pop(self) -> V:
        """Removes and returns the last element. Raises `IndexError` if the list is empty."""
        positions = self._positions()
        if not positions:
            raise IndexError("pop from an empty list")
        self._set_bounds(positions.start, positions.stop - 1)
        return self._elements.pop(str(positions.stop - 1))

    def popleft(self) -> V:
        """Removes and returns the first element. Raises `IndexError` if the list is empty."""
        positions = self._positions()
        if not positions:
            raise IndexError("pop from an empty list")
        self._set_bounds(positions.start + 1, positions.stop)
        return self._elements.pop(str(positions.start))

    def _positions(self) -> range:
        return range(*self._bounds.get(_BOUNDS, [0, 0]))

    def _set_bounds(self, start: int, end: int) -> None:
        if start == end:
            del self._bounds[_BOUNDS]
        else:
            self._bounds[_BOUNDS] = [start, end]

    def _key(self, index: int) -> str:
        positions = self._positions()
        if not -len(positions) <= index < len(positions):
            raise IndexError(f"a list with the length {len(positions)} has no element {index}")
        return str(positions[index])
