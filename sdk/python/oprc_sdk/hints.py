"""Evaluates annotations."""

import functools
import inspect
import typing
from collections.abc import Mapping
from typing import Any

_QUALIFIERS = (typing.Annotated, typing.Required, typing.NotRequired, typing.Final)


@functools.cache
def type_hints(annotated: Any, include_extras: bool = False) -> dict[str, Any]:
    """Like `typing.get_type_hints`, but a method does not hide a type: beside `def list(self)`,
    `list[str]` remains a list.
    """
    if not isinstance(annotated, type):
        _evaluate_without_methods(annotated)
        return typing.get_type_hints(annotated, include_extras=include_extras)
    scope: dict[str, Any] = {}
    for base in reversed(annotated.__mro__):
        _evaluate_without_methods(base)
        scope |= _without_methods(vars(base))
    fields = getattr(annotated, "__dataclass_fields__", ())
    return typing.get_type_hints(
        annotated,
        localns={name: value for name, value in scope.items() if name not in fields},
        include_extras=include_extras,
    )


def qualifiers(hint: Any) -> list[Any]:
    """Returns what an annotation says besides its type, the outermost first: the metadata of
    `Annotated`, and forms such as `NotRequired`.
    """
    origin = typing.get_origin(hint)
    if origin not in _QUALIFIERS:
        return []
    inner, *metadata = typing.get_args(hint)
    return [origin, *reversed(metadata), *qualifiers(inner)]


@functools.cache
def hints_of(annotated: Any) -> dict[str, Any]:
    """The annotations of a class or function.

    None count if one names a type that does not exist at run time.
    """
    try:
        return type_hints(annotated)
    except NameError:
        return {}


def _without_methods(scope: Mapping[str, Any]) -> dict[str, Any]:
    return {
        name: value
        for name, value in scope.items()
        if not inspect.isroutine(value) and not inspect.isdatadescriptor(value)
    }


def _evaluate_without_methods(annotated: Any) -> None:
    """Python 3.14, which runs in the component, evaluates annotations in the scope of the finished
    class (PEP 649).

    Earlier versions, which may run the unit tests, see only what stands above the annotation.
    """
    annotated = getattr(annotated, "__func__", annotated)
    annotate = getattr(annotated, "__annotate__", None)
    if not inspect.isfunction(annotate) or "__classdict__" not in annotate.__code__.co_freevars:
        return
    assert annotate.__closure__
    scope = annotate.__closure__[annotate.__code__.co_freevars.index("__classdict__")]
    scope.cell_contents = _without_methods(scope.cell_contents)
    annotated.__annotations__ = annotate(1)  # 1 is `annotationlib.Format.VALUE`
