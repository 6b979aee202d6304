"""Calls, messages and timers."""

import functools
import inspect
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta
from types import NoneType
from typing import Any, TypeVar, cast

from . import json_text
from .classes import exported, exported_methods, parameters_of, takes_reply
from .codec import each, passing, tolerantly
from .errors import ValueMismatch, call_error
from .expiry import note_expiry
from .hints import hints_of
from .host import imports
from .names import wit_name
from .outcomes import Outcome, returned_error
from .state import note_write, running, save_before_effect
from .values import codec_of, plain

T = TypeVar("T")

# Stands for an argument that a call leaves out.
_ABSENT = object()
# The characters of an id that an error shows. The host recognises an uncaught error of a call by
# the detail at the end of its message, so an overlong id must not get the message truncated.
_SHOWN_ID_MAX = 256


def remote(cls: type[T], id: str, *, as_caller: bool = False) -> T:
    """Returns an object of another class, whose methods wait for the result and raise `CallError`.

    `cls` is the class, or a class of the same name that declares the methods:
    `remote(Stock, "apple").reserve(3)`. The call is committed when its result arrives, also if this
    method fails later. So make calls last.

    In a call for a user, the object's `authorize` decides about each public method, unless
    `allow.as_class` in the manifest lists it. Other methods are called with the rights of your
    class; `as_caller` refuses them.
    """
    object_ref = _reference(cls.__name__, id)

    def invoke(method: str, payload: bytes) -> bytes:
        objects = imports().objects
        send = objects.invoke_as_caller if as_caller else objects.invoke
        return cast(bytes, send(object_ref, method, payload))

    # A step of a workflow has no client, so it cannot address such an object.
    target = None if as_caller else object_ref
    shown_id = f"{id[:_SHOWN_ID_MAX]}..." if len(id) > _SHOWN_ID_MAX else id
    return cast(T, _waiting(cls, f"{cls.__name__}/{shown_id}", invoke, target))


def functions(cls: type[T]) -> T:
    """Returns the functions of a class, which run without an object."""
    return cast(
        T, _waiting(cls, cls.__name__, lambda *call: imports().objects.call(cls.__name__, *call))
    )


def message(
    cls: type[T],
    id: str,
    *,
    delay: timedelta | None = None,
    at: datetime | None = None,
    reply: Callable[[Outcome[Any]], object] | None = None,
    key: str | None = None,
) -> T:
    """Sends a durable message: the called method runs later, exactly once, if this method succeeds.

    For example `message(Stock, "apple", delay=timedelta(minutes=1)).release(3)`. The call returns
    None at once.

    `reply` is a method of this object, which gets exactly one `Outcome`. Its key is `key`, by
    default `id`. Such a message is due at once.

    ```python
    message(Stock, "tea", reply=self.reserved).reserve(2)
    ```
    """
    if reply is None:
        if key is not None:
            raise TypeError("`key` names the outcome for `reply`; to replace a message, use timer")
        return cast(T, _sending(cls, cls.__name__, id, delay, at))
    if delay is not None or at is not None:
        raise TypeError("a message with `reply` is due at once; send it from a timer's method")
    reply_name = name_of_reply(reply)

    def send(call: Call) -> None:
        note_write()
        to = _reference(cls.__name__, id)
        imports().messages.request(to, call.method, call.payload, reply_name, key or id)

    return cast(T, Methods(cls, send))


def timer(
    instance: T, key: str, *, delay: timedelta | None = None, at: datetime | None = None
) -> T:
    """Sets a timer, a message to this object.

    ```python
    timer(self, "expiry", delay=timedelta(minutes=1)).expire()
    ```

    It replaces the timer with the same key, if that is not due yet.
    """
    this = imports().context.self()
    if this is None:
        raise RuntimeError("a function without an object has no timers")
    note_write()
    return cast(T, _sending(type(instance), this.class_, this.id, delay, at, key))


def cancel_timer(key: str) -> bool:
    """Cancels a timer of this object. Returns whether there was one that was not due yet."""
    return bool(imports().messages.cancel(key))


def expire(field: str, after: timedelta | None) -> None:
    """Sets the time after which a field is deleted; None if it is to remain.

    The field of an attribute has its name, and that of the entry `apple` of a `FieldMap` named
    `stock` is `stock/apple`. The attribute then has its default again.

    The expiry belongs to the value. It stays if a later method changes something inside the value,
    or counts with it as in `self.attempts += 1`. It ends if a later method deletes the field or
    assigns another value.
    """
    name, state = field.partition("/")[0], running()
    if state and not state.declares(name):
        raise ValueError(f"cannot expire {field}: the class stores no attribute {name}")
    note_write()
    note_expiry(field)
    imports().fields.expire(field, None if after is None else milliseconds(after))


def delete_object(*, erase: bool = False) -> None:
    """Deletes this object if the method succeeds, and ends its connections and subscriptions.

    Until the method or the step of a workflow ends, it can still read its attributes, and its
    queries still find the object. No change of an attribute is stored. With `erase`, the object's
    events, task output, timelines and stored results become unreadable too.
    """
    host = imports()
    if host.context.self() is None:
        raise RuntimeError("a function or task has no object to delete; call a method that does it")
    if state := running():
        state.note_access("delete_object()")
        state.deletion = host.fields.erase if erase else state.deletion or host.fields.clear


def milliseconds(time: timedelta) -> int:
    return max(0, round(time.total_seconds() * 1000))


def due_of(time: timedelta | datetime | None) -> Any:
    """Returns the variant `due` of the WIT package."""
    messages = imports().messages
    if isinstance(time, datetime):
        return messages.Due_At(max(0, round(time.timestamp() * 1000)))
    return messages.Due_Now() if time is None else messages.Due_Delay(milliseconds(time))


class Call:
    """Converts the arguments and the outcome of one call, by the annotations of the method.

    A worker's function is `is_external`. It has no schema, so it gets the arguments as Python
    passes them: `*args` one by one, and each default.
    """

    def __init__(
        self,
        cls: type,
        name: str,
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
        is_external: bool = False,
    ) -> None:
        #: the name of the method in the source
        self.name = name
        #: that name in ASCII; the host finds the method in any spelling
        self.method = wit_name(name)
        #: the annotation of the result
        self.returned = hints_of(getattr(cls, name)).get("return", Any)

        bound = _declared(cls, name).bind(*args, **kwargs)
        convert = _external_arguments if is_external else _arguments
        try:
            self.payload = json_text.write(convert(bound))
        except ValueMismatch as error:
            raise error.within(name) from None

    def result(self, body: bytes) -> Any:
        """Converts the JSON of the result, which is empty if the method has returned nothing."""
        if self.returned is NoneType:
            return None
        try:
            tree = _parsed(body)
            return tolerantly(lambda: passing(codec_of(self.returned).decode, tree))
        except ValueMismatch as error:
            raise error.within(f"the result of {self.name}") from None


@functools.cache
def _declared(cls: type, name: str) -> inspect.Signature:
    return inspect.Signature(parameters_of(cls, name))


def _parsed(body: bytes) -> Any:
    try:
        return json_text.parse(body or b"null")
    except ValueError:
        raise ValueMismatch("it is not JSON") from None


def _tree(hint: Any, value: Any) -> Any:
    """Returns the JSON of an argument."""
    return passing(codec_of(hint).encode, value)


def _arguments(bound: inspect.BoundArguments) -> Any:
    """Returns the JSON of the arguments, by name. They keep the order of their declaration, by
    which the host recognises a step that has recorded them by position.
    """
    converted = each(
        bound.signature.parameters.items(),
        lambda name, one: (name, _argument(one, bound.arguments)),
        "({})",
    )
    return {wit_name(name): tree for name, tree in converted if tree is not _ABSENT}


def _argument(parameter: inspect.Parameter, given: dict[str, Any]) -> Any:
    """Returns the JSON of an argument, or `_ABSENT`.

    A None that is the default is left out, because other languages tell absence from `null`.
    """
    value = given.get(parameter.name, parameter.default)
    if value is parameter.empty or (value is None and parameter.default is None):
        return _ABSENT
    try:
        return _tree(parameter.annotation, value)
    except ValueMismatch:
        if parameter.name in given:
            raise
        # A default that does not have the type, such as `...`, stands for that of the callee.
        return _ABSENT


def _external_arguments(bound: inspect.BoundArguments) -> Any:
    """Returns the JSON of the arguments: by name, unless a worker could not take them by name."""

    def argument(name: str, value: Any) -> tuple[str, Any]:
        hint = bound.signature.parameters[name].annotation
        is_untyped = hint in (Any, list[Any], dict[str, Any])
        return name, plain(value) if is_untyped else _tree(hint, value)

    bound.arguments.update(each(list(bound.arguments.items()), argument, "({})"))
    bound.apply_defaults()
    kinds = {parameter.kind for parameter in bound.signature.parameters.values()}
    if bound.kwargs or kinds <= {inspect.Parameter.POSITIONAL_OR_KEYWORD}:
        return plain({wit_name(name): value for name, value in bound.arguments.items()})
    return plain(bound.args)


@dataclass
class Callee:
    """A method of `cls`, which passes each call to `send`."""

    cls: type
    name: str
    send: Callable[[Call], Any]
    #: the object, if a step can address it
    object_ref: Any

    def __post_init__(self) -> None:
        _check_exported(self.cls, self.name)

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self.send(self.prepare(args, kwargs))

    def prepare(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Call:
        return Call(self.cls, self.name, args, kwargs)


class Methods:
    """Has a `Callee` for each method of `cls`."""

    def __init__(
        self,
        cls: type,
        send: Callable[[Call], Any],
        object_ref: Any = None,
    ) -> None:
        # Attributes with ordinary names would hide private methods of the class, such as `_send`.
        self._oprc_callee = functools.partial(Callee, cls, send=send, object_ref=object_ref)
        self._oprc_object = object_ref

    def __getattr__(self, name: str) -> Callee:
        return self._oprc_callee(name)


def _check_exported(cls: type, name: str) -> None:
    """A message to a method without an export would fail only when it is due."""
    if not callable(getattr(cls, name)):
        raise AttributeError(f"{cls.__name__}.{name} is no method")

    is_private = name.startswith("_")
    if cls in exported:
        is_exported = name in exported[cls]
    else:
        is_exported = not is_private or name in exported_methods(cls)
    if not is_exported:
        remedy = (
            "; remove the underscore, or name it directly in its class, "
            f"as in timer(self, key).{name}() or reply=self.{name}"
        )
        raise AttributeError(
            f"the component does not export {cls.__name__}.{name}, so no call, "
            f"message or timer can reach it{remedy if is_private else ''}"
        )


def own_method(cls: type, name: str) -> Callee:
    """Returns a method or task of the running object, whose class may be deployed under another
    name.
    """
    this = imports().context.self()
    if this is None:
        raise RuntimeError(f"a function without an object cannot address its own method {name}")
    callee: Callee = getattr(_sending(cls, this.class_, this.id, None, None), name)
    callee.object_ref = this
    return callee


def addressed(method: object) -> Callee:
    """Returns the receiver of a step."""
    if isinstance(method, Callee) and method.object_ref is not None:
        return method
    state = running()
    if inspect.ismethod(method) and (state is None or method.__self__ is state.instance):
        return own_method(type(method.__self__), method.__name__)
    raise TypeError(
        'expected a method of an object, such as remote(Stock, "tea").reserve or self.close'
    )


def name_of_reply(reply: object) -> str:
    """A method that cannot take the reply would fail only when the work is done."""
    if inspect.ismethod(reply) and takes_reply(type(reply.__self__), reply.__name__):
        _check_exported(type(reply.__self__), reply.__name__)
        return wit_name(reply.__name__)
    raise TypeError(
        "`reply` is a method of this object, "
        "such as self.done for `def done(self, outcome: Outcome[str])`"
    )


def result_of(target: str, call: Call, invoke: Callable[[str, bytes], bytes]) -> Any:
    """Makes a call with `invoke`, and returns its result. Raises `CallError`."""
    save_before_effect()
    try:
        body = invoke(call.method, call.payload)
    except imports().Err as error:
        callee = f"{target}.{call.name}"
        reason = error.value.value
        if isinstance(reason, str):
            raise returned_error(callee, json_text.parse(reason.encode())) from None
        raise call_error(callee, reason.code, reason.detail) from None
    return call.result(body)


def _waiting(
    cls: type, target: str, invoke: Callable[[str, bytes], bytes], object_ref: Any = None
) -> Methods:
    send = functools.partial(result_of, target, invoke=invoke)
    return Methods(cls, send, object_ref)


def _reference(class_name: str, id: object) -> Any:
    """Names an object. Its id often comes from JSON or a database, unseen by the type checker."""
    if not isinstance(id, str):
        raise TypeError(f"the id of {class_name} must be a str, not {type(id).__name__}")
    id.encode()  # raises for a lone surrogate
    return imports().types.ObjectRef(class_name, id)


def _sending(
    cls: type,
    class_name: str,
    id: str,
    delay: timedelta | None,
    at: datetime | None,
    key: str | None = None,
) -> Methods:
    def send(call: Call) -> None:
        messages = imports().messages
        due = due_of(at or delay)
        messages.send(
            _reference(class_name, id),
            call.method,
            call.payload,
            messages.Options(due, key),
        )

    return Methods(cls, send)
