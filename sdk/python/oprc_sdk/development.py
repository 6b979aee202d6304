"""Quick builds for `oprc dev`.

componentize-py compiles the interpreter for each build, and has no cache. So a development build
keeps a base component, which has the SDK and the packages that the project imports, but not the
project's own modules. Their sources are written into a buffer in the base's memory, and each new
instance imports them. The base is built again when anything else changes.
"""

import hashlib
import importlib.util
import json
import os
import sys
import sysconfig
from collections.abc import Iterable
from pathlib import Path

from .packages import Project
from .patched_sources import BUFFER_BYTES, empty_buffer

_SDK = Path(__file__).parent
_PACKAGES = {Path(sysconfig.get_path(name)) for name in ("purelib", "platlib")}


def project_files() -> list[Path]:
    """Returns the modules of the project that `app` imports, and all files in its packages."""
    paths = [path for root in map(Path, Project(Path()).roots) for path in (root, *root.rglob("*"))]
    return sorted(
        path
        for path in paths
        if path.is_file() and path.suffix != ".pyc" and not path.name.startswith(".")
    )


def watch_opened_files() -> list[str]:
    """Returns a list that gains each file which this process opens from now on."""
    opened: list[str] = []

    def note(event: str, args: tuple[object, ...]) -> None:
        if event == "open" and isinstance(args[0], str | os.PathLike):
            opened.append(os.path.abspath(args[0]))

    sys.addaudithook(note)
    return opened


def packed_sources(files: list[Path], opened: Iterable[str]) -> bytes | None:
    """Returns the content of the buffer, or None if the project needs a complete build.

    `opened` has the files that importing the project has read. Only a complete build can read those
    that are not among `files`.
    """
    for name in opened:
        path = Path(importlib.util.source_from_cache(name) if "__pycache__" in name else name)
        is_own = path.is_relative_to(Path.cwd()) and not any(
            path.is_relative_to(other) for other in (_SDK, *_PACKAGES)
        )
        if is_own and path.exists() and path.relative_to(Path.cwd()) not in files:
            return None
    packed = json.dumps(
        {
            file.as_posix(): file.read_bytes().decode("latin-1")
            for file in files
            if file.suffix == ".py"
        }
    ).encode()
    return packed if len(packed) < BUFFER_BYTES else None


def base_key(inputs: Path, files: list[Path]) -> str:
    """Returns a digest of all that a base depends on.

    `inputs` is the folder with the generated WIT and entry module.
    """
    digest = hashlib.sha256()
    for root in (inputs, _SDK):
        for file in sorted(root.rglob("*")):
            if file.is_file() and file.suffix != ".pyc":
                digest.update(repr((file.relative_to(root), file.read_bytes())).encode())
    for file in files:
        digest.update(repr((file, file.suffix == ".py" or file.read_bytes())).encode())
    # pip writes the file RECORD whenever it installs a package.
    for record in sorted(
        record for folder in _PACKAGES for record in folder.glob("*.dist-info/RECORD")
    ):
        digest.update(repr((record, record.stat().st_mtime_ns)).encode())
    return digest.hexdigest()[:32]


def patched(base: bytes, sources: bytes) -> bytes:
    """Returns a base component with `sources` in its buffer."""
    before, found, after = base.partition(empty_buffer())
    if not found or found in after:
        raise RuntimeError("the base component does not have exactly one buffer for sources")
    return b"".join([before, sources, b"\0", found[len(sources) + 1 :], after])
