"""Finds the variables of a workflow that the function of a step changes.

A replay skips the function, and so would go on with their old values. The check is shallow, so that
it costs little: it sees assignments, and changes of the direct members of a value.
"""

import collections
import dataclasses
import functools
import operator
import types
from collections.abc import Iterator
from contextlib import suppress


class Captures:
    """What a function captures or is bound to, except for `owner`, whose state it may change."""

    def __init__(self, function: object, owner: object) -> None:
        self._before = [
            (name, value, _members(value))
            for name, value in _reachable("an argument", function, {id(owner)})
        ]

    def changed(self) -> str | None:
        """Describes the first one that has changed since."""
        for name, value, before in self._before:
            after = _members(value)
            if len(after) != len(before) or not all(map(operator.is_, after, before)):
                return name
        return None


def _reachable(name: str, value: object, seen: set[int]) -> Iterator[tuple[str, object]]:
    if id(value) in seen:
        return
    seen.add(id(value))

    match value:
        case functools.partial():
            for part in (value.func, *value.args, *value.keywords.values()):
                yield from _reachable(name, part, seen)
        case types.MethodType() | types.BuiltinMethodType():
            yield from _reachable(f"the object of {value.__name__}", value.__self__, seen)
        case types.FunctionType():
            cells = value.__closure__ or ()
            for variable, cell in zip(value.__code__.co_freevars, cells, strict=True):
                yield f"the variable {variable}", cell
                for content in _members(cell):
                    yield from _reachable(f"the variable {variable}", content, seen)
        case _:
            yield name, value


def _members(value: object) -> list[object]:
    match value:
        case types.CellType():
            with suppress(ValueError):  # the variable has no value yet
                return [value.cell_contents]
        case dict():
            return [*value, *value.values()]
        case list() | set() | collections.deque():
            return list(value)
        case _ if dataclasses.is_dataclass(value):
            return [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    return []
