"""The methods of a class that callers can reach."""

import ast
import functools
import inspect
import sys
import textwrap
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from .errors import MethodError
from .hints import hints_of
from .outcomes import is_reply, passed_type, subclasses_of

F = TypeVar("F", bound=Callable[..., Any])

#: The names of the methods that this component exports for each of its classes.
exported: dict[type, list[str]] = {}


def readonly(method: F) -> F:
    """Marks a method that only reads.

    It does not wait for other calls of its object, and fails if it changes anything.
    """
    return marked(method, "readonly")


def atomic(method: F) -> F:
    """Marks a method whose changes commit together with those of the methods that it calls, or not
    at all.
    """
    return marked(method, "atomic")


def raises(*errors: type[MethodError] | type[str]) -> Callable[[F], F]:
    """Declares the errors of a method in its schema: `@raises(OutOfStock, Declined)`.

    A subclass of `MethodError` includes its own subclasses, and `str` stands for a plain
    `MethodError` with a text. Raising another one is then a bug. Without this decorator, an error
    can be any JSON.
    """
    if not errors or not all(
        error is str or MethodError in getattr(error, "__mro__", ())[1:] for error in errors
    ):
        raise TypeError("@raises(...) takes subclasses of MethodError, or str for a plain text")

    def declare(method: F) -> F:
        function: Any = getattr(method, "__func__", method)
        function._oprc_errors = (*errors, *getattr(function, "_oprc_errors", ()))
        return method

    return declare


def errors_of(method: Any) -> list[type]:
    """Returns the classes that `raises` declares for a method, with their subclasses."""
    errors: list[type] = []
    for error in getattr(method, "_oprc_errors", ()):
        errors += [error] if error is str else [error, *subclasses_of(error)]
    return list(dict.fromkeys(errors))


def marked(method: F, mark: str) -> F:
    """Notes the name of a decorator in its method."""
    function: Any = getattr(method, "__func__", method)
    if not callable(function) or isinstance(function, type) or function.__name__.startswith("__"):
        raise TypeError(f"@{mark} is for methods whose names do not begin with __")
    for other in marks_of(function) - {mark}:
        raise TypeError(f"{function.__qualname__} cannot have both @{other} and @{mark}")
    function._oprc_marks = {mark}
    return method


def marks_of(method: Any) -> set[str]:
    """Returns `readonly`, `atomic`, `task` or `workflow`, if the method has such a decorator."""
    return getattr(method, "_oprc_marks", set())


def with_module_tasks(cls: type) -> type:
    """Adds the tasks that the module of a class defines or imports as static methods, because only
    a class has exports.
    """
    for base in cls.__mro__:
        for function in vars(sys.modules[base.__module__]).values():
            if inspect.isfunction(function) and "task" in marks_of(function):
                name = function.__name__
                is_field = name in getattr(cls, "__dataclass_fields__", ())
                if is_field or getattr(cls, name, function) is not function:
                    raise TypeError(
                        f"the task {name} has the same name as {cls.__name__}.{name}; rename one"
                    )
                setattr(cls, name, staticmethod(function))
    return cls


def members_of_class(cls: type) -> dict[str, Any]:
    """Returns `vars(cls)` with the inherited members."""
    return {name: value for base in reversed(cls.__mro__) for name, value in vars(base).items()}


def methods_of(cls: type) -> dict[str, Any]:
    """Returns the methods and static methods, without the hooks that only the SDK calls."""
    return {
        name: getattr(cls, name)
        for name, value in members_of_class(cls).items()
        if not name.startswith("__")
        and name not in ("authorize", "upgrade_state")
        and callable(value)
        and inspect.isfunction(inspect.unwrap(value))
    }


def exported_methods(cls: type) -> dict[str, Any]:
    """Returns the methods that the host can call.

    One with a leading `_` is among them if it has a mark, or is the target of a timer, message,
    reply or step in the source of its class. Any other is a helper, and needs no annotations.
    """
    return {
        name: method
        for name, method in methods_of(cls).items()
        if not name.startswith("_") or marks_of(method) or name in _targets_of(cls)
    }


@functools.cache
def _targets_of(cls: type) -> set[str]:
    targets: set[str] = set()
    for base in cls.__mro__:
        try:
            tree = ast.parse(textwrap.dedent(inspect.getsource(base)))
        except (OSError, TypeError, SyntaxError):  # a built-in or generated class
            continue
        targets.update(_targets_in(tree))
    return targets


def _targets_in(tree: ast.AST) -> Iterator[str]:
    for node in ast.walk(tree):
        match node:
            case ast.Attribute(ast.Call(ast.Name(sender) | ast.Attribute(attr=sender)), name):
                if sender in ("timer", "message", "remote"):
                    yield name
            case ast.keyword("reply", ast.Attribute(attr=name)):
                yield name
            case ast.Call(ast.Attribute(attr="call"), [_, ast.Attribute(attr=name), *_]):
                yield name


def takes_reply(cls: type, name: str) -> bool:
    """Whether the only parameter of a method is an `Outcome`."""
    parameters = parameters_of(cls, name)
    return len(parameters) == 1 and is_reply(parameters[0].annotation)


@functools.cache
def parameters_of(cls: type, name: str) -> list[inspect.Parameter]:
    """Returns the parameters of a method without `self` and `flow`, with evaluated annotations.

    That of `*args: int` is `list[int]`.
    """
    method = getattr(cls, name)
    hints = hints_of(method)
    parameters = list(inspect.signature(method).parameters.values())
    if not isinstance(inspect.getattr_static(cls, name), staticmethod | classmethod):
        del parameters[: 2 if "workflow" in marks_of(method) else 1]

    def annotated(parameter: inspect.Parameter) -> inspect.Parameter:
        hint: Any = passed_type(hints.get(parameter.name, Any))
        collected: dict[Any, Any] = {
            parameter.VAR_POSITIONAL: list[hint],
            parameter.VAR_KEYWORD: dict[str, hint],
        }
        return parameter.replace(annotation=collected.get(parameter.kind, hint))

    return [annotated(parameter) for parameter in parameters]
