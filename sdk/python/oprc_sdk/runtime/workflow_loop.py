"""The event loop of a workflow, which knows what each task of asyncio waits for.

Such a task is called a branch here, because a task of oprc is something else. A branch that has
lost a race is *unwanted*, with all that it has started, whenever no other branch waits for it. The
module `steps` sets the steps of unwanted branches aside, so that they take no signal.

The host decides what the cancellation of a workflow interrupts. asyncio also cancels branches, for
example the others in a `TaskGroup` with a failure. A branch that has had a *setback*, which is any
failure or cancellation, may be undoing something. It is then cancelled by the rule of the host: at
its next sleep or signal.

asyncio has no public way to ask what a future waits for. This module reads `_fut_waiter`,
`_children` and `_log_traceback`, in the one version of Python that a component contains.
"""

import asyncio
import functools
import inspect
import itertools
import sys
from collections.abc import Awaitable, Callable, Generator, Iterable, KeysView
from typing import Any, NoReturn, Self

from .call_stack import place
from .event_loop import EventLoop, Events
from .failures import refuse

Future = asyncio.Future[Any]

_NO_TIMERS = (
    "a workflow cannot use timers or HTTP clients; wait with flow.sleep, limit a wait with "
    "flow.race or the timeout of its step, and send requests in flow.task"
)


class Branch(asyncio.Task[Any]):
    """A task of asyncio in a workflow."""

    def __init__(self, loop: "WorkflowLoop", coroutine: Any, **options: Any) -> None:
        self.begun_at = loop.tick()
        self.place = place()
        self.parent = loop.branch()
        self.children: list[Branch] = []
        #: the branches whose ends it has asked for, as a `TaskGroup` does
        self.watched: list[Branch] = []
        #: whether any code has waited for it, or has asked for its result
        self.is_observed = False
        #: whether it was cancelled while it could not be, and so ends at its next other step
        self.is_cancel_due: bool = bool(self.parent and self.parent.is_cancel_due)
        self.has_setback: bool = bool(
            self.is_cancel_due and self.parent and self.parent.has_setback
        )
        #: when a failure last interrupted its code, which may have kept it from awaiting a child
        self.interrupted_at = 0
        self._workflow_loop = loop
        super().__init__(coroutine, loop=loop, **options)

        super().add_done_callback(loop.note_end)
        if self.parent:
            self.parent.children.append(self)

    def __hash__(self) -> int:
        # A set of tasks must have the same order in each replay, and their addresses differ.
        return self.begun_at

    def __await__(self) -> Generator[Any, None, Any]:
        self.is_observed = True
        return super().__await__()

    def result(self) -> Any:
        self.is_observed = True
        return super().result()

    def cancel(self, msg: Any = None) -> bool:
        """Takes effect after the steps with which the branch may undo something."""
        self.is_observed = True
        # No code follows in a branch that is a step itself.
        if not inspect.iscoroutine(self.get_coro()):
            return super().cancel(msg)

        awaited = _reachable([self], lambda one: _awaited(one) if self._stands_for(one) else ())
        waits = [one for one in awaited if isinstance(one, Wait)]
        has_work = self.has_setback and any(wait.is_work for wait in waits)
        if not has_work and not any(wait.is_shielded or wait.on_cancel for wait in waits):
            self.has_setback = True
            return super().cancel(msg)

        for one in awaited:
            if isinstance(one, Branch) and self._stands_for(one):
                one.is_cancel_due = True
                one.has_setback |= self.has_setback
        for wait in waits:
            if wait.on_cancel:
                wait.on_cancel()
        return True

    def uncancel(self) -> int:
        self.is_cancel_due = False
        return super().uncancel()

    def _stands_for(self, future: Future) -> bool:
        """A helper that does work of its own decides about its cancellation itself."""
        if future is self or not isinstance(future, Branch):
            return True
        return self.has_setback or not inspect.iscoroutine(future.get_coro())

    def add_done_callback(self, callback: Callable[[Self], object], /, **options: Any) -> None:
        self.is_observed = True
        if watcher := self._workflow_loop.branch():
            watcher.watched.append(self)
        super().add_done_callback(callback, **options)

    def is_left_over(self) -> bool:
        """Whether a failure or a cancellation explains that nothing waits for it."""
        if self.cancelling() or self.is_cancel_due:
            return True
        if self.parent is None:
            return False
        return self.parent.interrupted_at > self.begun_at or self.parent.is_left_over()


class Wait(Future):
    """Ends with the step that has this name, or with some of these futures."""

    def __init__(self, *, step: str | None = None, futures: Iterable[Future] = ()) -> None:
        super().__init__()
        self.step = step
        #: whether the step is a call or task that no cancellation of the workflow stops
        self.is_work = False
        #: whether the cancellation of its branch waits for the step
        self.is_shielded = False
        #: in a cancelled workflow, ends the step with `Cancelled` if its branch is cancelled
        self.on_cancel: Callable[[], None] | None = None
        # The future of `gather` has the same attribute.
        self._children = list(futures)


class WorkflowLoop(EventLoop):
    """`run_forever` returns when all branches wait.

    The loop has no timers, because a replay would not run them in the same order.
    """

    def __init__(self) -> None:
        super().__init__()
        _refuse_blocking_sleep()
        #: a logical clock, which orders the beginnings and ends within one turn
        self.tick = itertools.count(1).__next__
        self.branches: list[Branch] = []
        #: the future of each `gather`, with its place in the source
        self.gatherings: dict[Future, str] = {}
        self.ended_at: dict[Future, int] = {}
        #: the unfinished futures that have lost a race
        self.losers: set[Future] = set()
        #: the unfinished members of a `gather` that has failed
        self.survivors: set[Future] = set()
        #: whether any branch has got a failure
        self.has_setback = False
        self._unfinished: set[Future] = set()

    def select(self, timeout: float | None) -> Events:
        if timeout is None:
            self.stop()
        return []

    def _start_job(self, job: Callable[[], Any]) -> Branch:
        """A job is a branch, so that the rules of a workflow apply to it."""

        async def call() -> Any:
            return job()

        return self.create_task(call())

    def call_at(self, *_: Any, **__: Any) -> NoReturn:  # type: ignore[override]
        refuse(_NO_TIMERS + place())

    def create_task(self, coro: Any, **options: Any) -> Branch:
        branch = Branch(self, coro, **options)
        self.branches.append(branch)
        self._unfinished.add(branch)
        return branch

    def wait_for_step(self, name: str, is_work: bool, is_compensation: bool) -> Wait:
        """Raises the `CancelledError` that earlier steps have put off, unless this one does too."""
        branch = self.branch()
        is_shielded = is_compensation or bool(is_work and branch and branch.has_setback)
        if branch and branch.is_cancel_due and not is_shielded:
            branch.is_cancel_due = False
            branch.has_setback = True
            raise asyncio.CancelledError

        wait = Wait(step=name)
        wait.is_work = is_work
        wait.is_shielded = is_shielded
        return wait

    def branch(self) -> Branch | None:
        """Returns the running branch."""
        current = asyncio.current_task(self)
        return current if isinstance(current, Branch) else None

    def orphans(self) -> list[Branch]:
        """Returns the unfinished branches whose parents have ended."""
        return [
            branch
            for branch in self.branches
            if not branch.done() and (branch.parent is None or branch.parent.done())
        ]

    def note_setback(self) -> None:
        """The running branch gets a failure."""
        self.has_setback = True
        if branch := self.branch():
            branch.has_setback = True

    def note_end(self, future: Future) -> None:
        """The callback for the end of each branch and each `gather`."""
        now = self.ended_at[future] = self.tick()
        for unfinished in (self._unfinished, self.losers, self.survivors):
            unfinished.discard(future)
        self.survivors.update(member for member in _members(future) if not member.done())

        if isinstance(future, Branch) and _has_failed(future):
            self.has_setback = True
            future.interrupted_at = now
            if future.parent:
                future.parent.has_setback = True
                future.parent.interrupted_at = now

    async def wait(self, futures: list[Future], is_decisive: Callable[[Future], bool]) -> None:
        """Waits until all futures or a decisive one have ended. The others are losers then."""
        ended = Wait(futures=futures)
        remaining = set(futures)

        def note(future: Future) -> None:
            remaining.discard(future)
            if not ended.done() and (not remaining or is_decisive(future)):
                ended.set_result(None)

        for future in futures:
            if isinstance(future, Branch):
                future.is_observed = True
            # This bypasses `Branch.watched`, because the interest ends with the wait.
            asyncio.Future.add_done_callback(future, note)
        try:
            await ended
        finally:
            for future in remaining:
                future.remove_done_callback(note)
                if not future.done() and not isinstance(future, Wait):
                    self.losers.add(future)

    async def first(self, futures: list[Future]) -> Future:
        """Returns the future that ends first, or has done so."""
        await self.wait(futures, lambda _: True)
        now = self.tick()
        ended = [future for future in futures if future.done()]
        return min(ended, key=lambda future: self.ended_at.get(future, now))

    def unwanted(self, roots: set[Future]) -> set[Future]:
        """Returns these futures and what they have started, unless another branch waits for it."""
        if not roots:
            return set()
        candidates = _reachable(roots, lambda one: [*_awaited(one), *getattr(one, "children", ())])
        return candidates - _reachable(self._unfinished.difference(candidates), _awaited)

    def unwanted_waits(self, roots: set[Future]) -> dict[Wait, str]:
        """Returns the waits for steps among `unwanted`, with the names of these steps."""
        return {one: one.step for one in self.unwanted(roots) if isinstance(one, Wait) and one.step}

    def unseen_failures(self) -> list[tuple[BaseException, str]]:
        """Returns the exceptions that no code has retrieved, with the places of their branches."""
        places = self.gatherings | {branch: branch.place for branch in self.branches}
        return [
            (error, where)
            for future, where in places.items()
            if future._log_traceback and isinstance(error := future.exception(), Exception)
        ]


def _has_failed(future: Future) -> bool:
    """Unlike `exception()`, this does not count as retrieving the failure."""
    return future._exception is not None


def _members(future: Future) -> list[Future]:
    return getattr(future, "_children", [])


def _awaited(future: Future) -> Iterable[Future]:
    """Returns what a future waits for now."""
    if not isinstance(future, Branch):
        return _members(future)
    blocker = getattr(future, "_fut_waiter", None)
    # The end of a `TaskGroup` and `asyncio.shield` wait on a plain future.
    if type(blocker) is asyncio.Future:
        return future.watched
    return [] if blocker is None else [blocker]


def _reachable(
    roots: Iterable[Future], edges: Callable[[Future], Iterable[Future]]
) -> KeysView[Future]:
    """The order of the result is the same in each replay, if that of `roots` is."""
    found = dict.fromkeys(roots)
    unvisited = list(found)
    while unvisited:
        for future in edges(unvisited.pop()):
            if future not in found:
                found[future] = None
                unvisited.append(future)
    return found.keys()


def adapt_asyncio() -> None:
    """Replaces the functions that combine futures. They work as usual outside of workflows."""
    asyncio.gather = _in_workflows(asyncio.gather, _gather)
    asyncio.wait = _in_workflows(asyncio.wait, _wait)
    asyncio.as_completed = _in_workflows(asyncio.as_completed, _AsCompleted)


def _in_workflows(usual: Callable[..., Any], replacement: Callable[..., Any]) -> Any:
    @functools.wraps(usual)
    def chosen(*args: Any, **options: Any) -> Any:
        loop = asyncio._get_running_loop()
        if not isinstance(loop, WorkflowLoop):
            return usual(*args, **options)
        if options.pop("timeout", None) is not None:
            refuse(_NO_TIMERS + place())
        return replacement(loop, *args, **options)

    return chosen


def _gather(loop: WorkflowLoop, *members: Awaitable[Any], **options: Any) -> Future:
    gathering: Future = asyncio.tasks.gather(*members, **options)
    gathering.add_done_callback(loop.note_end)
    loop.gatherings[gathering] = place()
    return gathering


async def _wait(
    loop: WorkflowLoop, fs: Iterable[Future], *, return_when: str = asyncio.ALL_COMPLETED
) -> tuple[set[Future], set[Future]]:
    futures = list(fs)
    if not futures:
        raise ValueError("asyncio.wait needs a task to wait for")
    if not all(map(asyncio.isfuture, futures)):
        refuse(f"asyncio.wait takes tasks; use flow.race, or asyncio.create_task{place()}")

    conditions: dict[str, Callable[[Future], bool]] = {
        asyncio.FIRST_COMPLETED: lambda _: True,
        asyncio.FIRST_EXCEPTION: _has_failed,
        asyncio.ALL_COMPLETED: lambda _: False,
    }
    await loop.wait(futures, conditions[return_when])
    done = {future for future in futures if future.done()}
    return done, set(futures) - done


class _AsCompleted:
    """`asyncio.as_completed` as a series of races, because a loop may leave it after any round."""

    def __init__(self, loop: WorkflowLoop, fs: Iterable[Awaitable[Any]]) -> None:
        self._loop = loop
        self._remaining = [asyncio.ensure_future(member) for member in dict.fromkeys(fs)]
        self._rounds = iter(range(len(self._remaining)))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Awaitable[Any]:
        next(self._rounds)
        return self._next_result()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Future:
        while self._remaining:
            winner = await self._loop.first(list(self._remaining))
            # Rounds that are awaited at the same time have the same winner.
            if winner in self._remaining:
                self._remaining.remove(winner)
                return winner
        raise StopAsyncIteration

    async def _next_result(self) -> Any:
        return (await anext(self)).result()


@functools.cache
def _refuse_blocking_sleep() -> None:
    """An audit hook also sees the calls of modules that have imported `time.sleep` by its name."""

    def check(event: str, _: object) -> None:
        if event == "time.sleep" and isinstance(asyncio._get_running_loop(), WorkflowLoop):
            refuse(_NO_TIMERS + place())

    sys.addaudithook(check)
