"""The attributes of a class as fields of its objects."""

import dataclasses
import typing
from collections.abc import Callable
from typing import Any

from .field_list import FieldList
from .field_map import FieldMap
from .values import from_json, to_json

# Stores the changed attributes of the running method.
_save_running: Callable[[], None] | None = None


def saving(save: Callable[[], None], method: Callable[[], Any]) -> Any:
    """Runs `method`, during which `save_before_effect` calls `save`."""
    global _save_running
    _save_running = save
    try:
        return method()
    finally:
        _save_running = None


def save_before_effect() -> None:
    """A write that exceeds a limit must fail before a call or request, because their effects stand if the method fails."""
    if _save_running:
        _save_running()


def load(instance: Any, fields: Any) -> Callable[[], None]:
    """Sets the attributes of `instance` to the stored values, and returns a function that stores what has changed.

    An attribute without a stored value keeps its default.
    """
    hints = typing.get_type_hints(type(instance))
    names = []
    for field in dataclasses.fields(instance):
        value = getattr(instance, field.name)
        if isinstance(value, FieldList | FieldMap):
            declared = typing.get_args(hints[field.name])
            value.attach(field.name, declared[0] if declared else Any, fields)
        else:
            names.append(field.name)
    for name, stored in zip(names, fields.get_many(names) if names else [], strict=True):
        if stored is not None:
            setattr(instance, name, from_json(stored, hints[name]))
    before = {name: _text(instance, name) for name in names}

    def save() -> None:
        _reject_undeclared(instance)
        for name in names:
            text = _text(instance, name)
            if text != before[name]:
                fields.set(name, text)
                before[name] = text

    return save


def _text(instance: Any, name: str) -> bytes:
    try:
        return to_json(getattr(instance, name))
    except (TypeError, ValueError) as error:
        raise TypeError(f"{type(instance).__name__}.{name} cannot be stored: {error}") from error


def _reject_undeclared(instance: Any) -> None:
    """Fails if a method has set an attribute that would not be stored, such as a misspelled one."""
    declared = {field.name for field in dataclasses.fields(instance)}
    for name in getattr(instance, "__dict__", {}):
        if name not in declared and not name.startswith("_") and not hasattr(type(instance), name):
            raise AttributeError(f"{type(instance).__name__} declares no attribute {name}")
