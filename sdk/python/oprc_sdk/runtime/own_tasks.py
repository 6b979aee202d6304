"""Watches the asyncio tasks of the project's own code, and reports those that nothing awaits.

A package can leave tasks of its own behind, such as the reader of a connection.
"""

import asyncio
import gc
import sys
import traceback
from collections.abc import Callable
from types import FrameType
from typing import Any, Self

from . import unawaited
from .call_stack import is_own, place

# The functions behind `asyncio.wait`, `as_completed` and `run`. Their callers know of the tasks
# that still run when they return or raise.
_WAITS = ("_wait", "__init__", "as_completed", "run_until_complete")


class OwnTasks:
    """The tasks of one event loop that the project has started, or that run its code."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        #: without those that have returned a result
        self._tasks: dict[_Task, None] = {}
        #: whether a task has failed or was cancelled, which ends the wait of a `gather`
        self._has_setback = False

    def create(self, coroutine: Any, **options: Any) -> "asyncio.Task[Any] | None":
        """Returns a watched task; None if the task is one of a package."""
        code = getattr(coroutine, "cr_code", None)
        if not _is_started_by_project() and not (code and is_own(code.co_filename)):
            return None

        task = _Task(coroutine, loop=self._loop, **options)
        task.description = f"{getattr(coroutine, '__qualname__', 'a task')}(){place()}"
        asyncio.Task.add_done_callback(task, self._note_end)
        self._tasks[task] = None
        if self._inspect not in unawaited.inspections:
            unawaited.inspections.append(self._inspect)
        return task

    def _note_end(self, task: "_Task") -> None:
        if task.cancelled() or task._exception:
            self._has_setback |= not task.is_abandoned
        elif not task.is_abandoned:
            del self._tasks[task]

    def _inspect(self) -> None:
        for task in self._tasks:
            is_excused = task.was_waited_for or (task.is_gathered and self._has_setback)
            if task._log_traceback:
                _report_failure(task.description, task.exception())
            elif not is_excused and (task.is_abandoned or not (task.done() or task.cancelling())):
                unawaited.report(
                    RuntimeError(
                        f"the method has returned before the asyncio task {task.description}; "
                        "await it or cancel it, or use start_task, whose work outlives the call"
                    )
                )
        self._tasks.clear()
        # The future of a `gather` reports its exception only when it is freed.
        if self._has_setback:
            gc.collect()


class _Task(asyncio.Task[Any]):
    """asyncio does not record who waits for a task or cancels it, so this looks at its callers."""

    description = ""
    #: whether it was still running when the event loop closed
    is_abandoned = False
    was_waited_for = False
    is_gathered = False

    def add_done_callback(self, callback: Callable[[Self], object], /, **options: Any) -> None:
        caller = sys._getframe(1)
        if _is_of_asyncio(caller):
            self.was_waited_for |= caller.f_code.co_name in _WAITS
            self.is_gathered |= caller.f_code.co_name == "gather"
        super().add_done_callback(callback, **options)

    def cancel(self, msg: Any = None) -> bool:
        if sys._getframe(1).f_code.co_name == "_cancel_all_tasks" and not self.cancelling():
            self.is_abandoned = True
        return super().cancel(msg)


def note_unhandled(context: dict[str, Any]) -> None:
    """Takes the report of an exception in a callback, or in a future that nothing has awaited."""
    error = context.get("exception")
    future = context.get("future")
    if not isinstance(error, Exception):
        return
    frames = traceback.walk_tb(error.__traceback__)
    is_of_project = any(is_own(frame.f_code.co_filename) for frame, _ in frames)
    members = getattr(future, "_children", ())
    if is_of_project or any(isinstance(member, _Task) for member in members):
        _report_failure("asynchronous work", error)


def note_scheduled(handles: list[Any]) -> None:
    """Takes the timers of a loop that closes, and reports those with a callback of the project."""
    for handle in handles:
        code = getattr(handle._callback, "__code__", None)
        if code and is_own(code.co_filename):
            unawaited.report(
                RuntimeError(
                    f"the method has returned before its callback {code.co_qualname}; "
                    "await the delay, cancel it, or use timer, which outlives the call"
                )
            )


def _report_failure(what: str, error: BaseException | None) -> None:
    mistake = RuntimeError(f"{what} has failed, and nothing has awaited it: {error!r}")
    mistake.__cause__ = error
    unawaited.report(mistake.with_traceback(error.__traceback__ if error else None))


def _is_of_asyncio(frame: FrameType) -> bool:
    name: str = frame.f_globals.get("__name__", "")
    return name.startswith("asyncio.")


def _is_started_by_project() -> bool:
    # The frames before it are those of `OwnTasks.create` and the loop's `create_task`.
    frame: FrameType | None = sys._getframe(3)
    while frame and _is_of_asyncio(frame):
        frame = frame.f_back
    return frame is not None and is_own(frame.f_code.co_filename)
