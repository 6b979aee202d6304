"""Keeps the top of a module from drawing random values.

The build runs it once, and each call starts from a snapshot of the result. So the bytes of
`KEY = os.urandom(32)` would be in the component, the same for each call and each of its owners.

A package may draw while it is imported, as it does for names that are unique in one process.
"""

import contextlib
import os
import random
import sys
import weakref
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from types import FrameType
from typing import Any
from unittest import mock


@contextlib.contextmanager
def undrawable_for(files: Iterable[Path]) -> Iterator[None]:
    """Raises `RuntimeError` where the top of a module in these files draws a random value, also
    through a package. A generator with a seed is not random.
    """
    own = {os.path.abspath(file) for file in files}
    seeded: weakref.WeakSet[random.Random] = weakref.WeakSet()
    refusals: list[RuntimeError] = []
    plain_seed = random.Random.seed

    def seed(self: random.Random, a: Any = None, version: int = 2) -> None:
        plain_seed(self, a, version)
        (seeded.discard if a is None else seeded.add)(self)

    def guarded(draw: Callable[..., Any]) -> Callable[..., Any]:
        def function(*args: Any, **kwargs: Any) -> Any:
            is_seeded = args and isinstance(args[0], random.Random) and args[0] in seeded
            if not is_seeded and _running_module(sys._getframe()) in own:
                refusals.append(
                    RuntimeError(
                        "draw random values in a method or a default_factory, and keep a key in a "
                        "secret: the top of a module runs only once, during the build"
                    )
                )
                raise refusals[-1]
            return draw(*args, **kwargs)

        return function

    # All other methods of a generator are built on these, and `secrets` and `uuid` on the system's.
    basic = ("random", "getrandbits")
    methods: dict[str, Any] = {name: guarded(getattr(random.Random, name)) for name in basic}
    methods["seed"] = seed
    default = vars(random)["_inst"]
    functions = {name: method.__get__(default) for name, method in methods.items()}
    system: dict[str, Any] = {
        name: guarded(getattr(os, name)) for name in ("urandom", "getrandom") if name in vars(os)
    }
    with (
        mock.patch.multiple(random.Random, **methods),
        mock.patch.multiple(random, **functions, _urandom=system["urandom"]),
        mock.patch.multiple(os, **system),
    ):
        yield
    # Code that catches the error falls back on something that is no more random.
    if refusals:
        raise refusals[0]


def _running_module(frame: FrameType) -> str:
    """Returns the file of the innermost module whose top is running."""
    while frame.f_back and frame.f_code.co_name != "<module>":
        frame = frame.f_back
    return frame.f_code.co_filename
