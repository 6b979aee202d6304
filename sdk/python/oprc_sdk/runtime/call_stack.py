"""What the call stack tells about the running code of a project."""

import sys
from collections.abc import Iterator
from types import FrameType

from .bundle import PROJECT, SDK

_PREFIX = f"{PROJECT}/"


def place() -> str:
    """Returns the innermost line of the project as ` (app.py:12)`; empty if there is none."""
    for path, frame in _own_frames():
        # An instruction that only frees a value can lack a line.
        line = frame.f_lineno or frame.f_code.co_firstlineno
        return f" ({path.removeprefix(_PREFIX)}:{line})"
    return ""


def is_own(path: str) -> bool:
    """Whether a file belongs to the project. A project may contain its copy of the SDK."""
    return path.startswith(_PREFIX) and not path.startswith(f"{SDK}/")


def _own_frames() -> Iterator[tuple[str, FrameType]]:
    """Yields the project's frames with their files, from the innermost up to the event loop."""
    frame: FrameType | None = sys._getframe(2)
    while frame and frame.f_globals.get("__name__") != "asyncio.events":
        path = frame.f_globals.get("__file__", "")
        if is_own(path):
            yield path, frame
        frame = frame.f_back
