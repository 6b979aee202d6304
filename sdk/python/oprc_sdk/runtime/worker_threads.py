"""Lets the event loop run what anyio would give to a thread, such as an endpoint of Starlette."""

import asyncio
from collections.abc import Awaitable, Callable
from contextvars import ContextVar, copy_context
from typing import Any, TypeVar, cast

from .event_loop import EventLoop

T = TypeVar("T")

_calling_loop: ContextVar[EventLoop] = ContextVar("calling_loop")


def adapt_to_thread(module: Any) -> None:
    """Replaces `anyio.to_thread.run_sync`."""
    module.run_sync = _to_thread


def adapt_from_thread(module: Any) -> None:
    """Replaces the functions with which a worker calls back into its loop."""
    module.run = _from_thread
    module.run_sync = _from_thread_sync
    # Nothing that could cancel a worker runs beside it.
    module.check_cancelled = lambda: None


async def _to_thread(func: Callable[..., T], *args: Any, **_: Any) -> T:
    loop = cast(EventLoop, asyncio.get_running_loop())
    context = copy_context()
    context.run(_calling_loop.set, loop)
    return await loop.run_in_executor(None, lambda: context.run(func, *args))


def _from_thread(func: Callable[..., Awaitable[T]], *args: Any, **_: Any) -> T:
    async def call() -> T:
        return await func(*args)

    loop = _calling_loop.get(None)
    if loop is None or asyncio._get_running_loop():
        raise RuntimeError("anyio.from_thread is for functions that anyio.to_thread runs")
    return loop.run_for_job(call())


def _from_thread_sync(func: Callable[..., T], *args: Any, **_: Any) -> T:
    async def call() -> T:
        return func(*args)

    return _from_thread(call)
