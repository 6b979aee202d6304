"""Calls, messages and timers."""

import typing
from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Any, TypeVar, cast

from .errors import CallError
from .host import imports
from .state import save_before_effect
from .values import arguments_to_json, from_json, wit_name

T = TypeVar("T")


def remote(cls: type[T], id: str) -> T:
    """Returns an object of another class, whose methods wait for the result and raise `CallError`.

    `cls` is the class, or a class of the same name that declares the methods: `remote(Stock, "apple").reserve(3)`. The
    call is committed when its result arrives, also if this method fails later. So make calls last.
    """

    def call(method: str, payload: bytes) -> bytes:
        save_before_effect()
        return imports().objects.invoke(imports().types.ObjectRef(cls.__name__, id), method, payload)

    return cast(T, Methods(cls, f"{cls.__name__}/{id}", call))


def functions(cls: type[T]) -> T:
    """Returns the functions of a class, which run without an object."""

    def call(name: str, payload: bytes) -> bytes:
        save_before_effect()
        return imports().objects.call(cls.__name__, name, payload)

    return cast(T, Methods(cls, cls.__name__, call))


def message(cls: type[T], id: str, *, delay: timedelta | None = None, at: datetime | None = None) -> T:
    """Sends a durable message: the called method runs later, exactly once, if this method succeeds.

    For example `message(Stock, "apple", delay=timedelta(minutes=1)).release(3)`. The call returns None at once.
    """
    return cast(T, Methods(cls, "", _sender(lambda: imports().types.ObjectRef(cls.__name__, id), delay, at)))


def timer(instance: T, key: str, *, delay: timedelta | None = None, at: datetime | None = None) -> T:
    """Sets a timer, a message to this object: `timer(self, "expiry", delay=timedelta(minutes=1)).expire()`.

    It replaces the timer with the same key, if that is not due yet.
    """
    return cast(T, Methods(type(instance), "", _sender(lambda: imports().context.self(), delay, at, key)))


def cancel_timer(key: str) -> bool:
    """Cancels a timer of this object. Returns whether there was one that was not due yet."""
    return imports().messages.cancel(key)


def expire(field: str, after: timedelta | None) -> None:
    """Sets the time after which a field is deleted; None if it is to remain.

    The field of an attribute has its name, and that of the entry `apple` of a `FieldMap` named `stock` is `stock/apple`.
    The attribute then has its default again. The time stays if the field is written, or deleted and created again.
    """
    imports().fields.expire(field, None if after is None else _milliseconds(after))


def _milliseconds(time: timedelta) -> int:
    return round(time.total_seconds() * 1000)


def _sender(
    receiver: Callable[[], Any], delay: timedelta | None, at: datetime | None, key: str | None = None
) -> Callable[[str, bytes], bytes]:
    def send(method: str, payload: bytes) -> bytes:
        messages = imports().messages
        if at is not None:
            due = messages.Due_At(round(at.timestamp() * 1000))
        elif delay is not None:
            due = messages.Due_Delay(_milliseconds(delay))
        else:
            due = messages.Due_Now()
        messages.send(receiver(), method, payload, messages.Options(due, key))
        return b""

    return send


class Methods:
    """Passes calls of the methods of `cls` on, with the arguments as JSON."""

    def __init__(self, cls: type, target: str, call: Callable[[str, bytes], bytes]) -> None:
        self._cls = cls
        self._target = target
        self._call = call

    def __getattr__(self, name: str) -> Callable[..., Any]:
        method = getattr(self._cls, name)

        def call(*args: Any, **kwargs: Any) -> Any:
            if args and kwargs:
                raise TypeError(f"{name}: pass all arguments by position, or all by name")
            payload = {wit_name(key): value for key, value in kwargs.items()} if kwargs else args
            try:
                result = self._call(wit_name(name), arguments_to_json(payload))
            except Exception as error:
                raise _call_error(f"{self._target}.{name}", error) from None
            declared = typing.get_type_hints(method).get("return", Any)
            return from_json(result, declared) if result else None

        return call


def _call_error(target: str, error: Exception) -> Exception:
    """Returns the `CallError` for an error of the interface `objects`, and any other exception as it is."""
    reason = getattr(error, "value", None)
    problem = getattr(reason, "value", None)
    if isinstance(problem, str):
        return CallError(target, "function-error", f"the method returned {problem}", from_json(problem.encode()))
    if hasattr(problem, "code"):
        return CallError(target, problem.code, problem.detail)
    return error
