"""The threads that take runs. There is one for each unit of a worker's capacity."""

import asyncio
import contextvars
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from typing import Any

from ..names import letters
from .attempts import Attempts
from .functions import Function
from .runs import Lease, Run, RunEnded, active_run

# By the name of the class, and the `letters` of the function's name.
Functions = Mapping[tuple[str, str], Function]

# The payload of `take`: the version of the worker protocol.
_TAKE = b'{"protocol": 1}'


def say(message: str) -> None:
    """Tells the operator of the worker."""
    with suppress(OSError):
        print(f"{message}\n", end="", file=sys.stderr, flush=True)


class Slots:
    """Serves the hosts that have sent a notice, in turn."""

    def __init__(self, functions: Functions, capacity: int) -> None:
        self._functions = functions
        self._capacity = capacity
        self._attempts = Attempts(kept_max=capacity)
        self._changed = threading.Condition()
        self._hosts: list[str] = []
        self._is_draining = False
        # Why the last `take` has failed, by host. A host that refuses repeats its notices.
        self._refusals: dict[str, str] = {}

    def notice(self, host: str) -> None:
        """Runs wait at this host."""
        with self._changed:
            if host not in self._hosts:
                self._hosts.append(host)
                self._changed.notify()

    @contextmanager
    def serving(self, new_lease: Callable[[str], Lease]) -> Iterator[None]:
        """Takes runs during the block, and then waits for those that have begun."""
        with _event_loop() as loop:
            threads = [started(lambda: self._serve(new_lease, loop)) for _ in range(self._capacity)]
            try:
                yield
            finally:
                with self._changed:
                    self._is_draining = True
                    self._changed.notify_all()
                for thread in threads:
                    thread.join()

    def _serve(self, new_lease: Callable[[str], Lease], loop: asyncio.AbstractEventLoop) -> None:
        while (host := self._next_host()) is not None:
            lease = new_lease(host)
            try:
                taken = lease.request("take", _TAKE)
            except RunEnded as reason:
                if self._refusals.get(host) != str(reason):
                    self._refusals[host] = str(reason)
                    say(f"cannot take a run from the host {host}: {reason}")
                continue

            self._refusals.pop(host, None)
            if taken.get("more"):
                self.notice(host)
            if document := taken.get("run"):
                self._execute(Run(lease, document), loop)

    def _next_host(self) -> str | None:
        with self._changed:
            self._changed.wait_for(lambda: self._hosts or self._is_draining)
            return None if self._is_draining else self._hosts.pop(0)

    def _execute(self, run: Run, loop: asyncio.AbstractEventLoop) -> None:
        class_name = run.document["class"]
        function = self._functions[class_name, letters(run.document["function"])]
        started(run.keep_alive)

        # A new context, so that no variable of one run reaches the next.
        context = contextvars.Context()
        context.run(active_run.set, run)

        try:
            with self._attempts.alone(run):
                end = self._attempts.take_kept(run) or context.run(function.run, run, loop)
                self._finish(run, end)
        except RunEnded as reason:
            say(f"{class_name}.{function.name} has ended without a result: {reason}")
            return
        if crash := end.get("crash"):
            say(f"{class_name}.{function.name} has failed: {crash['message']}")

    def _finish(self, run: Run, end: dict[str, Any]) -> None:
        try:
            run.finish(end)
        except RunEnded:
            # A cancelled coroutine does not wait for the threads that it has started.
            wait(run.thread_work.copy())
            self._attempts.keep(run, end)
            raise


def started(function: Callable[[], object]) -> threading.Thread:
    """Starts a thread that the interpreter waits for before it exits.

    Python kills a daemon thread that returns from native code during the exit, which aborts the
    process if that code is Zenoh's. Zenoh's callback threads inherit this flag too.
    """
    thread = threading.Thread(target=function, daemon=False)
    thread.start()
    return thread


class _RunThreads(ThreadPoolExecutor):
    """The threads of `asyncio.to_thread`. Each run knows its unfinished work in them."""

    def submit(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        work = super().submit(function, *args, **kwargs)
        if run := active_run.get():
            run.thread_work.add(work)
            work.add_done_callback(run.thread_work.discard)
        return work


@contextmanager
def _event_loop() -> Iterator[asyncio.AbstractEventLoop]:
    """All `async` functions have one loop, so that they can share clients and locks."""
    loop = asyncio.new_event_loop()
    loop.set_default_executor(_RunThreads())
    stop = asyncio.Event()

    def run() -> None:
        with asyncio.Runner(loop_factory=lambda: loop) as runner:
            runner.run(stop.wait())

    thread = started(run)
    try:
        yield loop
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join()
