"""The steps that a workflow awaits, and the scheduler that ends them.

```text
CREATED --first await--> WAITING --the host's `next`--> ENDED
                          |   ^
      no wanted branch    |   |   awaited again
      waits for it        v   |
                        SET_ASIDE
```

`abandon` leads from each state but ENDED to ABANDONED.

asyncio is imported late, so that a class without `async` methods does not contain it.
"""

import enum
import functools
import warnings
import weakref
from collections.abc import Callable, Coroutine, Generator
from contextvars import ContextVar
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Self, TypeVar

from .calls import milliseconds
from .errors import CallError, Cancelled
from .host import imports
from .runtime import place, refuse

if TYPE_CHECKING:
    from .runtime.workflow_loop import Branch, Wait, WorkflowLoop

T_co = TypeVar("T_co", covariant=True)

#: Whether the running code is in `Flow.compensate`, or was started there.
is_compensating = ContextVar("is_compensating", default=False)


class Kind(enum.Enum):
    #: a call or a task
    WORK = enum.auto()
    SLEEP = enum.auto()
    SIGNAL = enum.auto()


class _State(enum.Enum):
    CREATED = enum.auto()
    WAITING = enum.auto()
    SET_ASIDE = enum.auto()
    ENDED = enum.auto()
    ABANDONED = enum.auto()


class Step(Coroutine[Any, Any, T_co]):
    """A call, task, sleep or signal of a workflow.

    Like a coroutine, it begins when it is awaited, raced, or passed to a function such as
    `asyncio.gather`. Unlike one, it can be awaited again. A step that is neither awaited nor
    abandoned is an error.
    """

    def __init__(
        self,
        scheduler: "Scheduler",
        name: str,
        kind: Kind,
        begin: Callable[[], None],
        read: Callable[[Any], T_co | CallError],
    ) -> None:
        self.name = name
        """Its name in the workflow."""
        self._scheduler = scheduler
        self._kind = kind
        self._begin_in_host = begin
        self._read = read
        self._state = _State.CREATED
        self._created_at = scheduler.loop.tick()
        self._ended_at = 0
        self._limits: tuple[int | None, int | None] = (None, None)
        self._is_interruptible = False
        self._waits: list[Wait] = []
        #: for each branch that consists of this step alone, the wait that it runs
        self._runs: dict[object, Generator[Any, None, T_co]] = {}
        self._outcome: T_co | CallError
        scheduler.expect_use(self)

    def limit(self, *, attempts: int | None = None, timeout: timedelta | None = None) -> Self:
        """Sets the limits of a call or task, before it is awaited.

        After `attempts` failed ones the step pauses, until an operator retries it. `timeout` spans
        all attempts. Then the step is stopped, and raises `TimeoutError` unless it has succeeded.
        """
        if self._kind is not Kind.WORK or self._state is not _State.CREATED:
            refuse(f"the step `{self.name}`: limit is for a new call or task{place()}")
        if attempts is not None and attempts < 1:
            refuse(f"the step `{self.name}` needs at least 1 attempt{place()}")
        self._limits = (
            attempts or self._limits[0],
            self._limits[1] if timeout is None else milliseconds(timeout),
        )
        return self

    def interruptible(self) -> Self:
        """Lets a cancellation of the workflow stop a call or task, as it ends a sleep.

        A task may then have had a part of its effects.
        """
        if self._kind is not Kind.WORK or self._state is not _State.CREATED:
            refuse(f"the step `{self.name}`: interruptible is for a new call or task{place()}")
        self._is_interruptible = True
        return self

    def abandon(self) -> None:
        """Gives the step up for good, and cancels the tasks of asyncio that await it.

        Its task or child workflow is cancelled, and it takes no signal. The call of a method that
        has begun still gets its first attempt.
        """
        self._scheduler.note_use(self)
        if self._state in (_State.WAITING, _State.SET_ASIDE):
            imports().workflows.abandon(self.name)
        if self._state is not _State.ENDED:
            self._state = _State.ABANDONED
        for wait in self._waits:
            wait.cancel()

    def __await__(self) -> Generator[Any, None, T_co]:
        import asyncio

        if self._state is not _State.ENDED:
            wait = self._add_wait()
            try:
                yield from wait
            except asyncio.CancelledError:
                # A sleep or signal is only set aside, so that it stays usable.
                if self._kind is Kind.WORK and self._waits == [wait]:
                    self._give_up()
                raise
            finally:
                self._remove_wait(wait)

        if isinstance(self._outcome, CallError):
            self._scheduler.loop.note_setback()
            # The timeout of a signal is an ordinary event, which excuses no forgotten step.
            if self._kind is Kind.WORK or isinstance(self._outcome, Cancelled):
                self._scheduler.note_failure()
            raise self._outcome
        return self._outcome

    def __hash__(self) -> int:
        # A set of steps must have the same order in each replay, and their addresses differ.
        return self._created_at

    def send(self, value: None, /) -> Any:
        """For asyncio, which runs the step as a coroutine."""
        if self._state is _State.ABANDONED:
            import asyncio

            raise asyncio.CancelledError
        return self._run().send(value)

    def throw(self, *error: Any) -> Any:
        """For asyncio, which cancels the step as a coroutine."""
        self._scheduler.note_use(self)
        return self._run().throw(*error)

    def close(self) -> None:
        """The name that a coroutine has for `abandon`."""
        self.abandon()

    def _run(self) -> Generator[Any, None, T_co]:
        return self._runs.setdefault(self._scheduler.loop.branch(), self.__await__())

    def _add_wait(self) -> "Wait":
        """Begins the step if need be, and returns a future that ends with it."""
        loop = self._scheduler.loop
        if self._state is _State.ABANDONED:
            refuse(
                f"the step `{self.name}` is awaited after it was abandoned or cancelled{place()}"
            )
        if self._state is _State.CREATED:
            self._scheduler.note_use(self)
        is_work = self._kind is Kind.WORK and not self._is_interruptible
        wait = loop.wait_for_step(self.name, is_work, is_compensating.get())
        if self._state is _State.CREATED:
            self._begin()

        if self._state is _State.ENDED:
            loop.ended_at[wait] = self._ended_at
            wait.set_result(None)
        self._waits.append(wait)
        self._scheduler.changed.add(self.name)
        return wait

    def _remove_wait(self, wait: "Wait") -> None:
        self._waits.remove(wait)
        self._scheduler.changed.add(self.name)

    def _begin(self) -> None:
        self._begin_in_host()
        if self._limits != (None, None):
            imports().workflows.limit(self.name, *self._limits)
        if self._is_interruptible:
            imports().workflows.allow_interruption(self.name)
        self._state = _State.WAITING
        self._scheduler.unfinished[self.name] = self

    def _give_up(self) -> None:
        """Its branch is cancelled. After a failure, the host decides whether the step goes on."""
        if self._state is _State.WAITING and self._scheduler.loop.has_setback:
            imports().workflows.leave(self.name)
            self._state = _State.SET_ASIDE
        else:
            self.abandon()

    def _update(self, unwanted: "dict[Wait, str]") -> None:
        """Sets the step aside or resumes it. Work that may undo something always goes on."""
        is_wanted = any(
            wait not in unwanted or (wait.is_shielded and wait.is_work) for wait in self._waits
        )
        if self._state is _State.WAITING and not is_wanted:
            imports().workflows.set_aside(self.name)
            self._state = _State.SET_ASIDE
        elif self._state is _State.SET_ASIDE and is_wanted:
            imports().workflows.resume(self.name)
            self._state = _State.WAITING

    def _cancel(self, outcome: Any) -> None:
        if self._state in (_State.WAITING, _State.SET_ASIDE):
            imports().workflows.abandon(self.name)
            self._end(outcome)

    def _end(self, outcome: Any) -> None:
        del self._scheduler.unfinished[self.name]
        self._outcome = self._read(outcome)
        self._state = _State.ENDED
        self._ended_at = self._scheduler.loop.tick()
        for wait in self._waits:
            if not wait.done():
                wait.set_result(None)


class Scheduler:
    """Runs the branches of one turn. Whenever all wait, it ends one step.

    `next_completion` returns the end of a step from the host, or ends the turn.
    """

    def __init__(self, loop: "WorkflowLoop", next_completion: Callable[[], Any]) -> None:
        self.loop = loop
        #: the steps that have begun, and that the host has not ended
        self.unfinished: dict[str, Step[Any]] = {}
        #: the steps whose waits have changed since the host was told
        self.changed: set[str] = set()
        self._next_completion = next_completion
        self._unwanted: dict[Wait, str] = {}
        #: the description of each step that nothing has awaited yet, by the time of its creation
        self._unused: dict[int, tuple[str, weakref.ref[Step[Any]]]] = {}
        #: the descriptions of steps and coroutines that nothing can await any more
        self._dropped: list[str] = []
        self._watch_coroutines()

    def expect_use(self, step: Step[Any]) -> None:
        what = f"the step `{step.name}`{place()}"
        reference = weakref.ref(step, lambda _: self._dropped.append(what))
        self._unused[step._created_at] = what, reference

    def note_use(self, step: Step[Any]) -> None:
        self._unused.pop(step._created_at, None)

    def note_failure(self) -> None:
        """The failure may keep the running branch from awaiting what it has prepared."""
        self._unused.clear()
        if branch := self.loop.branch():
            branch.interrupted_at = self.loop.tick()

    def run(self, branch: "Branch") -> None:
        """Runs all branches until this one has ended."""
        self.loop.run_forever()
        while not branch.done():
            self._refuse_dropped()
            self._update_steps()
            completion = self._next_completion()
            step = self.unfinished[completion.step]
            step._end(completion.outcome)
            if isinstance(step._outcome, Cancelled):
                self._expect_cancellations(completion.outcome)
            self.loop.run_forever()

    async def race(self, members: tuple[Any, ...]) -> Any:
        """Returns or raises what the first member ends with."""
        import asyncio

        entries: dict[Any, Any] = {}
        try:
            for member in members:
                is_step = isinstance(member, Step)
                entries[member._add_wait() if is_step else asyncio.ensure_future(member)] = member
            winner = await self.loop.first(list(entries))
        finally:
            for future, member in entries.items():
                if isinstance(member, Step):
                    member._remove_wait(future)
        return await (entries[winner] if isinstance(entries[winner], Step) else winner)

    def refuse_unawaited(self) -> None:
        """Ends the turn if a result would hide a step or a failure that nothing has awaited."""
        self._dropped += [what for what, _ in self._unused.values()]
        self._refuse_dropped()

        for error, where in self.loop.unseen_failures():
            if not isinstance(error, Cancelled):
                step = error.step if isinstance(error, CallError) else None
                what = f"the step `{step}`" if step else "a task of asyncio"
                refuse(
                    f"{what}{where} has failed, and was never awaited; await its task, "
                    f"call the task's result(), or abandon it in time: {error!r}"
                )

        losers = self.loop.unwanted(self.loop.losers)
        for branch in self.loop.branches:
            body: Any = branch.get_coro()
            is_step = isinstance(body, Step)
            if branch.done():
                is_open = is_step and not branch.is_observed and not branch.cancelled()
            else:
                is_open = branch not in losers
            if is_open and not branch.is_left_over():
                what = f"the step `{body.name}`" if is_step else body.__qualname__
                refuse(
                    f"the workflow ends, but {what}{branch.place} was never awaited; "
                    "await its task of asyncio, or cancel that to abandon it"
                )

    def finish(self) -> None:
        """Cancels the remaining branches, and runs their `except` and `finally` blocks."""
        self._update_steps()
        # Parents go first, because their blocks may still need their children.
        while remaining := self.loop.orphans():
            self.loop.losers.clear()
            self.loop.survivors.clear()
            for branch in remaining:
                if not branch.cancelling():
                    branch.cancel()
            for branch in remaining:
                self.run(branch)
        self.run(self.loop.create_task(self.loop.shutdown_asyncgens()))
        self._refuse_dropped()

        for step in self.unfinished.values():
            if step._state is _State.WAITING:
                imports().workflows.set_aside(step.name)

    def _expect_cancellations(self, outcome: Any) -> None:
        """The host returns cancelled steps one by one, and the first may cancel the other branches.

        Those must still get `Cancelled`, or their `except CallError` would undo nothing.
        """
        for step in self.unfinished.values():
            for wait in step._waits:
                if step._state is _State.WAITING and not (wait.is_work or wait.on_cancel):
                    wait.on_cancel = functools.partial(step._cancel, outcome)

    def _update_steps(self) -> None:
        """Tells the host which steps the workflow waits for."""
        unwanted = self.loop.unwanted_waits(self.loop.losers)
        # The other members of a `gather` that has failed go on, as always in asyncio. But nothing
        # would get the signals that they take.
        for wait, name in self.loop.unwanted_waits(self.loop.survivors).items():
            if not wait.done() and self.unfinished[name]._kind is Kind.SIGNAL:
                unwanted[wait] = name

        self.changed.update(name for _, name in unwanted.items() ^ self._unwanted.items())
        self._unwanted = unwanted
        for name in sorted(self.changed):
            if step := self.unfinished.get(name):
                step._update(unwanted)
        self.changed.clear()

    def _refuse_dropped(self) -> None:
        for what in self._dropped:
            refuse(f"{what} was never awaited; write `await` before it, or abandon() a step")

    def _watch_coroutines(self) -> None:
        """Python only warns of an `async` function that is called without `await`."""
        show = warnings.showwarning
        suffix = " was never awaited"

        def note(message: Warning | str, *args: Any, **kwargs: Any) -> None:
            if str(message).endswith(suffix):
                self._dropped.append(f"the {str(message).removesuffix(suffix)}{place()}")
            else:
                show(message, *args, **kwargs)

        warnings.simplefilter("always", RuntimeWarning)
        warnings.showwarning = note
