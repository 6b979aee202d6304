"""Runs a method for a call: converts its arguments, loads and stores the state, and converts the
outcome.

Each call begins with a snapshot of the memory that the build has left, so a cache that a call fills
is of no use to the next. All that can be known beforehand is therefore computed when a `Method` is
created.
"""

import functools
from collections.abc import Callable
from types import CoroutineType, GeneratorType
from typing import Any

from . import carriers, json_text, runtime
from .access import Access, VisitorAccess
from .classes import errors_of, exported, marks_of, parameters_of
from .codec import tolerantly
from .context import User
from .errors import CallError, MethodError, ValueMismatch, members_of
from .hints import hints_of
from .host import Fields
from .names import letters, wit_name
from .outcomes import is_reply, tagged_payload
from .runtime import unawaited
from .state import ObjectState, StateModel, running_on
from .workflows import run_turn


class Method:
    """An exported method.

    `json_record` is the class that componentize-py has generated for the record with JSON text.
    """

    def __init__(self, model: StateModel, name: str, json_record: Callable[[str], Any]) -> None:
        self._model = model
        self._name = name
        self._json_record = json_record
        self._parameters = parameters_of(model.cls, name)
        self._arguments = [
            _argument(f"the argument {parameter.name} of {name}", parameter.annotation)
            for parameter in self._parameters
        ]
        self._is_positional = all(
            one.kind <= one.POSITIONAL_OR_KEYWORD and one.default is one.empty
            for one in self._parameters
        )
        self._is_workflow = "workflow" in marks_of(getattr(model.cls, name))
        returned = hints_of(getattr(model.cls, name)).get("return", Any)
        self._result = carriers.writer(returned, json_record)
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
                unawaited.forget()
                result = running_on(state, lambda: _finished(self._call(method, args)))
                unawaited.check()
        except Exception as raised:
            outcomes = [self._outcome_of(error) for error in members_of(raised)]
            # A bug in a `TaskGroup` must not be hidden by an error beside it.
            if outcomes[0] is None or None in outcomes:
                raise
            raise outcomes[0] from None
        try:
            result = self._result(result)
        except ValueMismatch as error:
            raise error.within(f"the result of {self._name}") from None
        if state:
            state.save()
        return result

    def _outcome_of(self, error: BaseException) -> Exception | None:
        """Returns what the caller gets for an exception; None if that is a `trap`."""
        if isinstance(error, CallError) and error.error_json is not None:
            return PropagatedError(error.error_json)
        if not isinstance(error, MethodError):
            return None

        is_text = type(error) is MethodError and isinstance(error.payload, str)
        if self._declared_errors and (str if is_text else type(error)) not in self._declared_errors:
            raise ValueMismatch(
                f"{self._name} raised {error!r}, which it does not declare; "
                "add its subclass of MethodError to @raises, or str for a plain text"
            ) from error

        try:
            payload = tagged_payload(error)
        except ValueMismatch as mismatch:
            raise mismatch.within(f"the error of {self._name}") from error
        return ReturnedError(self._json_record(json_text.write(payload).decode()))

    def _call(self, method: Callable[..., Any], args: tuple[Any, ...]) -> Any:
        if self._is_positional:
            return method(
                *[convert(given) for convert, given in zip(self._arguments, args, strict=True)]
            )
        positional: list[object] = []
        named: dict[str, object] = {}
        for parameter, convert, given in zip(self._parameters, self._arguments, args, strict=True):
            if given is not None:
                value = convert(given)
            else:
                value = None if parameter.default is parameter.empty else parameter.default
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

    def admits(self, fields: Fields, user: User | None, exported_name: str) -> bool:
        """Runs it on an instance of its own, so the method that follows shares no value with it."""
        method = self._names.get(letters(exported_name), exported_name)
        access = Access(user, method) if user else VisitorAccess(None, method)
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


def _argument(what: str, hint: Any) -> Callable[[Any], Any]:
    read = carriers.reader(hint)
    if read is None:
        return lambda value: value
    takes_reply = is_reply(hint)

    def convert(value: Any) -> Any:
        try:
            return tolerantly(lambda: read(value)).outcome() if takes_reply else read(value)
        except ValueMismatch as error:
            raise InvalidArgument(str(error.within(what))) from None

    return convert


def _finished(result: Any) -> Any:
    """Runs a generator, or the coroutine of an `async` method, to its end."""
    if type(result) is GeneratorType:
        return list(result)
    return runtime.run(result) if type(result) is CoroutineType else result
