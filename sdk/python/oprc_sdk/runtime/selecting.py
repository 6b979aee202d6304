"""The functions of the module `select`, for the descriptors of `tcp`."""

import select
from collections.abc import Iterable
from typing import Any

from . import tcp

_POLL_FLAGS = {tcp.READ: select.POLLIN, tcp.WRITE: select.POLLOUT}


def adapt(module: Any) -> None:
    """Replaces `select` and `poll`."""
    # Like a built-in function, it must not become a method if a class has it as an attribute.
    module.select = staticmethod(_select)
    module.poll = _Poll


def _select(
    rlist: Iterable[Any], wlist: Iterable[Any], xlist: Iterable[Any], timeout: float | None = None
) -> tuple[list[Any], list[Any], list[Any]]:
    files = {tcp.READ: list(rlist), tcp.WRITE: list(wlist)}
    interests: dict[int, int] = {}
    for event, watched in files.items():
        for file in watched:
            fd = tcp.connection(_descriptor(file)).fd
            interests[fd] = interests.get(fd, 0) | event

    due = tcp.wait(interests, tcp.deadline_after(timeout))

    def having(event: int) -> list[Any]:
        return [file for file in files[event] if due.get(_descriptor(file), 0) & event]

    return having(tcp.READ), having(tcp.WRITE), []


class _Poll:
    def __init__(self) -> None:
        self._interests: dict[int, int] = {}

    def register(self, file: Any, flags: int = select.POLLIN | select.POLLOUT) -> None:
        events = sum(event for event, flag in _POLL_FLAGS.items() if flags & flag)
        self._interests[_descriptor(file)] = events

    modify = register

    def unregister(self, file: Any) -> None:
        del self._interests[_descriptor(file)]

    def poll(self, milliseconds: float | None = None) -> list[tuple[int, int]]:
        # `selectors` tries this when it is imported, and the build has no host.
        if not self._interests and milliseconds == 0:
            return []
        seconds = None if milliseconds is None or milliseconds < 0 else milliseconds / 1000
        return [
            (fd, sum(flag for event, flag in _POLL_FLAGS.items() if events & event))
            for fd, events in tcp.wait(self._interests, tcp.deadline_after(seconds)).items()
        ]


def _descriptor(file: Any) -> int:
    return file if isinstance(file, int) else int(file.fileno())
