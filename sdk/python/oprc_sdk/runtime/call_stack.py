"""What the call stack tells about the running code of a project."""

import ast
import functools
import sys
from collections.abc import Iterator
from contextvars import ContextVar
from types import FrameType

from .bundle import PROJECT, SDK

_PREFIX = f"{PROJECT}/"

#: Whether the running code is in `Flow.compensate`, or was started there.
is_compensating = ContextVar("is_compensating", default=False)


def place() -> str:
    """Returns the innermost line of the project as ` (app.py:12)`; empty if there is none."""
    for path, frame in _own_frames():
        return f" ({path.removeprefix(_PREFIX)}:{frame.f_lineno})"
    return ""


def is_undoing() -> bool:
    """Whether the running code, or a caller of it, is in `except`, `finally` or `compensate`."""
    if is_compensating.get() or sys.exception() is not None:
        return True
    return any(frame.f_lineno in handler_lines(path) for path, frame in _own_frames())


@functools.cache
def handler_lines(path: str) -> frozenset[int]:
    """Returns the lines of the `except` and `finally` blocks in a file of the project.

    The interpreter does not tell that it runs a `finally` block if nothing was raised.
    """
    if not path.startswith(_PREFIX):
        return frozenset()
    with open(path, "rb") as file:
        tree = ast.parse(file.read())
    blocks: list[ast.stmt | ast.ExceptHandler] = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Try | ast.TryStar):
            blocks += [*node.handlers, *node.finalbody]
    return frozenset(
        line for block in blocks for line in range(block.lineno, (block.end_lineno or 0) + 1)
    )


def _own_frames() -> Iterator[tuple[str, FrameType]]:
    """Yields the project's frames with their files, from the innermost up to the event loop."""
    frame: FrameType | None = sys._getframe(2)
    while frame and frame.f_globals.get("__name__") != "asyncio.events":
        path = frame.f_globals.get("__file__", "")
        # A project may contain its copy of the SDK.
        if path.startswith(_PREFIX) and not path.startswith(f"{SDK}/"):
            yield path, frame
        frame = frame.f_back
