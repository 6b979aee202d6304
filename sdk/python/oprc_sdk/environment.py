"""Keeps the top of a module from reading the environment.

In a call, `os.environ` has the configuration of the class. The build has none, so
`os.getenv("SESSION_KEY", "dev")` at the top of a module would put its default into the component.
"""

import contextlib
import os
import sys
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from types import FrameType
from typing import Any
from unittest import mock

# These modules read variables for their caller. Other packages look for options of their own, and
# work without them.
_INTERMEDIARIES = {
    "collections.abc",
    "decouple",
    "flask.config",
    "os",
    "pydantic.env_settings",
    "starlette.config",
}
# These methods of `os.environ` read a variable in order to change it.
_CHANGES = {"MutableMapping.pop", "_Environ.setdefault"}


@contextlib.contextmanager
def unreadable_for(files: Iterable[Path]) -> Iterator[None]:
    """Raises `RuntimeError` where the code in these files reads an environment variable."""
    own = {os.path.abspath(file) for file in files}

    def guarded(read: Callable[..., Any]) -> Callable[..., Any]:
        def method(*args: Any) -> Any:
            if _reader(sys._getframe(1)) in own:
                raise RuntimeError(
                    "read os.environ in a method or handler: "
                    "the top of a module runs during the build, without configuration and secrets"
                )
            return read(*args)

        return method

    # The class is changed, because a module may have imported `environ` by its name.
    cls = type(os.environ)
    with mock.patch.multiple(
        cls, __getitem__=guarded(cls.__getitem__), __iter__=guarded(cls.__iter__)
    ):
        yield


def _reader(frame: FrameType) -> str:
    """Returns the file of the code for which this frame reads the environment."""
    while (
        frame.f_back
        and frame.f_globals.get("__name__") in _INTERMEDIARIES
        and frame.f_code.co_qualname not in _CHANGES
    ):
        frame = frame.f_back
    return frame.f_code.co_filename
