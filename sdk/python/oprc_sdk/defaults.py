"""Tells constant defaults from computed ones, such as a random id or the time.

A computed default is stored at its first use, because the next call would get another one. In doubt
a default counts as computed, which costs one write.
"""

import collections
import dataclasses
import types
from typing import Any

from . import json_text
from .codec import Codec, Schema
from .errors import ValueMismatch

# The longest JSON that a schema, whose size is limited, has as a `default`.
_DEFAULT_BYTES_MAX = 1000

_EMPTY = (
    *(int, float, str, list, tuple, dict, set, frozenset, bytearray),
    *(collections.deque, collections.defaultdict, collections.OrderedDict, collections.Counter),
)
_EMPTY_NAMES = {"collections", *(cls.__name__ for cls in _EMPTY)}

#: How many computed defaults `default_of` has returned. A reader compares it before and after.
computed_count = 0
#: The same for all defaults.
total_count = 0


def default_of(field: dataclasses.Field[Any]) -> Any:
    """Returns the value of a member that a stored record lacks."""
    global computed_count, total_count
    total_count += 1
    if field.default_factory is dataclasses.MISSING:
        return field.default
    computed_count += not _is_constant(field.default_factory)
    return field.default_factory()


def computed_attributes(cls: Any) -> list[str]:
    """Returns the attributes of a dataclass whose defaults are computed."""
    return [
        field.name
        for field in dataclasses.fields(cls)
        if hasattr(cls, "__post_init__")
        or _has_own_init(cls)
        or not _is_constant(field.default_factory)
    ]


def declared_default(field: dataclasses.Field[Any], codec: Codec) -> Schema:
    """Returns the keyword `default`, with which queries see a missing field or member as a method
    does. The result is empty if the field has no constant default, or a schema cannot have it.
    """
    if not _has_default(field) or not _is_constant(field.default_factory):
        return {}
    try:
        tree = codec.encode(default_of(field))
    except ValueMismatch:
        return {}

    # A deployment takes the members of a `default` for the defaults of a record's members. It
    # would accept a new required member, although the stored records could not be read.
    if codec.has_required_members(tree):
        return {}
    # The host rejects a schema with a lone surrogate, which is written as an escape.
    text = json_text.write(tree)
    has_surrogate = rb"\ud" in text.replace(rb"\\", b"")
    return {} if len(text) > _DEFAULT_BYTES_MAX or has_surrogate else {"default": tree}


def member_default(field: dataclasses.Field[Any], codec: Codec) -> Schema:
    """Like `declared_default`, for a member of a record. A default that the schema cannot have gets
    the keyword `computedDefault`, so that the host has it stored before a query needs it.
    """
    if not _has_default(field):
        return {}
    return declared_default(field, codec) or {"computedDefault": True}


def _has_default(field: dataclasses.Field[Any]) -> bool:
    return any(it is not dataclasses.MISSING for it in (field.default, field.default_factory))


def _has_own_init(cls: Any) -> bool:
    """The `__init__` that `dataclass` generates is from a file such as `<string>`."""
    code = getattr(cls.__init__, "__code__", None)
    return code is not None and not code.co_filename.startswith("<")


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
