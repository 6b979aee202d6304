"""Derives the custom section `oprc:classes` of classes from their annotations, decorators and
docstrings, and the WIT that carries their values; see `carriers`.
"""

import inspect
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from .access import has_authorize, public_marks
from .carriers import NO_RESULT, S64_MAX, S64_MIN, is_required, scalar_carrier
from .classes import errors_of, exported_methods, marks_of, parameters_of, takes_reply
from .codec import Schema
from .descriptions import description_of, docstring_of
from .errors import ValueMismatch
from .handlers import handlers
from .hints import type_hints
from .names import letters, wit_name
from .outcomes import Outcome, is_reply, passed_type, payload_codec
from .schemas import SchemaWriter, TypeNames, any_of, described, tagged, with_default
from .values import ANY, codec_of

_S64_RANGE = {"minimum": S64_MIN, "maximum": S64_MAX}
_JSON_MEMBERS = "{ json-text: string }"
# The value of a reply has the schema of the called method, which may declare further members. So
# the host accepts any, and the SDK reads it as it reads a result.
_ANY_REPLY = passed_type(Outcome)


class DeclarationError(Exception):
    """A class cannot be declared."""


class Interface:
    """The WIT interface of a class, and its schemas. Creating it raises `DeclarationError`."""

    def __init__(self, name: str, cls: type) -> None:
        self.name = wit_name(name)
        self._cls = cls
        methods = exported_methods(cls)
        if not methods and cls not in handlers:
            raise DeclarationError(f"{name} has no method that can be called")
        _check_distinct(f"the methods of {name}", methods)

        self._names = TypeNames()
        #: the schema of each method by its name in Python; on the host, no name begins with `_`
        self.schemas: dict[str, Schema] = {
            method: {"name": method.lstrip("_"), "params": [], "$defs": {}} for method in methods
        }
        for step in (self._check_annotations, self._add_outcomes, self._add_parameters):
            for method in methods:
                try:
                    step(method)
                except (ValueMismatch, NameError) as error:
                    hint = "hint: use built-in types and dataclasses, or Any for any JSON"
                    if not method.startswith("_"):
                        hint += f"; if the method is not for callers, name it _{method}"
                    raise DeclarationError(f"{name}.{method}: {error}\n{hint}") from None

    def text(self) -> str:
        """Returns the WIT."""
        # Types and functions of an interface have one namespace.
        json = "json"
        while letters(json) in map(letters, self.schemas):
            json += "-text"
        functions = "".join(f"    {self._function(method, json)};\n" for method in self.schemas)
        return f"interface %{self.name} {{\n    record {json} {_JSON_MEMBERS}\n{functions}}}\n"

    def entry(self) -> dict[str, Any]:
        """Returns the entry of the class in the section `oprc:classes`."""
        methods = {
            wit_name(name): _method_entry(self._cls, name, description_of(method).text)
            | {"schema": self.schemas[name]}
            for name, method in exported_methods(self._cls).items()
        }
        interface = f"local:guest/{self.name}"
        return _class_entry(self._cls) | {"interface": interface, "methods": methods}

    def _function(self, method: str, json: str) -> str:
        """`json` is the type that carries JSON. Any name may have a `%`, which keywords need."""
        params = []
        for parameter in parameters_of(self._cls, method):
            carrier = scalar_carrier(parameter.annotation) or json
            declared = carrier if is_required(parameter) else f"option<{carrier}>"
            params.append(f"%{wit_name(parameter.name)}: {declared}")

        returned = type_hints(getattr(self._cls, method))["return"]
        result = "_" if returned in NO_RESULT else scalar_carrier(returned) or json
        return f"%{wit_name(method)}: func({', '.join(params)}) -> result<{result}, {json}>"

    def _check_annotations(self, method: str) -> None:
        hints = type_hints(getattr(self._cls, method))
        names = [parameter.name for parameter in parameters_of(self._cls, method)]
        _check_distinct(f"the parameters of {self._cls.__name__}.{method}", names)
        for name in names:
            if name not in hints:
                raise ValueMismatch(f"the parameter {name} needs an annotation")
        if "return" not in hints:
            raise ValueMismatch("the result needs an annotation, such as `-> None`")

    def _add_outcomes(self, method: str) -> None:
        function = getattr(self._cls, method)
        schema = self.schemas[method]
        writer = SchemaWriter(self._names, schema["$defs"], is_argument=False)

        returned = type_hints(function)["return"]
        if returned not in NO_RESULT:
            with _naming("the result"):
                result = _carried_schema(writer, returned)
            schema["result"] = described(result, description_of(function).parts.get("return"))

        errors = [_error_schema(writer, error) for error in errors_of(function)]
        schema["error"] = any_of(errors) if errors else {}

    def _add_parameters(self, method: str) -> None:
        texts = description_of(getattr(self._cls, method)).parts
        writer = SchemaWriter(self._names, self.schemas[method]["$defs"], is_argument=True)
        for parameter in parameters_of(self._cls, method):
            name = parameter.name
            hint = parameter.annotation
            with _naming(f"the parameter {name}"):
                schema = _carried_schema(writer, _ANY_REPLY if is_reply(hint) else hint)
                schema = with_default(schema, codec_of(hint), parameter.default)
            self.schemas[method]["params"].append(
                {
                    "name": name,
                    "required": is_required(parameter),
                    "schema": described(schema, texts.get(name)),
                }
            )


def _carried_schema(writer: SchemaWriter, hint: Any) -> Schema:
    schema = writer.schema(codec_of(hint))
    return schema | _S64_RANGE if scalar_carrier(hint) == "s64" else schema


def _error_schema(writer: SchemaWriter, error: type) -> Schema:
    if error is str:
        return {"type": "string"}
    with _naming(f"the payload of {error.__name__}"):
        payload = writer.schema(payload_codec(error) or ANY)
    return described(tagged(error.__name__, payload), docstring_of(error))


@contextmanager
def _naming(what: str) -> Iterator[None]:
    try:
        yield
    except ValueMismatch as error:
        raise error.within(what) from None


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


def _class_entry(cls: type) -> dict[str, Any]:
    """By default, the handler and the rule that a component exports serve all of its classes."""
    entry = _doc(docstring_of(cls))
    if handlers and cls not in handlers:
        entry["http"] = False
    if not has_authorize(cls):
        entry["authorize"] = False
    return entry


def _method_entry(cls: type, name: str, doc: str) -> dict[str, Any]:
    return _doc(doc) | _marks(cls, name)


def _marks(cls: type, name: str) -> dict[str, Any]:
    marks = dict.fromkeys(sorted(marks_of(getattr(cls, name))), True) | {
        **public_marks(inspect.getattr_static(cls, name)),
        "reply": takes_reply(cls, name),
        "private": name.startswith("_"),
    }
    return {mark: value for mark, value in marks.items() if value}


def _doc(text: str) -> dict[str, Any]:
    return {"doc": text} if text else {}
