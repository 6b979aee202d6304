"""Lets the attempts of one task or call take turns in a worker.

A host that restarts or loses the worker begins a new attempt, but Python cannot stop the thread of
the earlier one. So the new attempt waits for that thread. If the function of a task has come to
its end undisturbed, its value becomes that of the next attempt, and the work is not done again.
"""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from .runs import Run

# How often a waiting attempt checks that its own lease still holds.
_CHECK_SECONDS = 0.2
_WAITING = "waiting for an earlier attempt, which still runs in this worker\n"


class Attempts:
    """The running functions of a worker, and the values that no host has accepted."""

    def __init__(self, kept_max: int) -> None:
        self._kept_max = kept_max
        self._changed = threading.Condition()
        self._running: set[bytes] = set()
        # The number of an attempt and its `end`, by their task. The oldest comes first.
        self._kept: dict[bytes, tuple[int, dict[str, Any]]] = {}

    @contextmanager
    def alone(self, run: Run) -> Iterator[None]:
        """Waits until no other attempt runs. Raises `RunEnded` if `run` ends meanwhile."""
        if not self._enter(run):
            run.log("stderr", _WAITING)
            while not self._enter(run):
                run.lease.check()

        try:
            run.lease.check()
            yield
        finally:
            with self._changed:
                self._running.remove(run.identity)
                self._changed.notify_all()

    def keep(self, run: Run, end: dict[str, Any]) -> None:
        """Keeps an `end` that the host has not accepted, if it can stand for the next attempt.

        Failures are retried, and so is a run beyond its time limit. A function that was asked to
        stop may have done only a part. And clients need each attempt to repeat the output.
        """
        task = run.document["task"]
        is_whole = "value" in end and not run.lease.has_stopped_function and not run.has_output
        if not task or not is_whole or time.monotonic() > run.deadline:
            return

        with self._changed:
            self._kept[run.identity] = task["attempt"], end
            if len(self._kept) > self._kept_max:
                del self._kept[next(iter(self._kept))]

    def take_kept(self, run: Run) -> dict[str, Any] | None:
        """Returns the `end` that the attempt directly before `run` has left.

        After an attempt in another worker, the fields may no longer fit an older one.
        """
        with self._changed:
            attempt, end = self._kept.pop(run.identity, (0, None))
        return end if end and run.document["task"]["attempt"] == attempt + 1 else None

    def _enter(self, run: Run) -> bool:
        identity = run.identity
        with self._changed:
            is_free = self._changed.wait_for(lambda: identity not in self._running, _CHECK_SECONDS)
            if is_free:
                self._running.add(identity)
            return is_free
