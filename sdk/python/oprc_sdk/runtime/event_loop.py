"""The event loop of asyncio, over `wasi:io/poll`.

It waits for timers, HTTP requests and sockets.
"""

import asyncio
import selectors
from asyncio.selector_events import BaseSelectorEventLoop
from collections import deque
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from typing import Any, Protocol, TypeVar, TypeVarTuple, cast

from ..exchange import Exchange, Operation, wait_for_any
from . import own_tasks, tcp
from .refusals import ONLY_TCP_CLIENTS, refusal

T = TypeVar("T")
Ts = TypeVarTuple("Ts")
Events = list[tuple[selectors.SelectorKey, int]]


class Waitable(Protocol):
    """Something with a pollable of WASI, which is None once it is closed."""

    pollable: Any


class _Selector(selectors.SelectSelector):
    """Keeps the registered sockets, and leaves the waiting to its loop."""

    def __init__(self, loop: "EventLoop") -> None:
        super().__init__()
        self._loop = loop

    def select(self, timeout: float | None = None) -> Events:
        return self._loop.select(timeout)


class EventLoop(BaseSelectorEventLoop):
    """The base class runs callbacks, timers and transports, and calls `select` in between."""

    def __init__(self) -> None:
        self._sockets = _Selector(self)
        super().__init__(self._sockets)
        self.waiters: dict[asyncio.Future[None], Waitable] = {}
        self._jobs: deque[tuple[asyncio.Future[Any], Callable[[], object]]] = deque()
        self._own_tasks = own_tasks.OwnTasks(self)

    def create_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        is_default = self.get_task_factory() is None and not self.is_closed()
        watched = self._own_tasks.create(coro, **options) if is_default else None
        return watched or super().create_task(coro, **options)

    def default_exception_handler(self, context: dict[str, Any]) -> None:
        own_tasks.note_unhandled(context)
        super().default_exception_handler(context)

    def close(self) -> None:
        base: Any = self
        own_tasks.note_scheduled(base._scheduled)
        super().close()

    def select(self, timeout: float | None) -> Events:
        """Waits for at most `timeout` seconds. Wakes waiters, and returns the events of sockets."""
        keys = {key.fd: key for key in self._sockets.get_map().values()}
        if not self.waiters and not keys and timeout is None:
            raise RuntimeError("deadlock: all tasks wait, and no timer or request can wake them")

        interests = {fd: key.events for fd, key in keys.items()}
        events, socket_pollables = tcp.check(interests)
        if events:
            timeout = 0

        woken = [waiter for waiter, source in self.waiters.items() if source.pollable is None]
        if not woken and (self.waiters or timeout != 0):
            pollables = [source.pollable for source in self.waiters.values()]
            indexes = set(wait_for_any(pollables + socket_pollables, timeout))
            woken = [waiter for index, waiter in enumerate(self.waiters) if index in indexes]
            events, _ = tcp.check(interests)

        for waiter in woken:
            if not waiter.done():
                waiter.set_result(None)
        return [(keys[fd], mask) for fd, mask in events.items()]

    def _write_to_self(self) -> None:
        """There is no other thread that would have to wake the loop."""

    _make_self_pipe = _close_self_pipe = _write_to_self

    def run_in_executor(
        self, executor: Any, func: Callable[[*Ts], T], *args: *Ts
    ) -> asyncio.Future[T]:
        """In place of the default pool of threads, runs the function as a job of the loop.

        A job runs between two iterations, and tasks wait meanwhile. Like a thread, it sees no
        running loop, so it can start one of its own.
        """
        if executor is not None:
            return super().run_in_executor(executor, func, *args)
        return self._start_job(lambda: func(*args))

    def run_for_job(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Lets a job wait for a coroutine, while this loop goes on."""
        with _running(self):
            task: asyncio.Task[T] = self.create_task(coroutine)
            while not task.done():
                self._run_once()
        return task.result()

    def run_and_close(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine, and then ends what it has left behind, as `asyncio.run` does."""
        try:
            return self.run_until_complete(coroutine)
        finally:
            # A runner starts the loop twice more when it closes.
            if self._has_work():
                with asyncio.Runner(loop_factory=lambda: self):
                    pass
            self.close()

    def _has_work(self) -> bool:
        base: Any = self
        has_callbacks = base._ready or base._scheduled or self._jobs or self._sockets.get_map()
        return bool(has_callbacks or base._asyncgens or asyncio.all_tasks(self))

    def _start_job(self, job: Callable[[], T]) -> asyncio.Future[T]:
        future = self.create_future()
        self._jobs.append((future, job))
        return future

    def _run_once(self) -> None:
        if not self._jobs:
            super()._run_once()  # type: ignore[misc]
            return

        future, job = self._jobs.popleft()
        if future.cancelled():
            return
        try:
            with _running(None):
                result = job()
        except (Exception, asyncio.CancelledError) as error:
            if not future.cancelled():
                future.set_exception(error)
        else:
            if not future.cancelled():
                future.set_result(result)

    create_unix_connection = create_server = refusal(OSError, ONLY_TCP_CLIENTS)
    subprocess_exec = subprocess_shell = refusal(OSError, "a class cannot start processes")


# The loop for the first call of an instance. Nothing has run in it.
_prepared: list[EventLoop] = []


def prepare(warm_up_calls: int) -> None:
    """Lets CPython specialise the code of the loop before the snapshot, and creates one ahead."""
    for _ in range(warm_up_calls):
        EventLoop().run_and_close(asyncio.sleep(0))
    _prepared.append(EventLoop())


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Like `asyncio.run`, without its handler for signals, which a component never gets."""
    loop = _prepared.pop() if _prepared else EventLoop()
    asyncio.set_event_loop(loop)
    try:
        return loop.run_and_close(coroutine)
    finally:
        asyncio.set_event_loop(None)


@contextmanager
def _running(loop: EventLoop | None) -> Iterator[None]:
    before = asyncio._get_running_loop()
    asyncio._set_running_loop(loop)
    try:
        yield
    finally:
        asyncio._set_running_loop(before)


async def ready(source: Waitable, timeout: float | None = None) -> bool:
    """Waits until `source` is ready or closed. Returns false if the time has passed first."""
    loop = cast(EventLoop, asyncio.get_running_loop())
    waiter = loop.create_future()
    loop.waiters[waiter] = source
    try:
        # After a blocking call, the data and the timeout can both be due. `wait` then lets the data
        # win.
        await asyncio.wait([waiter], timeout=timeout)
    finally:
        del loop.waiters[waiter]
    return waiter.done()


async def finish(exchange: Exchange, operation: Operation[T], timeout: float | None) -> T:
    """Like `Exchange.run`, but other tasks run while the operation waits."""
    while True:
        try:
            next(operation)
        except StopIteration as end:
            return cast(T, end.value)
        if not await ready(exchange, timeout):
            raise exchange.error("connection-read-timeout")
        exchange.check_open()
