"""Workflows: methods that wait for days, while their object answers other calls.

Each turn runs the method from its beginning, in an event loop of its own. A step that waits is a
future. When nothing else can run, the loop asks the host for the next step that ends. The host
returns the recorded ends in their order, so concurrent code takes the same path in each turn. If no
step can end yet, the host ends the turn inside that call, and no `finally` block runs.

asyncio is imported late, so that a class without `async` methods does not contain it.
"""

import copy
import functools
import inspect
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta
from typing import Any, Concatenate, ParamSpec, TypeVar, cast, overload

from . import json_text, runtime
from .calls import Call, addressed, due_of, milliseconds
from .classes import marked
from .composite_codecs import is_tag
from .errors import CallError, MethodError, ValueMismatch, members_of
from .host import imports
from .outcomes import Workflow, exception_of, method_error, returned_error, tagged_payload
from .state import ObjectState
from .tasks import task_call
from .values import SELF_DESCRIBING, codec_of

P = ParamSpec("P")
S = TypeVar("S")
T = TypeVar("T")

# The tag of the value of a step that has raised a `MethodError`.
_ERROR_TAG = "error"


class Flow:
    """The steps of a workflow.

    Each has a name that is unique in the workflow, and takes effect once.

    A step that is awaited raises `CallError` if it fails, and its subclass `Cancelled` if the
    workflow is cancelled meanwhile. `asyncio.gather`, `wait` and `TaskGroup` run several at once.
    """

    def __init__(self, state: ObjectState) -> None:
        self._state = state
        self._host = imports().workflows
        #: the number of steps that have ended, and for each task of asyncio the number of its last
        #: one
        self._ends = 0
        self._last_ends: dict[object, int] = {}
        #: the future of each step whose end the host has not returned yet
        self._waiting: dict[str, Any] = {}

    @property
    def id(self) -> str:
        """The id of this workflow, for `signal` and `cancel_workflow`."""
        return cast(str, self._host.id())

    def step(self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Runs a function once, and returns a copy of its result in this turn and all later ones.

        It is not awaited. The function can change the state, emit, send messages, and read the time
        and random numbers. Its `MethodError` is recorded like a result, and its changes until then
        stay. Any other exception ends the turn, which stores nothing.
        """
        with _uncatchable(f"the step {name}: "):
            self._state.save()
            recorded = self._host.begin_step(name)
            if recorded is None:
                recorded = _record(functools.partial(function, *args, **kwargs))
                self._state.save()
                self._host.end_step(recorded)
            tree = json_text.parse(recorded)
            if not is_tag(tree) or tree["$type"] != _ERROR_TAG:
                return cast(T, SELF_DESCRIBING.decode(tree))
        raise method_error(tree["$value"])

    def set(self, name: str, /, **attributes: object) -> None:
        """A step that assigns attributes of the object: `flow.set("paid", status=Status.PAID)`.

        It is not awaited.
        """

        def assign() -> None:
            # Later turns skip this step, so a variable of the workflow must not share its value
            # with an attribute.
            for attribute, value in copy.deepcopy(attributes).items():
                setattr(self._state.instance, attribute, value)

        self.step(name, assign)

    @overload
    async def call(
        self,
        name: str,
        method: Callable[P, Workflow[T] | Awaitable[T]],
        /,
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T: ...
    @overload
    async def call(
        self, name: str, method: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs
    ) -> T: ...
    async def call(
        self, name: str, method: Callable[..., object], /, *args: Any, **kwargs: Any
    ) -> Any:
        """Calls a method or workflow of any object, exactly once.

        ```python
        await flow.call("reserve", remote(Stock, "tea").reserve, 2)
        ```
        """
        callee = addressed(method)
        call = callee.prepare(args, kwargs)
        self._host.call(name, callee.object_ref, call.method, call.payload)
        return call.result(await self._end_of(name, call), is_json=True)

    @overload
    async def task(
        self, name: str, function: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs
    ) -> T: ...
    @overload
    async def task(
        self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs
    ) -> T: ...
    async def task(
        self, name: str, function: Callable[..., object], /, *args: Any, **kwargs: Any
    ) -> Any:
        """Runs a function with `@task`, at least once, and returns its result."""
        call = task_call(function, args, kwargs)
        self._host.run_task(name, call.method, call.payload)
        return call.result(await self._end_of(name, call), is_json=True)

    async def sleep(self, name: str, time: timedelta | datetime) -> None:
        """Waits for a duration, or until a time."""
        self._host.sleep(name, due_of(time))
        await self._end_of(name)

    @overload
    async def signal(
        self,
        name: str,
        expected: type[T],
        *,
        timeout: timedelta | None = None,
        step: str | None = None,
    ) -> T: ...
    @overload
    async def signal(
        self, name: str, *, timeout: timedelta | None = None, step: str | None = None
    ) -> Any: ...
    async def signal(
        self,
        name: str,
        expected: Any = Any,
        *,
        timeout: timedelta | None = None,
        step: str | None = None,
    ) -> Any:
        """Waits for a signal, and returns its value, which must have the type `expected`.

        One that came earlier counts. Raises `TimeoutError` after `timeout`. The step has the name
        of the signal; to wait for it again, give another one in `step`.
        """
        step = step or name
        self._host.await_signal(step, name, None if timeout is None else milliseconds(timeout))
        payload = await self._end_of(step)
        with _uncatchable(f"the signal {name}: "):
            value = SELF_DESCRIBING.decode(json_text.parse(payload or b"null"))
            if expected is not Any:
                codec_of(expected).encode(value)
            return value

    async def race(self, *steps: Awaitable[T]) -> T:
        """Returns or raises what the first of several steps ends with.

        The others are abandoned: a task is cancelled, and a signal is left for a later step. A call
        still takes effect.
        """
        import asyncio

        futures = [asyncio.ensure_future(step) for step in steps]
        try:
            await asyncio.wait(futures, return_when=asyncio.FIRST_COMPLETED)
            # Steps that have begun before the race may all have ended by now.
            ended = [future for future in futures if future.done()]
            return min(ended, key=lambda future: self._last_ends.get(future, self._ends)).result()
        finally:
            for future in futures:
                future.cancel()

    async def _end_of(self, name: str, call: Call | None = None) -> bytes:
        import asyncio

        self._waiting[name] = asyncio.get_running_loop().create_future()
        outcome = await self._waiting[name]
        self._ends += 1
        self._last_ends[asyncio.current_task()] = self._ends
        if not isinstance(outcome, imports().Err):
            return cast(bytes, outcome.value)
        error = exception_of(
            f"the step {name}", outcome.value, call.failure if call else returned_error
        )
        error.step = name
        raise error

    def _deliver_next(self) -> None:
        """Ends one step, or the turn."""
        for name in [name for name, future in self._waiting.items() if future.cancelled()]:
            del self._waiting[name]
            self._host.abandon(name)
        # The host rejects changes outside of steps, so it must see them.
        with _uncatchable():
            self._state.save()
        completion = self._host.next()
        self._waiting.pop(completion.step).set_result(completion.outcome)


def workflow(
    method: Callable[Concatenate[S, Flow, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[S, P], Workflow[T]]:
    """Marks `async def checkout(self, flow: Flow, ...)` as a workflow.

    Callers pass only the arguments after `flow`.

    The method runs again from its beginning after each wait. So it changes its object in steps
    only, or after its last wait, and decides by its arguments and the results of steps. Its changes
    are stored even if it raises a `MethodError`.
    """
    if not inspect.iscoroutinefunction(method) or len(inspect.signature(method).parameters) < 2:
        raise TypeError(
            f"a workflow has the form `async def {method.__name__}(self, flow: Flow, ...)`"
        )

    # Without the check, a direct call would only create a coroutine that never runs.
    @functools.wraps(method)
    def checked(self: Any, flow: Any = None, /, *args: Any, **kwargs: Any) -> Any:
        if not isinstance(flow, Flow):
            raise TypeError(
                f"{method.__qualname__} is a workflow: "
                "start it with message or flow.call, or in a test with a server"
            )
        return method(self, flow, *args, **kwargs)

    return cast("Callable[Concatenate[S, P], Workflow[T]]", marked(checked, "workflow"))


def signal(name: str, value: object = None, *, workflow: str | None = None) -> None:
    """Sends a signal to all workflows of this object, or to the one with this id.

    Without a workflow, it is dropped.
    """
    imports().workflows.signal(name, _text(f"the signal {name}", value), workflow)


def cancel_workflow(id: str | None = None) -> None:
    """Cancels all workflows of this object, or the one with this id.

    Its current wait raises `Cancelled`, and later steps work.
    """
    imports().workflows.cancel(id)


def run_turn(state: ObjectState, method: Callable[[Flow], Coroutine[Any, Any, T]]) -> T:
    """Runs a workflow until it waits, in which case this does not return, or ends."""
    from .runtime.event_loop import run_workflow

    flow = Flow(state)
    state.is_workflow = True
    try:
        return run_workflow(method(flow), flow._deliver_next)
    except Exception as raised:
        errors = members_of(raised)
    # A bug in a `TaskGroup` must not be hidden by a failure beside it.
    for error in errors:
        if not isinstance(error, MethodError) and not _failed_step(error):
            raise error
    state.save()
    if step := _failed_step(errors[0]):
        imports().workflows.propagate(step)
    raise errors[0]


def _failed_step(error: Exception) -> str | None:
    return error.step if isinstance(error, CallError) else None


def _record(function: Callable[[], object]) -> bytes:
    try:
        result = function()
    except MethodError as error:
        return json_text.write({"$type": _ERROR_TAG, "$value": tagged_payload(error)})
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("its function cannot be async; wait with flow.task or flow.call")
    return _text("its result", result)


def _text(what: str, value: object) -> bytes:
    try:
        return json_text.write(SELF_DESCRIBING.encode(value))
    except ValueMismatch as error:
        raise error.within(what) from None


@contextmanager
def _uncatchable(during: str = "") -> Iterator[None]:
    """Ends the turn after an exception that is not recorded.

    A workflow that caught it could take another path in its next turn.
    """
    try:
        yield
    except BaseException as error:
        runtime.fail(error, during)
        raise
