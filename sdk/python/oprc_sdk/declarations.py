"""Derives the WIT of classes from their annotations, and the custom section `oprc:classes` from
their decorators and docstrings.

An annotation gets a type of WIT if callers then see the names and values of the source. All others
get the type `json`. docs/reference/values.md has the table.
"""

import collections.abc as abc
import dataclasses
import enum
import inspect
import re
import types
import typing
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any

from .classes import marks_of, parameters_of, public_methods
from .errors import ValueMismatch
from .hints import type_hints
from .names import letters, wit_name
from .values import alternatives, codec_of
from .wit_values import TEXT_TYPES

_SCALARS = {
    bool: "bool",
    int: "s64",
    float: "f64",
    str: "string",
    bytes: "list<u8>",
    bytearray: "list<u8>",
}
_SCALARS |= dict.fromkeys(TEXT_TYPES, "string")
_LISTS = (
    list,
    set,
    frozenset,
    tuple,
    abc.Sequence,
    abc.MutableSequence,
    abc.Iterable,
    abc.Collection,
    abc.Iterator,
    abc.Generator,
)
# The modules that componentize-py generates import these names, so a type must not have one of
# them.
_RESERVED = [
    "any",
    "callable",
    "dict",
    "enum",
    "err",
    "false",
    "flag",
    "generic",
    "list",
    "mapping",
    "none",
    "ok",
    "optional",
    "protocol",
    "result",
    "self",
    "some",
    "traceback-type",
    "true",
    "tuple",
    "type-var",
    "union",
]


class DeclarationError(Exception):
    """A class cannot be declared in WIT."""


class _Type(typing.NamedTuple):
    #: as it is written in the interface
    wit: str
    #: with named types written out, as in the signatures that the host gives
    expanded: str


def _generic(kind: str, *parts: _Type) -> _Type:
    return _Type(*(f"{kind}<{', '.join(texts)}>" for texts in zip(*parts, strict=True)))


def _primitive(name: str) -> _Type:
    return _Type(name, name)


class Interface:
    """The WIT interface of a class. Creating it raises `DeclarationError`."""

    def __init__(self, name: str, cls: type) -> None:
        self.name = wit_name(name)
        #: the signature of each method by its name in Python, in the form that `Signature` parses
        self.signatures: dict[str, str] = {}
        methods = public_methods(cls)
        if not methods:
            raise DeclarationError(f"{name} has no public method")
        _check_distinct(f"the methods of {name}", methods)
        self._lines: list[str] = []
        self._types: dict[tuple[str, str], _Type] = {}
        # Types and functions of an interface have one namespace.
        self._taken = {letters(taken) for taken in [*map(wit_name, methods), *_RESERVED]}
        self._json = self._named("json", "record", {"json-text": _primitive("string")})
        for method in methods:
            try:
                self._add(cls, method)
            except (ValueMismatch, NameError) as error:
                hint = (
                    "hint: use built-in types and dataclasses; "
                    f"if the method is not for callers, name it _{method}"
                )
                raise DeclarationError(f"{name}.{method}: {error}\n{hint}") from None

    def text(self) -> str:
        return (
            f"interface %{self.name} {{\n"
            + "".join(f"    {line}\n" for line in self._lines)
            + "}\n"
        )

    def _add(self, cls: type, method: str) -> None:
        returned = type_hints(getattr(cls, method)).get("return", Any)
        parameters = parameters_of(cls, method)
        _check_distinct(
            f"the parameters of {cls.__name__}.{method}",
            [parameter.name for parameter in parameters],
        )
        params = {wit_name(parameter.name): self._parameter(parameter) for parameter in parameters}
        has_result = returned not in (types.NoneType, typing.NoReturn, typing.Never)
        # Each method can raise a `MethodError`, with any payload.
        result = _generic(
            "result",
            self._checked("the result", returned) if has_result else _primitive("_"),
            self._json,
        )
        wit, expanded = _members(params)
        self._lines.append(f"%{wit_name(method)}: func({wit}) -> {result.wit};")
        self.signatures[method] = f"{wit_name(method)}: func({expanded}) -> {result.expanded}"

    def _parameter(self, parameter: inspect.Parameter) -> _Type:
        """A parameter with a default is an option, whose `none` stands for the default."""
        declared = self._checked(
            f"the parameter {parameter.name}", parameter.annotation, is_argument=True
        )
        if parameter.default is parameter.empty and parameter.kind not in (
            parameter.VAR_POSITIONAL,
            parameter.VAR_KEYWORD,
        ):
            return declared
        if not declared.wit.startswith("option<"):
            return _generic("option", declared)
        # With another default, None needs a form of its own.
        return declared if parameter.default is None else _generic("option", self._json)

    def _checked(self, what: str, hint: Any, is_argument: bool = False) -> _Type:
        try:
            codec_of(hint)
        except ValueMismatch as error:
            raise error.within(what) from None
        return self._type(hint, is_argument, ())

    def _type(self, hint: Any, is_argument: bool, outer: tuple[type, ...]) -> _Type:
        """`outer` has the classes that contain this one. WIT has no recursive types."""
        branches = alternatives(hint)
        others = [branch for branch in branches if branch is not types.NoneType]
        if len(others) != 1:
            return _generic("option", self._json) if len(others) < len(branches) else self._json
        if len(branches) > 1:
            return _generic("option", self._type(others[0], is_argument, outer))
        cls = typing.get_origin(others[0]) or others[0]
        arguments = typing.get_args(others[0])

        def inner(part: Any) -> _Type:
            return self._type(part, is_argument, (*outer, cls))

        if cls in _SCALARS:
            return _primitive(_SCALARS[cls])
        if cls is typing.Literal:
            return self._choice("choice", {str(value): value for value in arguments})
        if cls is tuple and arguments and arguments[-1] is not ...:
            return _generic("tuple", *map(inner, arguments))
        if cls in _LISTS:
            return _generic("list", inner(arguments[0] if arguments else Any))
        if isinstance(cls, type) and issubclass(cls, enum.Enum) and not issubclass(cls, enum.Flag):
            return self._choice(cls.__name__, {member.name: member.value for member in cls})
        return self._json if cls in outer else self._record(cls, is_argument, inner)

    def _choice(self, name: str, values: dict[str, Any]) -> _Type:
        if all(type(value) is int for value in values.values()):
            return _primitive("s64")
        if not all(type(value) is str for value in values.values()):
            return self._json
        # `wit_values` finds the member of an enum by the letters of its name.
        are_cases = all(
            re.fullmatch("[a-z][a-z0-9]*(-[a-z0-9]+)*", value) and letters(key) == letters(value)
            for key, value in values.items()
        )
        if are_cases and len(set(map(letters, values))) == len(values):
            return self._named(name, "enum", dict.fromkeys(values.values()))
        return _primitive("string")

    def _record(self, cls: Any, is_argument: bool, inner: Callable[[Any], _Type]) -> _Type:
        """A caller can omit a member of a record only if that stands for None."""
        if dataclasses.is_dataclass(cls):
            fields = dataclasses.fields(cls)
            names = [field.name for field in fields]
            has_optional = is_argument and not all(
                field.init
                and field.default in (None, dataclasses.MISSING)
                and field.default_factory is dataclasses.MISSING
                for field in fields
            )
        elif typing.is_typeddict(cls):
            names = list(type_hints(cls))
            has_optional = bool(cls.__optional_keys__)
        else:
            return self._json
        if (
            has_optional
            or not names
            or not all(re.fullmatch("[a-z][a-z0-9]*", name) for name in names)
        ):
            return self._json
        hints = type_hints(cls)
        return self._named(cls.__name__, "record", {name: inner(hints[name]) for name in names})

    def _named(self, source_name: str, kind: str, members: Mapping[str, _Type | None]) -> _Type:
        wit, expanded = _members(members)
        if (source_name, wit) not in self._types:
            name = wit_name(source_name)
            number = 1
            while letters(name) in self._taken:
                number += 1
                name = f"{wit_name(source_name)}{number}"
            self._taken.add(letters(name))
            self._lines.append(f"{kind} %{name} {{ {wit} }}")
            self._types[source_name, wit] = _Type(f"%{name}", f"{kind} {{ {expanded} }}")
        return self._types[source_name, wit]


def _members(members: Mapping[str, _Type | None]) -> _Type:
    """Any name may have a `%`, which keywords need."""
    return _Type(
        ", ".join(f"%{name}: {part.wit}" if part else f"%{name}" for name, part in members.items()),
        ", ".join(f"{name}: {part.expanded}" if part else name for name, part in members.items()),
    )


def _check_distinct(what: str, names: Iterable[str]) -> None:
    seen: dict[str, str] = {}
    for name in names:
        first = seen.setdefault(letters(wit_name(name)), name)
        if first != name:
            raise DeclarationError(
                f"among {what}, callers cannot tell {first} from {name}: "
                "they ignore case and underscores; rename one"
            )


def interfaces_of(classes: Mapping[str, type]) -> dict[str, Interface]:
    """Returns the interface of each class. Raises `DeclarationError`."""
    _check_distinct("the classes", classes)
    return {name: Interface(name, cls) for name, cls in classes.items()}


def section_entry(cls: type, exports: Collection[str]) -> dict[str, Any]:
    """Returns the documentation and the marks of a class.

    `exports` has the names of functions in WIT.
    """
    spelled = {letters(export): export for export in exports}
    methods = {}
    for name, method in public_methods(cls).items():
        if export := spelled.get(letters(wit_name(name))):
            methods[export] = _doc(inspect.getdoc(method)) | dict.fromkeys(
                sorted(marks_of(method)), True
            )
        elif marks_of(method):
            raise DeclarationError(
                f"{cls.__name__}.{name} is marked as {min(marks_of(method))}, "
                "but wit/world.wit does not export it"
            )
    # A dataclass without a docstring has its signature as one.
    is_generated = (cls.__doc__ or "").startswith(f"{cls.__name__}(")
    return _doc(None if is_generated else cls.__doc__) | {"methods": methods}


def _doc(text: str | None) -> dict[str, Any]:
    return {"doc": inspect.cleandoc(text)} if text else {}
