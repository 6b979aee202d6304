"""Errors of methods and calls."""

from typing import Any


class MethodError(Exception):
    """The error that a method returns to its caller: a text, or any value that has a JSON form.

    A subclass, such as `class Declined(MethodError)`, reaches callers in Python with its class and
    `payload`, but no other attributes. Other callers get
    `{"$type": "Declined", "$value": payload}`. An annotation in the subclass, such as
    `payload: Shortage`, gives the payload a type. `raises` declares the errors of a method.

    Any other exception is a bug: the caller gets the problem `trap`, and the traceback is in
    `oprc logs`.
    """

    def __init__(self, payload: Any = None) -> None:
        super().__init__(payload)
        self.payload = payload


class CallError(Exception):
    """Why a call, a task or a step of a workflow has no result.

    A called method has stored nothing, unless it is a workflow.

    `code` is `function-error` if the method returned an error, which is then in `payload`.
    Otherwise it is a code such as `not-found`, `denied`, or `invalid` if no object can have the id.
    A step of a workflow has only two others, `timeout` and `cancelled`: after any other failure it
    is retried, and then paused.

    A method that does not catch a `function-error` fails with the same error. Any other code
    becomes a `trap`.
    """

    step: str | None = None
    """The name of the step, in a workflow."""
    error_json: str | None = None
    """The error that the method has returned, as JSON text."""

    def __init__(self, target: str, code: str, detail: str, payload: Any = None) -> None:
        # Not `super()`, which can be the class that the called method has raised.
        Exception.__init__(self, f"{target}: {detail} ({code})")
        self.code = code
        self.payload = payload


class Cancelled(CallError):
    """A task or workflow was cancelled. The code is `cancelled`."""


class StepTimeout(CallError, TimeoutError):
    """A signal, call or task has exceeded its timeout. The code is `timeout`."""


class UniqueViolation(CallError):
    """The called method would have given two objects the same value in a unique index.

    The code is `unique-violation`, and the message names the index.
    """


def call_error(target: str, code: str, detail: str) -> CallError:
    """Returns the exception for a problem, with the subclass that its code has."""
    classes = {
        "cancelled": Cancelled,
        "timeout": StepTimeout,
        "unique-violation": UniqueViolation,
    }
    return classes.get(code, CallError)(target, code, detail)


class ValueMismatch(TypeError):
    """A value cannot be stored, read or passed as it is. The message begins with the path to it."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason
        self.path = ""

    def within(self, step: str) -> "ValueMismatch":
        """Puts a step before the path, such as `.name` or `[2]`."""
        self.path = step + self.path
        return self

    def __str__(self) -> str:
        return f"{self.path}: {self.reason}" if self.path else self.reason


def members_of(error: BaseException) -> list[BaseException]:
    """Returns the exceptions of a group, as from `asyncio.TaskGroup`, or the exception itself."""
    if isinstance(error, BaseExceptionGroup):
        return [inner for member in error.exceptions for inner in members_of(member)]
    return [error]


def shown(value: object) -> str:
    """Describes a value in an error."""
    if value is None or type(value) in (bool, int, float, str):
        return f"{value!r:.60}"
    return f"a value of the type {type(value).__name__}"
