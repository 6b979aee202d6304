"""The event loop of asyncio, over `wasi:io/poll`.

It waits for timers and HTTP requests.
"""

import asyncio
from collections.abc import Callable
from typing import Any, TypeVar, TypeVarTuple, cast

from ..exchange import Exchange, Operation, wait_for_any
from .refusals import NO_SOCKETS, refusal

T = TypeVar("T")
Ts = TypeVarTuple("Ts")


class EventLoop(asyncio.BaseEventLoop):
    """The base class runs callbacks and timers, and calls `_selector.select` and `_process_events`
    in between.
    """

    def __init__(self) -> None:
        super().__init__()
        self._selector = self
        self.waiters: dict[asyncio.Future[None], Exchange] = {}

    def select(self, timeout: float | None) -> list[asyncio.Future[None]]:
        """Returns the waiters that can go on, after at most `timeout` seconds."""
        if not self.waiters and timeout is None:
            raise RuntimeError("deadlock: all tasks wait, and no timer or request can wake them")
        closed = [waiter for waiter, exchange in self.waiters.items() if exchange.pollable is None]
        if closed or (not self.waiters and timeout == 0):
            return closed
        waiters = list(self.waiters)
        pollables = [exchange.pollable for exchange in self.waiters.values()]
        return [waiters[index] for index in sorted(wait_for_any(pollables, timeout))]

    def _process_events(self, ready: list[asyncio.Future[None]]) -> None:
        for waiter in ready:
            if not waiter.done():
                waiter.set_result(None)

    def _write_to_self(self) -> None:
        """There is no other thread that would have to wake the loop."""

    def run_in_executor(
        self, executor: Any, func: Callable[[*Ts], T], *args: *Ts
    ) -> asyncio.Future[T]:
        """In place of the default pool of threads, runs the function as a task.

        Other tasks wait meanwhile.
        """
        if executor is not None:
            return super().run_in_executor(executor, func, *args)

        async def call() -> T:
            return func(*args)

        return self.create_task(call())

    # mypy does not match `Callable[..., NoReturn]` with a method that has variadic type parameters.
    add_reader = add_writer = refusal(OSError, NO_SOCKETS)  # type: ignore[assignment]
    create_unix_connection = refusal(OSError, NO_SOCKETS)
    subprocess_exec = subprocess_shell = refusal(OSError, "a class cannot start processes")


async def finish(exchange: Exchange, operation: Operation[T], timeout: float | None) -> T:
    """Like `Exchange.run`, but other tasks run while the operation waits."""
    loop = cast(EventLoop, asyncio.get_running_loop())
    while True:
        try:
            next(operation)
        except StopIteration as end:
            return cast(T, end.value)
        waiter = loop.create_future()
        loop.waiters[waiter] = exchange
        try:
            # After a blocking call, the data and the timeout can both be due. `wait` then lets the
            # data win.
            await asyncio.wait([waiter], timeout=timeout)
        finally:
            del loop.waiters[waiter]
        if not waiter.done():
            raise exchange.error("connection-read-timeout")
        exchange.check_open()
