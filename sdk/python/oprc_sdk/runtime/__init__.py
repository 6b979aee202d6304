"""Python's ordinary library inside a component, which has no files or threads, and starts from a
snapshot.

The build runs the interpreter with access to the sources, imports the project, and stores the
memory as the snapshot. What is done until then costs nothing in a call.
"""

import json
import os
import sys
from collections.abc import Coroutine
from typing import Any, TypeVar

from . import adapters, bundle, files, native, randomness, unawaited
from .call_stack import place
from .failures import abort, fail, naming_native_extensions, refuse

__all__ = [
    "abort",
    "after_import",
    "before_import",
    "begin_call",
    "fail",
    "naming_native_extensions",
    "place",
    "refuse",
    "run",
]

T = TypeVar("T")

# A value has up to 128 levels, and the codec of a recursive union takes about 10 frames for each.
_FRAMES_MAX = 2_000

_plan: dict[str, Any] = {}


def before_import() -> None:
    """Prepares the interpreter. The build calls it before it imports anything of the project."""
    with open(bundle.PLAN, encoding="utf-8") as file:
        _plan.update(json.load(file))
    sys.setrecursionlimit(_FRAMES_MAX)
    os.chdir(bundle.PROJECT)
    bundle.add_standard_library()
    files.serve_bytecode()
    files.intercept()
    sys.meta_path.insert(0, native.Finder(_plan["packages"]))
    adapters.install()
    unawaited.watch_coroutines()
    randomness.begin_import()


def after_import() -> None:
    """Completes the snapshot.

    The build calls it last. Raises an error if the project needs a native extension.
    """
    native.import_ahead(_plan["imports"])
    randomness.end_import()
    bundle.drop_loaded_code()
    bundle.add_project(_plan["project"])
    bundle.add_packages(_plan["packages"], {module for module, _, _ in _plan["imports"]})
    _plan.clear()
    files.mount()


def begin_call() -> None:
    """Prepares a call, before any code of the project runs in it."""
    randomness.begin_call()


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs the coroutine of an `async` method to its end, and returns its result.

    Cancels the tasks that remain.
    """
    # Importing asyncio loads `event_loop` as its adapter, so it must come first.
    import asyncio  # noqa: F401

    from . import event_loop

    return event_loop.run(coroutine)
