"""Python's ordinary library inside a component, which has no files, sockets or threads, and starts from a snapshot."""

from collections.abc import Coroutine, Iterable
from typing import Any

from .failures import fail

__all__ = ["after_import", "before_import", "begin_call", "fail", "run"]


def before_import() -> None:
    """Prepares the interpreter. The build calls it before it imports anything of the project."""


def after_import(classes: Iterable[type] = ()) -> None:
    """Completes the snapshot. The build calls it last."""


def begin_call() -> None:
    """Prepares a call, before any code of the project runs in it."""


def run(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Runs the coroutine of an `async` method to its end, and returns its result."""
    try:
        while coroutine.send(None) is None:
            pass
    except StopIteration as end:
        return end.value
    raise RuntimeError("an async method can await other coroutines, but no futures or tasks")
