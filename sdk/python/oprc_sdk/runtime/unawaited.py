"""Collects the asynchronous work that a method has dropped, so that the method commits nothing.

Python only logs a coroutine that is never awaited and a task whose exception is never retrieved,
and cancels unfinished tasks without a word. A workflow has rules of its own, in the module `steps`.
"""

import warnings
from collections.abc import Callable
from types import CoroutineType
from typing import Any

from .call_stack import place

# The first mistake of the running method.
_mistakes: list[Exception] = []
#: Each function reports what the event loop of the running method has left behind.
inspections: list[Callable[[], None]] = []


def watch_coroutines() -> None:
    """Wraps the function that CPython calls when it frees a coroutine that has not started.

    A filter of warnings would not do, because a project or a package can replace the filters.
    """
    module: Any = warnings
    warn = module._warn_unawaited_coroutine

    def note(coroutine: "CoroutineType[Any, Any, Any]") -> None:
        report(RuntimeError(f"{coroutine.__qualname__}(){place()} was never awaited; await it"))
        warn(coroutine)

    module._warn_unawaited_coroutine = note


def report(mistake: Exception) -> None:
    """Makes the running method fail when it returns."""
    if not _mistakes:
        _mistakes.append(mistake)


def forget() -> None:
    """To be called before a method, because an instance can run several."""
    if _mistakes or inspections:
        _mistakes.clear()
        inspections.clear()


def check() -> None:
    """To be called after a method has returned. Raises `RuntimeError` if it has dropped work."""
    while inspections:
        inspections.pop()()
    if _mistakes:
        raise _mistakes.pop()
