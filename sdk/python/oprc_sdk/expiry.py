"""Tells the host which assignments replace a value, and with it the value's expiry.

The host takes each write of a field that the method has read for a change of its value, which keeps
the expiry. Only the SDK knows whether the method has assigned a new value instead.
"""

from numbers import Number

from .host import imports

# The fields for which the running method or step has called `expire`.
_timed_fields: set[str] = set()


def note_expiry(field: str) -> None:
    """The expiry applies to the value that the field gets, also by a later assignment."""
    _timed_fields.add(field)


def forget_expiries() -> None:
    """Begins a method or step."""
    _timed_fields.clear()


def remove_old_expiry(field: str) -> None:
    """Removes the expiry of a field's earlier value."""
    if field not in _timed_fields:
        imports().fields.expire(field, None)


def is_change_of(old: object, value: object) -> bool:
    """Returns whether assigning `value` after a read of the `old` one changes that value instead of
    replacing it. A number cannot change in any other way, and a counter must keep its expiry.
    """
    if value is None or isinstance(value, (bool, str, bytes)):
        return False
    return value is old or (is_number(old) and is_number(value))


def is_number(value: object) -> bool:
    """Returns whether a value can be a counter."""
    return isinstance(value, (int, float, Number)) and not isinstance(value, bool)
