"""Connects classes to the exports of their component. Only a component can import this module."""

import inspect
import traceback
from types import SimpleNamespace
from typing import Any

import wit_world
from componentize_py_types import Err
from wit_world import imports
from wit_world.exports.stored_state import Shape
from wit_world.imports import (  # noqa: F401 (members of `imports`)
    config_store,
    context,
    events,
    fields,
    http_handler,
    http_types,
    messages,
    monotonic_clock,
    objects,
    poll,
    types,
)

from . import host, runtime
from .classes import class_for_call
from .errors import MethodError, ValueMismatch
from .state import ObjectState, StateModel, running_on
from .wit_values import Signature, WitType, from_tree, hints_of, to_tree

host.use(SimpleNamespace(**vars(imports), Err=Err))


def exports(*classes: type) -> tuple[type, type]:
    """Returns the classes that componentize-py expects: `WitWorld` with the methods of `classes`, and `StoredState`."""
    models = {cls: StateModel(cls) for cls in classes}
    names = wit_world.WitWorld.__abstractmethods__
    missing = [name for name in sorted(names) if not any(callable(getattr(cls, name, None)) for cls in classes)]
    if missing:
        owners = " or ".join(cls.__name__ for cls in classes)
        raise TypeError(f"{owners} needs a method for each export of wit/world.wit; missing: {', '.join(missing)}")

    def model_of(deployed: str) -> StateModel:
        named = [model for cls, model in models.items() if len(models) == 1 or cls.__name__ == deployed]
        if not named:
            context.abort(f"the component has no class {deployed}, only {', '.join(cls.__name__ for cls in classes)}")
        return named[0]

    class StoredState:
        def describe(self, class_name: str) -> Shape:
            return Shape(model_of(class_name).version, model_of(class_name).schema())

        def upgrade(self, from_version: int) -> None:
            runtime.begin_call()
            try:
                model_of(context.self().class_).upgrade(from_version, fields)
            except Exception as error:
                traceback.print_exc()
                context.abort(f"the upgrade from the state version {from_version}: {type(error).__name__}: {error}")

    return type("WitWorld", (), {name: _Export(models, name).function() for name in names}), StoredState


class _Export:
    """An export of the world. What it can know beforehand is computed during the build, and is part of the component."""

    def __init__(self, models: dict[type, StateModel], name: str) -> None:
        self._models, self._name = models, name
        generated = getattr(wit_world.WitWorld, name)
        self._result_hint = hints_of(generated).get("return", Any)
        self._error_hint = _error_hint(generated)
        self._hints = {cls: _parameter_hints(getattr(cls, name)) for cls in models if callable(getattr(cls, name, None))}

    def function(self) -> Any:
        def run(_: Any, *args: Any) -> Any:
            runtime.begin_call()
            try:
                return self._run(args)
            except ValueMismatch as error:
                traceback.print_exc()
                context.abort(str(error))
            except Err:
                raise
            except BaseException as error:
                runtime.fail(error)

        return run

    def _run(self, args: tuple[Any, ...]) -> Any:
        this, signature = context.self(), Signature(context.signature())
        cls = class_for_call(list(self._models), self._name, this.class_ if this else None)
        # a function runs without an object
        state = ObjectState(self._models[cls], fields) if this else None
        method = getattr(state.instance if state else cls(), self._name)
        hints = [*self._hints[cls], *[Any] * len(args)]
        values = [
            value if hint is Any else _converted(f"the argument {name} of {self._name}", wit, value, hint)
            for (name, wit), value, hint in zip(signature.params, args, hints)
        ]
        try:
            result = running_on(state, lambda: _finished(method(*values)))
        except MethodError as error:
            if not signature.can_fail:
                raise ValueMismatch(f"{self._name} raised the error {error.payload!r}, but it has no `result` type in WIT") from error
            raise Err(_converted(f"the error of {self._name}", signature.err, error.payload, self._error_hint)) from None
        result = _converted(f"the result of {self._name}", signature.ok, result, self._result_hint)
        if state:
            state.save()
        return result


def _converted(what: str, wit: WitType | None, value: Any, hint: Any) -> Any:
    """Checks a value, and returns it with the classes of `hint`."""
    try:
        return wit and from_tree(wit, to_tree(wit, value), hint)
    except ValueMismatch as error:
        raise error.within(what) from None


def _parameter_hints(method: Any) -> list[Any]:
    names = [name for name in inspect.signature(method).parameters if name != "self"]
    return [hints_of(method).get(name, Any) for name in names]


def _error_hint(generated: Any) -> Any:
    """componentize-py names the type of an error only in the docstring, with a wrong module before it."""
    _, found, rest = (generated.__doc__ or "").rpartition("Raises: `componentize_py_types.Err(")
    try:
        return eval(rest.partition(")`")[0].replace("wit_world.imports.", ""), vars(wit_world)) if found else Any
    except (NameError, SyntaxError):
        return Any


def _finished(result: Any) -> Any:
    """Runs the coroutine of an `async` method to its end."""
    if inspect.isgenerator(result):
        return list(result)
    return runtime.run(result) if inspect.iscoroutine(result) else result
