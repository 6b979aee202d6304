"""Tells constant defaults from computed ones, such as a random id or the time.

A computed default is stored at its first use, because the next call would get another one. In doubt
a default counts as computed, which costs one write.
"""

import collections
import dataclasses
import types
from typing import Any

_EMPTY = (
    *(int, float, str, list, tuple, dict, set, frozenset, bytearray),
    *(collections.deque, collections.defaultdict, collections.OrderedDict, collections.Counter),
)
_EMPTY_NAMES = {"collections", *(cls.__name__ for cls in _EMPTY)}

#: How many computed defaults `default_of` has returned. A reader compares it before and after.
computed_count = 0


def default_of(field: dataclasses.Field[Any]) -> Any:
    """Returns the value of a member that a stored record lacks."""
    global computed_count
    if field.default_factory is dataclasses.MISSING:
        return field.default
    computed_count += not _is_constant(field.default_factory)
    return field.default_factory()


def computed_attributes(cls: Any) -> list[str]:
    """Returns the attributes of a dataclass whose defaults are computed."""
    return [
        field.name
        for field in dataclasses.fields(cls)
        if hasattr(cls, "__post_init__") or not _is_constant(field.default_factory)
    ]


def _is_constant(factory: Any) -> bool:
    if dataclasses.is_dataclass(factory):
        return not computed_attributes(factory)
    if isinstance(factory, types.FunctionType):
        has_inputs = factory.__closure__ or factory.__defaults__ or factory.__kwdefaults__
        return not has_inputs and _uses_only_literals(factory.__code__)
    return factory is dataclasses.MISSING or factory in _EMPTY


def _uses_only_literals(code: types.CodeType) -> bool:
    """As `lambda: ["admin"]` and `lambda: deque(maxlen=10)` do."""
    inner = [constant for constant in code.co_consts if isinstance(constant, types.CodeType)]
    return _EMPTY_NAMES.issuperset(code.co_names) and all(map(_uses_only_literals, inner))
