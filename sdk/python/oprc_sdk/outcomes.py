"""Outcomes that arrive in a later turn, and how an error keeps its class on the way."""

import dataclasses
import functools
import json
import typing
from collections.abc import Iterator
from typing import Any, Generic, Protocol, TypeVar

from . import json_text
from .codec import Codec, passing, tolerantly
from .composite_codecs import is_tag
from .errors import CallError, MethodError, call_error
from .hints import type_hints
from .values import codec_of, plain

T_co = TypeVar("T_co", covariant=True)


class Outcome(Generic[T_co]):
    """The reply to a task or message, and the only parameter of the method that gets it.

    A unit test creates one as `Outcome("answer", "text")`, or with `error=CallError(...)`.
    """

    def __init__(
        self, key: str, value: T_co | None = None, *, error: CallError | None = None
    ) -> None:
        self.key = key
        """The key of the task or message."""
        self.error = error
        """Why there is no result, such as `Cancelled` or your own subclass of `MethodError`."""
        self._value = value

    @property
    def ok(self) -> bool:
        """Whether there is a result."""
        return self.error is None

    @property
    def value(self) -> T_co:
        """The result. Raises `error` if there is none."""
        if self.error is not None:
            raise self.error
        return typing.cast(T_co, self._value)


class Workflow(Protocol[T_co]):
    """A workflow that a test has started."""

    id: str
    """The id of its asynchronous call."""

    def result(self) -> T_co:
        """Waits for its end, without moving the clock. Raises `CallError` if it has failed."""

    def state(self) -> str:
        """Returns `pending`, `running` (also while it waits), `paused`, `done` or `failed`."""

    def cancel(self) -> None:
        """Raises `Cancelled` in the workflow, at its current wait."""


@dataclasses.dataclass
class Failure:
    """Why a task, a message or a step of a workflow has no result."""

    code: str
    detail: str
    error: str | None


class Reply:
    """An `Outcome` as the host passes it.

    `passed_type` creates a dataclass with these members for each type of result.
    """

    key: str
    value: Any
    failure: Failure | None
    result_hint: typing.ClassVar[Any]

    def outcome(self) -> Outcome[Any]:
        if self.failure:
            return Outcome(self.key, error=exception_of(self.key, self.failure))
        # The record allows a missing value for any type.
        return Outcome(
            self.key, codec_of(self.result_hint).decode(None) if self.value is None else self.value
        )


def passed_type(hint: Any) -> Any:
    """Returns the subclass of `Reply` for `Outcome[T]`, and any other annotation as it is."""
    if (typing.get_origin(hint) or hint) is not Outcome:
        return hint
    result: Any = [*typing.get_args(hint), Any][0]
    optional = typing.Optional[result]  # noqa: UP045 (a forward reference may not support `|`)
    members: Any = [("key", str), ("value", optional, None), ("failure", Failure | None, None)]
    return dataclasses.make_dataclass(
        "Outcome", members, bases=(Reply,), namespace={"result_hint": result}
    )


def is_reply(hint: Any) -> bool:
    """Whether `passed_type` has made this annotation of an `Outcome`."""
    return Reply in getattr(hint, "__bases__", ())


def payload_codec(cls: type) -> Codec | None:
    """Returns the codec for the annotation `payload` of a subclass of `MethodError`, if any."""
    hint = type_hints(cls).get("payload", Any)
    return None if hint is Any else codec_of(hint)


def tagged_payload(error: MethodError) -> Any:
    """Returns the JSON of an error. The payload of a subclass is tagged with its name."""
    cls = type(error)
    codec = payload_codec(cls)
    tree = passing(codec.encode, error.payload) if codec else plain(error.payload)
    return tree if cls is MethodError else {"$type": cls.__name__, "$value": tree}


def method_error(tagged: Any) -> MethodError:
    """The inverse of `tagged_payload`.

    The constructor of a subclass does not run, because it may take other arguments.
    """
    classes = (
        {cls for cls in subclasses_of(MethodError) if cls.__name__ == tagged["$type"]}
        if is_tag(tagged)
        else set()
    )
    if len(classes) > 1:
        raise TypeError(
            f"several subclasses of MethodError have the name {tagged['$type']}; rename one"
        )
    if not classes:
        return MethodError(_payload(MethodError, tagged))
    cls = classes.pop()
    error = cls.__new__(cls)
    MethodError.__init__(error, _payload(cls, tagged["$value"]))
    return error


def _payload(cls: type, tree: Any) -> Any:
    if codec := payload_codec(cls):
        return tolerantly(lambda: passing(codec.decode, tree))
    return json.loads(json_text.write(tree))


def returned_error(target: str, tagged: Any) -> CallError:
    """Returns the exception for the error that a called method has returned.

    It also has the class that the method has raised.
    """
    own = method_error(tagged)
    payload = own.payload
    text = json_text.write(tagged).decode()
    detail = payload if isinstance(payload, str) else f"the method returned the error {text}"

    raised: type = type(own)
    error = _with_call_error(raised)(target, "function-error", detail, payload)
    error.error_json = text
    return error


def exception_of(target: str, failure: Failure) -> CallError:
    """Returns the exception for a failure."""
    if failure.code == "function-error":
        return returned_error(target, json_text.parse((failure.error or "null").encode()))
    return call_error(target, failure.code, failure.detail)


@functools.cache
def _with_call_error(cls: type) -> type[CallError]:
    return (
        CallError
        if cls is MethodError
        else type(cls.__name__, (CallError, cls), {"__module__": cls.__module__})
    )


def subclasses_of(base: type[MethodError]) -> Iterator[type[MethodError]]:
    """Yields the subclasses that the project defines, also indirect ones."""
    for cls in base.__subclasses__():
        if not issubclass(cls, CallError):
            yield cls
            yield from subclasses_of(cls)
