"""Tasks: work outside of the turn, whose outcome a method of the object gets later."""

import inspect
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, ParamSpec, TypeVar, overload

from .calls import Call, name_of_reply, own_method
from .classes import F, marked, marks_of
from .external_calls import External
from .host import imports
from .names import wit_name
from .outcomes import Outcome
from .state import note_write, running

P = ParamSpec("P")
T = TypeVar("T")
ReplyMethod = Callable[[Outcome[T]], object]


def task(function: F) -> F:
    """Marks a function that runs for minutes beside an object, without its state.

    `start_task` and `Flow.task` start it.

    It is a static method, or a function that the module of the class defines or imports. It may be
    `async`. A `MethodError` is its outcome. After any other exception or a crash it runs again, and
    an HTTP request that it repeats unchanged keeps its `Idempotency-Key`.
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
    name = _name_of_task(function)
    reply_name = reply and name_of_reply(reply)

    def start(*args: Any, **kwargs: Any) -> None:
        # Without a state this is a unit test, in which nothing starts, or a function, which the
        # host rejects.
        payload = task_call(function, args, kwargs).payload if running() else b""
        note_write()
        imports().tasks.start(wit_name(name), payload, key, reply_name)

    return start


def cancel_task(key: str) -> None:
    """Cancels a task of this object, if this method succeeds.

    Unless the task has finished, its reply has the error `Cancelled`.
    """
    imports().tasks.cancel(key)


@dataclass(frozen=True)
class RunningTask:
    """Information about the current task."""

    id: str
    """Unique in the cluster, and the same in all attempts: the base for an `Idempotency-Key`."""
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
    return RunningTask(current.id, current.owner.id, current.key, current.attempt)


def task_call(
    function: Callable[..., object], args: tuple[Any, ...], kwargs: dict[str, Any]
) -> Call:
    """Returns the call of a task of the running class."""
    if isinstance(function, External):
        return function.as_task(args, kwargs)

    name = _name_of_task(function)
    cls = type(getattr(running(), "instance", None))
    if getattr(cls, name, None) is not function:
        raise TypeError(
            f"{function.__qualname__} is no task of {cls.__name__}: "
            f"import the function itself into the module {cls.__module__}"
        )
    return own_method(cls, name).prepare(args, kwargs)


def _takes_self(function: Callable[..., object]) -> bool:
    return next(iter(inspect.signature(function).parameters), None) == "self"


def _name_of_task(function: Callable[..., object]) -> str:
    if isinstance(function, External):
        return function.name
    if "task" not in marks_of(function):
        raise TypeError(
            f"{getattr(function, '__name__', function)} is no task: "
            "write @task above a function, and pass it without calling it"
        )
    return function.__name__
