"""Workflows: methods that wait for days, while their object answers other calls.

Each turn runs the method from its beginning, in an event loop of its own. When nothing else can
run, the module `steps` asks the host for the next step that ends. The host returns the recorded
ends in their order, so concurrent code takes the same path in each turn. If no step can end yet,
the host ends the turn inside that call, and no `finally` block runs.

asyncio is imported late, so that a class without `async` methods does not contain it.
"""

import copy
import functools
import inspect
import sys
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta
from typing import Any, Concatenate, NoReturn, ParamSpec, TypeVar, cast, overload

from . import runtime, step_values
from .calls import addressed, due_of, milliseconds, own_method
from .captures import Captures
from .classes import marked
from .errors import CallError, MethodError, members_of
from .field_map import Released, text_of
from .host import imports
from .outcomes import Workflow
from .runtime import randomness
from .state import ObjectState
from .steps import Kind, Scheduler, Step, is_compensating
from .tasks import task_call

P = ParamSpec("P")
S = TypeVar("S")
T = TypeVar("T")


class Flow:
    """The steps of a workflow.

    Each has a name that is unique in the workflow, and takes effect once.

    A step that is awaited raises `CallError` for the error of its method or task, for its timeout,
    and as `Cancelled` if the workflow is cancelled. After any other failure the host repeats it,
    and finally pauses it. `asyncio.gather`, `wait` and `TaskGroup` run several steps at once.

    A cancellation does not stop the calls and tasks that begin in an `except` or `finally` block.
    """

    def __init__(self, state: ObjectState, method: str) -> None:
        from .runtime.workflow_loop import WorkflowLoop

        self._state = state
        self._method = method
        self._host = imports().workflows
        self._guard = _StateGuard(state)
        self._scheduler = Scheduler(WorkflowLoop(), self._next_completion)

    @property
    def id(self) -> str:
        """The id of this workflow, for `signal` and `cancel_workflow`."""
        return cast(str, self._host.id())

    def step(self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Runs a function once, and returns a copy of its result in this turn and all later ones.

        It is not awaited. The function can read and change the state, read the configuration, emit
        and send messages. Its `MethodError` is recorded like a result, and its changes until then
        stay. Any other exception ends the turn, which stores nothing.

        The workflow pauses if the recorded result does not fit the function's annotation.
        """
        self._guard.save_loose_changes()
        _flush_output()
        recorded = self._host.begin_step(name)
        if recorded is None:
            body = functools.partial(function, *args, **kwargs)
            with _uncatchable(f"the step {name}: "), self._guard.in_step(name, body):
                recorded = step_values.record(body)
            _flush_output()
            self._host.end_step(recorded)
        try:
            return cast(T, step_values.replay(name, recorded, function))
        except MethodError:
            self._host.note_failure()
            self._scheduler.loop.note_setback()
            raise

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
    def call(
        self,
        name: str,
        method: Callable[P, Workflow[T] | Awaitable[T]],
        /,
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> Step[T]: ...
    @overload
    def call(
        self, name: str, method: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs
    ) -> Step[T]: ...
    def call(
        self, name: str, method: Callable[..., object], /, *args: Any, **kwargs: Any
    ) -> Step[Any]:
        """Calls a method or workflow of any object, exactly once.

        ```python
        await flow.call("reserve", remote(Stock, "tea").reserve, 2)
        ```
        """
        callee = addressed(method)
        call = callee.prepare(args, kwargs)
        return Step(
            self._scheduler,
            name,
            Kind.WORK,
            lambda: self._host.call(name, callee.object_ref, call.method, call.payload),
            lambda outcome: step_values.of_call(name, outcome, call),
        )

    @overload
    def task(
        self, name: str, function: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs
    ) -> Step[T]: ...
    @overload
    def task(
        self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs
    ) -> Step[T]: ...
    def task(
        self, name: str, function: Callable[..., object], /, *args: Any, **kwargs: Any
    ) -> Step[Any]:
        """Runs a function with `@task`, at least once, and returns its result.

        ```python
        await flow.task("charge", charge, total).limit(attempts=5, timeout=timedelta(hours=1))
        ```
        """
        call = task_call(function, args, kwargs)
        return Step(
            self._scheduler,
            name,
            Kind.WORK,
            lambda: self._host.run_task(name, call.method, call.payload),
            lambda outcome: step_values.of_call(name, outcome, call),
        )

    def sleep(self, name: str, time: timedelta | datetime) -> Step[None]:
        """Waits for a duration, or until a time."""
        return Step(
            self._scheduler,
            name,
            Kind.SLEEP,
            lambda: self._host.sleep(name, due_of(time)),
            lambda outcome: step_values.of_wait(name, outcome, Any),
        )

    @overload
    def signal(
        self,
        name: str,
        expected: type[T],
        *,
        timeout: timedelta | None = None,
        step: str | None = None,
    ) -> Step[T]: ...
    @overload
    def signal(
        self, name: str, *, timeout: timedelta | None = None, step: str | None = None
    ) -> Step[Any]: ...
    def signal(
        self,
        name: str,
        expected: Any = Any,
        *,
        timeout: timedelta | None = None,
        step: str | None = None,
    ) -> Step[Any]:
        """Waits for a signal, and returns its value, which must have the type `expected`.

        One that came earlier counts. Raises `TimeoutError` after `timeout`. The step has the name
        of the signal; to wait for it again, give another one in `step`.
        """
        step_name = step or name
        patience = None if timeout is None else milliseconds(timeout)
        return Step(
            self._scheduler,
            step_name,
            Kind.SIGNAL,
            lambda: self._host.await_signal(step_name, name, patience),
            lambda outcome: step_values.of_wait(step_name, outcome, expected),
        )

    async def race(self, first: Awaitable[T], /, *others: Awaitable[T]) -> T:
        """Returns or raises what the first of several steps, coroutines or tasks ends with.

        The losers are set aside: they take no signal, and a failed attempt is not repeated.
        Awaiting or racing one again resumes it, so the rounds of a loop can share a deadline.
        `asyncio.wait` and `asyncio.as_completed` do the same with the tasks that they leave.
        """
        return cast(T, await self._scheduler.race((first, *others)))

    @contextmanager
    def compensate(self) -> Iterator[None]:
        """Holds a cancellation back until the end of a `with` block.

        Sleeps and signals need that, and children that follow no failure. A cancellation stops no
        call or task.
        """
        self._host.begin_compensation()
        before = is_compensating.set(True)
        try:
            yield
        finally:
            is_compensating.reset(before)
            self._host.end_compensation()

    def patched(self, name: str) -> bool:
        """Whether this workflow takes the new path of the change with this name.

        It is False for one that has passed this place in older code.
        """
        return bool(self._host.patched(name))

    def removed(self, name: str) -> None:
        """Stands where older code had a step. If this workflow has begun it, it is abandoned."""
        _flush_output()
        self._host.removed(name)

    def renamed(self, old: str, new: str) -> None:
        """Stands before the step `new`, which continues the step `old` or gets its outcome."""
        self._host.renamed(old, new)

    def continue_as_new(self, /, *args: Any, **kwargs: Any) -> NoReturn:
        """Runs the workflow again with these arguments and an empty journal.

        It keeps its id, its caller and its waiting signals. This run ends as with `return`, so its
        `finally` blocks run first.
        """
        branch = self._scheduler.loop.branch()
        if branch is None or branch.parent or self._guard.is_in_step:
            runtime.refuse(
                "call continue_as_new in the workflow itself, "
                f"not in a step or a task of asyncio{runtime.place()}"
            )
        with _uncatchable("continue_as_new: "):
            call = own_method(type(self._state.instance), self._method).prepare(args, kwargs)
        raise _ContinueAsNew(call.payload)

    def _next_completion(self) -> Any:
        self._guard.before_wait()
        _flush_output()
        return self._host.next()


class _ContinueAsNew(BaseException):
    """Unwinds a workflow, past `except Exception`. The argument is the payload of the next run."""


class _StateGuard:
    """Keeps the state of an object within the steps of its workflow.

    The state is unloaded after each step that runs, so replayed steps and waits have nothing to
    save. That ends with the first use outside a step, after which the host allows no wait.
    """

    def __init__(self, state: ObjectState) -> None:
        self._state = state
        self.is_in_step = False
        self._is_used_outside = False
        #: what the steps since the last wait have left of each field
        self._released: dict[str, Released] = {}
        #: describes a step that has changed a variable of the workflow
        self._unrecorded: str | None = None
        state.remember_defaults()
        state.on_access = self._note_access

    @contextmanager
    def in_step(self, name: str, body: object) -> Iterator[None]:
        captures = Captures(body, self._state.instance)
        self.is_in_step = True
        yield
        self._state.save()
        if not self._is_used_outside:
            self._released |= self._state.release()
            if changed := captures.changed():
                self._unrecorded = f"the step `{name}`{runtime.place()} has changed {changed}"
        self.is_in_step = False

    def before_wait(self) -> None:
        """Refuses changes that the next turn would not see."""
        if self._unrecorded:
            runtime.refuse(f"{self._unrecorded}, which a replay skips; return the value instead")
        self.refuse_escaped_changes()
        self.save_loose_changes()

    def save_loose_changes(self) -> None:
        """The host must see that changes were made outside of steps."""
        if self._is_used_outside:
            with _uncatchable():
                self._state.save()

    def refuse_escaped_changes(self) -> None:
        """A change through a reference that has outlived its step would be lost."""
        while self._released:
            field, (codec, value, text) = self._released.popitem()
            if text_of(field, codec, value) != text:
                runtime.refuse(
                    f"a variable shares its value with the field {field}, and was changed after "
                    "the step; change the attribute in flow.step, or store a copy with flow.set"
                )

    def _note_access(self, what: str) -> None:
        if not self.is_in_step and not self._is_used_outside:
            self._is_used_outside = True
            imports().workflows.note_access(what + runtime.place())


def workflow(
    method: Callable[Concatenate[S, Flow, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[S, P], Workflow[T]]:
    """Marks `async def checkout(self, flow: Flow, ...)` as a workflow.

    Callers pass only the arguments after `flow`.

    The method runs again from its beginning after each wait, and gets the same times and random
    numbers. It uses its attributes and the configuration in steps only, or after its last wait. Its
    changes are stored even if it raises a `MethodError`.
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

    Without a workflow, it becomes a dead letter.
    """
    imports().workflows.signal(name, step_values.text_of(f"the signal {name}", value), workflow)


def cancel_workflow(id: str | None = None) -> None:
    """Cancels all workflows of this object, or the one with this id.

    Its calls and tasks go on, and its children are cancelled too. Its next sleep, signal or
    interruptible step raises `Cancelled`, and later steps work.
    """
    imports().workflows.cancel(id)


def run_turn(state: ObjectState, name: str, method: Callable[[Flow], Coroutine[Any, Any, T]]) -> T:
    """Runs a workflow until it ends. If it waits or continues as new, this does not return."""
    host = imports().workflows
    flow = Flow(state, name)
    scheduler = flow._scheduler
    host.enter()
    randomness.draw_from_host()
    main = scheduler.loop.create_task(method(flow))
    scheduler.run(main)

    raised = main.exception()
    errors = members_of(raised) if raised else []
    _raise_bugs(errors)
    failure = next((error for error in errors if not isinstance(error, _ContinueAsNew)), None)
    if not failure:
        scheduler.refuse_unawaited()
    scheduler.finish()
    _raise_bugs([error for error, _ in scheduler.loop.unseen_failures()])
    flow._guard.refuse_escaped_changes()
    _flush_output()
    if not raised:
        return cast(T, main.result())

    state.save()
    if not failure:
        host.continue_as_new(errors[0].args[0])
    elif step := _failed_step(failure):
        host.propagate(step)
    raise failure or raised


def _raise_bugs(errors: list[BaseException]) -> None:
    """A bug in one branch must not be hidden by the failure of a step beside it."""
    for error in (member for group in errors for member in members_of(group)):
        if not isinstance(error, MethodError | _ContinueAsNew) and not _failed_step(error):
            raise error


def _failed_step(error: BaseException) -> str | None:
    return error.step if isinstance(error, CallError) else None


def _flush_output() -> None:
    """The host tells new log lines from replayed ones by when it gets them."""
    sys.stdout.flush()
    sys.stderr.flush()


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
