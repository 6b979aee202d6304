"""Connects classes to the exports of their component. Only a component can import this module."""

import dataclasses
from types import SimpleNamespace
from typing import Any

import wit_world
from componentize_py_types import Err
from wit_world import imports
from wit_world.imports import (  # noqa: F401 (members of `imports`)
    config_store,
    context,
    events,
    fields,
    http_handler,
    http_types,
    messages,
    objects,
    types,
)

from . import host
from .classes import class_for_call
from .errors import MethodError
from .state import load, saving

host.use(SimpleNamespace(**vars(imports), Err=Err))


def world(*classes: type) -> type:
    """Returns the class `WitWorld` that componentize-py expects, with the methods of `classes` that the world exports."""
    for cls in classes:
        if not dataclasses.is_dataclass(cls):
            raise TypeError(f"{cls.__name__} must be a dataclass: write @dataclass above it")
    exports = wit_world.WitWorld.__abstractmethods__
    missing = [name for name in sorted(exports) if not any(callable(getattr(cls, name, None)) for cls in classes)]
    if missing:
        names = " or ".join(cls.__name__ for cls in classes)
        raise TypeError(f"{names} needs a method for each export of wit/world.wit; missing: {', '.join(missing)}")
    return type("WitWorld", (), {name: _exported(classes, name) for name in exports})


def _exported(classes: tuple[type, ...], name: str) -> Any:
    def run(_: Any, *args: Any) -> Any:
        this = context.self()
        instance = class_for_call(classes, name, this.class_ if this else None)()
        # a function runs without an object
        save = load(instance, fields) if this else lambda: None
        try:
            result = saving(save, lambda: getattr(instance, name)(*args))
        except MethodError as error:
            raise Err(error.payload) from error
        save()
        return result

    return run
