"""Tasks and requests: work outside of the turn, whose outcome a method of the object gets later."""

import inspect
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, ParamSpec, TypeVar, overload

from .calls import Call, addressed, own_method
from .classes import F, marked, marks_of, parameters_of
from .context import encoded_event
from .host import imports
from .names import wit_name
from .outcomes import Outcome, Workflow, is_reply
from .state import note_write, running

P = ParamSpec("P")
T = TypeVar("T")
ReplyMethod = Callable[[Outcome[T]], object]


def task(function: F) -> F:
    """Marks a function that runs for minutes beside an object, without its state.

    `start_task` and `Flow.task` start it.

    It is a static method, or a function that the module of the class defines or imports. It may be
    `async`. A `MethodError` is its outcome. After any other exception or a crash it runs again, and
    its HTTP requests keep their `Idempotency-Key`.
    """
    if isinstance(function, classmethod) or _takes_self(function):
        raise TypeError(
            f"the task {function.__name__} has no object: "
            "make it a static method, and pass what it needs"
        )
    return marked(function, "task")


@overload
def start_task(
    function: Callable[P, Awaitable[T]],
    *,
    key: str | None = None,
    reply: ReplyMethod[T] | None = None,
) -> Callable[P, None]: ...
@overload
def start_task(
    function: Callable[P, T], *, key: str | None = None, reply: ReplyMethod[T] | None = None
) -> Callable[P, None]: ...
def start_task(
    function: Callable[..., object],
    *,
    key: str | None = None,
    reply: ReplyMethod[Any] | None = None,
) -> Callable[..., None]:
    """Starts a task if this method succeeds.

    ```python
    start_task(generate, key="answer", reply=self.answered)(prompt)
    ```

    It cancels this object's unfinished task with the same key. `reply` gets exactly one `Outcome`,
    also after a cancellation.
    """
    _check_marked(function)
    reply_name = reply and _reply_name(reply)

    def start(*args: Any, **kwargs: Any) -> None:
        # Without a state this is a unit test, in which nothing starts, or a function, which the
        # host rejects.
        payload = task_call(function, args, kwargs).payload if running() else b""
        note_write()
        imports().tasks.start(wit_name(function.__name__), payload, key, reply_name)

    return start


def cancel_task(key: str) -> None:
    """Cancels a task of this object, if this method succeeds.

    Unless the task has finished, its reply has the error `Cancelled`.
    """
    imports().tasks.cancel(key)


@overload
def request(
    method: Callable[P, Workflow[T] | Awaitable[T]], *, key: str, reply: ReplyMethod[T]
) -> Callable[P, None]: ...
@overload
def request(method: Callable[P, T], *, key: str, reply: ReplyMethod[T]) -> Callable[P, None]: ...
def request(
    method: Callable[..., object], *, key: str, reply: ReplyMethod[Any]
) -> Callable[..., None]:
    """Sends a message with a reply.

    ```python
    request(remote(Stock, "tea").reserve, key="tea", reply=self.reserved)(2)
    ```

    `reply` gets exactly one `Outcome`, with this key.
    """
    callee = addressed(method)
    reply_name = _reply_name(reply)

    def send(*args: Any, **kwargs: Any) -> None:
        call = callee.prepare(args, kwargs)
        note_write()
        imports().messages.request(callee.object_ref, call.method, call.payload, reply_name, key)

    return send


def publish(topic: str, value: object) -> None:
    """In a task: adds to the events of its object at once.

    `bytes` are sent as they are, any other value as JSON.
    """
    imports().tasks.publish(*encoded_event(topic, value))


@dataclass(frozen=True)
class RunningTask:
    """Information about the current task."""

    owner: str
    """The id of the object that has started it."""
    key: str
    """Its name within that object."""
    attempt: int
    """The number of this run, from 1."""


def current_task() -> RunningTask:
    """Returns the task that this code runs in."""
    current = imports().tasks.current()
    if current is None:
        raise RuntimeError(
            "current_task() is for tasks: start the function with start_task or flow.task"
        )
    return RunningTask(current.owner.id, current.key, current.attempt)


def task_call(
    function: Callable[..., object], args: tuple[Any, ...], kwargs: dict[str, Any]
) -> Call:
    """Returns the call of a task of the running class."""
    _check_marked(function)
    cls = type(getattr(running(), "instance", None))
    name = function.__name__
    if getattr(cls, name, None) is not function:
        raise TypeError(
            f"{function.__qualname__} is no task of {cls.__name__}: "
            f"import the function itself into the module {cls.__module__}"
        )
    return own_method(cls, name).prepare(args, kwargs)


def _takes_self(function: Callable[..., object]) -> bool:
    return next(iter(inspect.signature(function).parameters), None) == "self"


def _check_marked(function: Callable[..., object]) -> None:
    if "task" not in marks_of(function):
        raise TypeError(
            f"{getattr(function, '__name__', function)} is no task: "
            "write @task above a function, and pass it without calling it"
        )


def _reply_name(reply: object) -> str:
    """A method that cannot take the reply would fail only when the work is done."""
    if inspect.ismethod(reply) and not reply.__name__.startswith("_"):
        cls: type = type(reply.__self__)
        hints = [parameter.annotation for parameter in parameters_of(cls, reply.__name__)]
        if len(hints) == 1 and is_reply(hints[0]):
            return wit_name(reply.__name__)
    raise TypeError(
        "`reply` is a public method of this object, "
        "such as self.done for `def done(self, outcome: Outcome[str])`"
    )
