"""Chooses the files of the component during the build, while the interpreter can read those of the
machine.
"""

import gc
import marshal
import os
import sys
import warnings
import zlib
from collections.abc import Collection
from contextlib import suppress
from importlib.machinery import SourceFileLoader
from typing import Any

from . import files

# componentize-py mounts the entries of the Python path under their numbers.
PLAN = "/0/oprc_packages.json"
_COMPILED_LIBRARY = "/0/python-library"
PROJECT = "/1"
_PACKAGES = "/2"
SDK = os.path.dirname(os.path.dirname(__file__))
_STANDARD_LIBRARY = "/python"

# Parts of the standard library that need a terminal or a display, or of which the interpreter has a
# faster version.
_UNUSED = (
    "_pydatetime.py",
    "_pydecimal.py",
    "curses",
    "ensurepip",
    "idlelib",
    "pydoc_data",
    "tkinter",
    "turtle.py",
    "turtledemo",
    "venv",
)
_UNUSED_SUFFIXES = (
    ".a",
    ".c",
    ".cpp",
    ".dll",
    ".dylib",
    ".exe",
    ".h",
    ".o",
    ".pxd",
    ".pyc",
    ".pyd",
    ".pyi",
    ".pyx",
    ".dist-info/RECORD",
)

_loaded: set[str] = set()


def add_standard_library() -> None:
    """Adds the standard library as bytecode.

    If the build has not provided that, compiles it and ends this run of the interpreter.

    Compiling leaves 12 MB of garbage in the memory, which would become part of the snapshot. So the
    build starts again.
    """
    with suppress(OSError, EOFError, ValueError), open(_COMPILED_LIBRARY, "rb") as file:
        folders, contents, bytecode = marshal.load(file)
        files.folders.update(folders)
        files.contents.update(contents)
        files.bytecode.update(bytecode)
        return
    for name in os.listdir(_STANDARD_LIBRARY):
        if name not in _UNUSED and not name.startswith("config-"):
            _add(f"{_STANDARD_LIBRARY}/{name}")
    with open(f"{_COMPILED_LIBRARY}.new", "wb") as output:
        marshal.dump((files.folders, files.contents, files.bytecode), output)
    raise RuntimeError("the standard library was not compiled yet")


def drop_loaded_code() -> None:
    """Frees memory for the files that follow.

    The snapshot has the loaded modules, so they need no bytecode.
    """
    for module in sys.modules.values():
        if (
            type(module) is type(sys)
            and (path := vars(module).get("__file__"))
            and not path.startswith(f"{PROJECT}/")
        ):
            files.bytecode.pop(path, None)
            _loaded.add(path)
    gc.collect()


def add_project(roots: list[str]) -> None:
    """Adds the modules and packages that the project imports.

    Its other files may be private, such as keys.
    """
    for root in roots:
        _add(f"{PROJECT}/{root}", with_sources=True)
    _add(f"{SDK}/runtime")


def add_packages(packages: dict[str, Any], wanted: set[str]) -> None:
    """Adds the installed packages that have a loaded or `wanted` module, those that they require,
    and the time zones.
    """
    tops = {name.partition(".")[0] for name in (*sys.modules, *wanted, "tzdata")} - {"oprc_sdk"}
    names = [
        name
        for name, package in packages.items()
        if any(root.removesuffix(".py") in tops for root in package["roots"])
    ]
    for name in names:
        names += [
            required
            for required in set(packages[name]["requires"])
            if required in packages and required not in names
        ]
    left_out = {f"{_PACKAGES}/{folder}" for name in names for folder in packages[name]["left_out"]}
    for path in sorted(
        {f"{_PACKAGES}/{root}" for name in names for root in packages[name]["roots"]}
    ):
        if os.path.exists(path):
            _add(path, left_out=left_out)


def _add(path: str, with_sources: bool = False, left_out: Collection[str] = ()) -> None:
    name = os.path.basename(path)
    is_native = ".so." in f"{name}." and "wasm32-wasi" not in name
    if (
        name.startswith(".")
        or name in ("__pycache__", "tests")
        or path.endswith(_UNUSED_SUFFIXES)
        or is_native
    ):
        return
    if os.path.isdir(path):
        for child in os.listdir(path):
            _add(
                f"{path}/{child}",
                with_sources,
                {f"{path}/{child}"} if path in left_out else left_out,
            )
    elif path in left_out or path in _loaded:
        files.add(path, None)
    elif name.endswith(".so"):
        # the component contains the extension already, and an import needs only its name
        files.add(path, b"")
    elif name.endswith(".py") and _add_bytecode(path) and not with_sources:
        files.add(path, None)
    else:
        with open(path, "rb") as file:
            files.add(path, file.read())


def _add_bytecode(path: str) -> bool:
    """Returns whether the source is valid. If not, importing it reports why."""
    with suppress(SyntaxError), warnings.catch_warnings(action="ignore"):
        files.bytecode[path] = zlib.compress(marshal.dumps(SourceFileLoader("", path).get_code("")))
    return path in files.bytecode
