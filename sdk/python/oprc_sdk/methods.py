"""Runs a method for a call: converts its arguments, loads and stores the state, and converts the
outcome.

Each call begins with a snapshot of the memory that the build has left, so a cache that a call fills
is of no use to the next. All that can be known beforehand is therefore computed when a `Method` is
created.
"""

import functools
from collections.abc import Callable
from contextlib import suppress
from types import CoroutineType, GeneratorType
from typing import Any

from . import json_text, runtime
from .access import Access
from .classes import errors_of, exported, marks_of, parameters_of
from .codec import passing, tolerantly
from .context import User
from .errors import CallError, MethodError, ValueMismatch, members_of
from .hints import hints_of
from .host import Fields
from .names import letters, wit_name
from .outcomes import is_reply, tagged_payload
from .state import ObjectState, StateModel, running_on
from .values import alternatives, codec_of
from .wit_values import JsonTree, Signature, WitType, from_tree, is_generated, to_tree
from .workflows import run_turn

# The kinds of WIT whose values componentize-py gives and takes as they are.
_NATIVE = {"bool": bool, "string": str, "f64": float} | {
    f"{sign}{bits}": int for sign in "us" for bits in (8, 16, 32, 64)
}


class Method:
    """A method with its signature in WIT.

    `result_hint` and `error_hint` have the classes that componentize-py has generated.
    """

    def __init__(
        self, model: StateModel, name: str, signature: Signature, result_hint: Any, error_hint: Any
    ) -> None:
        self._model = model
        self._name = name
        self._signature = signature
        parameters = parameters_of(model.cls, name)
        if len(parameters) < len(signature.params):
            raise ValueMismatch(
                f"{name} has {len(parameters)} parameters, but {len(signature.params)} in WIT"
            )
        self._parameters = parameters[: len(signature.params)]
        self._arguments = [
            _argument(f"the argument {parameter.name} of {name}", wit, parameter.annotation)
            for parameter, (_, wit) in zip(self._parameters, signature.params, strict=True)
        ]
        self._is_positional = all(
            one.kind <= one.POSITIONAL_OR_KEYWORD and one.default is one.empty
            for one in self._parameters
        )
        self._is_workflow = "workflow" in marks_of(getattr(model.cls, name))
        returned = hints_of(getattr(model.cls, name)).get("return", Any)
        self._result = _outcome(f"the result of {name}", signature.ok, returned, result_hint)
        self._error = _outcome(f"the error of {name}", signature.err, JsonTree, error_hint)
        self._declared_errors = errors_of(getattr(model.cls, name))

    def run(self, fields: Fields | None, args: tuple[Any, ...]) -> Any:
        """`fields` is None in a function, which runs without an object.

        Raises `InvalidArgument`, `ReturnedError` or `PropagatedError`.
        """
        state = ObjectState(self._model, fields) if fields else None
        method = getattr(state.instance if state else self._model.without_object(), self._name)
        try:
            if state and self._is_workflow:
                result = running_on(
                    state,
                    lambda: run_turn(
                        state,
                        self._name,
                        lambda flow: self._call(functools.partial(method, flow), args),
                    ),
                )
            else:
                result = running_on(state, lambda: _finished(self._call(method, args)))
        except Exception as raised:
            outcomes = [self._outcome_of(error) for error in members_of(raised)]
            # A bug in a `TaskGroup` must not be hidden by an error beside it.
            if outcomes[0] is None or None in outcomes:
                raise
            raise outcomes[0] from None
        result = self._result(result)
        if state:
            state.save()
        return result

    def _outcome_of(self, error: BaseException) -> Exception | None:
        """Returns what the caller gets for an exception; None if that is a `trap`."""
        if isinstance(error, CallError) and error.error_json is not None:
            return PropagatedError(error.error_json)
        if not isinstance(error, MethodError):
            return None

        if not self._signature.can_fail:
            raise ValueMismatch(
                f"{self._name} raised the error {error.payload!r}, "
                "but it has no `result` type in WIT"
            ) from error
        is_text = type(error) is MethodError and isinstance(error.payload, str)
        if self._declared_errors and (str if is_text else type(error)) not in self._declared_errors:
            raise ValueMismatch(
                f"{self._name} raised {error!r}, which it does not declare; "
                "add its subclass of MethodError to @raises, or str for a plain text"
            ) from error

        has_any_json = self._signature.err and self._signature.err.kind == "json"
        try:
            payload = tagged_payload(error) if has_any_json else error.payload
        except ValueMismatch as mismatch:
            raise mismatch.within(f"the error of {self._name}") from error
        return ReturnedError(self._error(payload))

    def _call(self, method: Callable[..., Any], args: tuple[Any, ...]) -> Any:
        if self._is_positional:
            return method(
                *[convert(given) for convert, given in zip(self._arguments, args, strict=True)]
            )
        positional: list[object] = []
        named: dict[str, object] = {}
        for parameter, convert, given in zip(self._parameters, self._arguments, args, strict=True):
            value = (
                parameter.default
                if given is None and parameter.default is not parameter.empty
                else convert(given)
            )
            match parameter.kind:
                case parameter.VAR_POSITIONAL:
                    positional.extend(value or ())
                case parameter.VAR_KEYWORD:
                    named.update(value or {})
                case parameter.KEYWORD_ONLY:
                    named[parameter.name] = value
                case _:
                    positional.append(value)
        return method(*positional, **named)


class Rule:
    """The method `authorize` of a class."""

    def __init__(self, model: StateModel) -> None:
        self._model = model
        self._names = {letters(wit_name(name)): name for name in exported.get(model.cls, ())}

    def admits(self, fields: Fields, user: User, exported_name: str) -> bool:
        """Runs it on an instance of its own, so the method that follows shares no value with it."""
        access = Access(user, self._names.get(letters(exported_name), exported_name))
        state = ObjectState(self._model, fields)
        answer = running_on(state, lambda: _finished(state.instance.authorize(access)))
        if not answer:
            return False
        if answer is not True:
            raise TypeError(f"authorize returned a {type(answer).__name__}, but only True admits")

        # If anything has changed, the host refuses the write and logs that.
        state.save()
        return True


class ReturnedError(Exception):
    """A method has raised a `MethodError`.

    The argument is its payload, as componentize-py takes it.
    """


class PropagatedError(Exception):
    """A method has not caught the error of one that it has called. The argument is its JSON."""


class InvalidArgument(Exception):
    """An argument does not have its annotated type.

    That is the mistake of the caller, and the method has not run.
    """


def _argument(what: str, wit: WitType, hint: Any) -> Callable[[Any], Any]:
    inner = wit.parts[0] if wit.kind == "option" else wit
    is_native = _NATIVE.get(inner.kind) in alternatives(hint)
    if is_native or (hint is Any and not _has_json(wit)):
        return lambda value: value
    read = _json_reader(hint) if _is_typed_json(inner, hint) else _converter(wit, Any, hint)
    takes_reply = is_reply(hint)

    def convert(value: Any) -> Any:
        try:
            return tolerantly(lambda: read(value)).outcome() if takes_reply else read(value)
        except ValueMismatch as error:
            raise InvalidArgument(str(error.within(what))) from None

    return convert


def _outcome(what: str, wit: WitType | None, hint: Any, generated: Any) -> Callable[[Any], Any]:
    if wit is None:
        return lambda _: None
    is_typed_json = _is_typed_json(wit, hint)
    write = _json_writer(hint, generated) if is_typed_json else _converter(wit, hint, generated)

    def convert(value: Any) -> Any:
        try:
            return write(value)
        except ValueMismatch as error:
            raise error.within(what) from None

    match wit.kind:
        case "s64" if hint is int:
            return lambda value: (
                value if type(value) is int and value.bit_length() < 64 else convert(value)
            )
        case "string" if hint is str:
            return lambda value: value if type(value) is str and value.isascii() else convert(value)
    return convert


def _has_json(wit: Any) -> bool:
    """Searches a type, or a pair of a name and a type."""
    if isinstance(wit, WitType):
        return wit.kind == "json" or any(map(_has_json, wit.parts))
    return wit is not None and _has_json(wit[1])


def _is_typed_json(wit: WitType, hint: Any) -> bool:
    """Whether WIT only carries the JSON of a value, which the codec of its annotation converts."""
    is_own_type = hint is not JsonTree and not any(map(is_generated, alternatives(hint)))
    return wit.kind == "json" and is_own_type


def _json_reader(hint: Any) -> Callable[[Any], Any]:
    """Reads the record with `json-text`, or an option of it."""
    decode = codec_of(hint).decode
    return lambda given: given and passing(decode, json_text.parse(given.json_text.encode()))


def _json_writer(hint: Any, generated: Any) -> Callable[[Any], Any]:
    """`generated` is the class of the record with `json-text`."""
    encode = codec_of(hint).encode
    return lambda value: generated(json_text.write(passing(encode, value)).decode())


def _converter(wit: WitType, source: Any, target: Any) -> Callable[[Any], Any]:
    """Checks a value with the annotation `source`, and returns it with the classes of the
    annotation `target`.
    """
    # This fills the caches. With WIT that is written by hand, an annotation can be anything.
    for hint in (source, target):
        with suppress(ValueMismatch, NameError):
            codec_of(hint)
    return lambda value: from_tree(wit, to_tree(wit, value, source), target)


def _finished(result: Any) -> Any:
    """Runs a generator, or the coroutine of an `async` method, to its end."""
    if type(result) is GeneratorType:
        return list(result)
    return runtime.run(result) if type(result) is CoroutineType else result
