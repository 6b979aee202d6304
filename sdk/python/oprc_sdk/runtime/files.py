"""Read-only files in the memory of the component, at the paths that they had during the build.

`open` and the functions of `os` find them. So imports, `importlib.resources`, `importlib.metadata`
and code that reads beside `__file__` work as they are. A call pays only for the files that it
reads.
"""

import errno
import io
import itertools
import marshal
import os
import stat
import sys
import time
import zlib
from collections.abc import Callable, Iterator
from importlib.machinery import PathFinder, SourceFileLoader
from typing import Any, Self

folders: dict[str, list[str]] = {}
contents: dict[str, tuple[int, bytes | None]] = {}
"""The size of each file and its compressed bytes; None if the component has only its name."""
bytecode: dict[str, bytes] = {}
"""The compressed code of each source file."""
_is_mounted = False
# The time of each file. Web frameworks derive entity tags from it, which must change with a build.
_BUILT_AT = int(time.time())

# The files of `os.open`, by descriptors that neither the C library nor `tcp` reaches.
_opened: dict[int, io.BufferedReader] = {}
_descriptors = itertools.count(1 << 30)

_READ_ONLY = "a class cannot write files; keep the data in its attributes or in io.BytesIO"
_NOT_FOUND = "No such file: a class has only the files inside of the packages that it imports"


def add(path: str, content: bytes | None) -> None:
    """Adds a file, and the folders above it."""
    is_listed = path in contents
    contents[path] = (0, None) if content is None else (len(content), zlib.compress(content))
    while not is_listed and path != "/":
        path, name = os.path.split(path)
        is_listed = path in folders
        folders.setdefault(path, []).append(name)


def serve_bytecode() -> None:
    """Lets imports use `bytecode`."""
    from_source = SourceFileLoader.get_code

    def get_code(self: SourceFileLoader, name: str) -> Any:
        return (
            marshal.loads(zlib.decompress(bytecode[self.path]))
            if self.path in bytecode
            else from_source(self, name)
        )

    SourceFileLoader.get_code = get_code  # type: ignore[assignment, method-assign]


def intercept() -> None:
    """Replaces the functions that access files, also in the modules that have imported them by
    name.

    They work as before until `mount`. This must precede the import of packages, which can keep them
    anywhere.
    """
    readers: dict[Any, Callable[..., Any]] = {
        io.open: _open,
        io.open_code: lambda path: _open(path, "rb"),
        os.access: lambda _, mode, **__: not mode & os.W_OK,
        os.listdir: _listdir,
        os.lstat: _stat,
        os.open: _open_descriptor,
        os.scandir: _Entries,
        os.stat: _stat,
    }
    writers: dict[Any, Callable[..., Any]] = dict.fromkeys(
        (os.mkdir, os.remove, os.rename, os.replace, os.rmdir, os.unlink), _refuse_write
    )
    replacements = {
        id(system): _overlay(system, own) for system, own in (readers | writers).items()
    }
    by_descriptor: dict[Any, Callable[..., Any]] = {
        os.close: lambda fd: _opened.pop(fd).close(),
        os.fstat: lambda fd: _stat(_opened[fd].name),
        os.lseek: lambda fd, position, whence: _opened[fd].seek(position, whence),
        os.read: lambda fd, size: _opened[fd].read(size),
    }
    replacements |= {
        id(system): _descriptor_overlay(system, own) for system, own in by_descriptor.items()
    }

    for module in list(sys.modules.values()):
        if type(module) is type(sys):
            vars(module).update(
                {
                    name: replacements[id(value)]
                    for name, value in vars(module).items()
                    if id(value) in replacements
                }
            )


def mount() -> None:
    """Switches from the files of the machine to those here."""
    global _is_mounted
    _is_mounted = sys.dont_write_bytecode = True
    # a search fills the finders' lists of files, which each call would have to do otherwise
    PathFinder.find_spec("no such module")


def _overlay(system: Callable[..., Any], own: Callable[..., Any]) -> Callable[..., Any]:
    """Returns a function that calls `own` for the files here.

    `system` serves its own descriptors, and the rest of the build.
    """

    def function(path: Any = ".", *args: Any, **options: Any) -> Any:
        path = options.pop("file", path)
        if own is _open and isinstance(path, int) and path in _opened:
            return _open(path, *args, **options)
        if not _is_mounted or isinstance(path, int):
            return system(path, *args, **options)
        if _would_write(own, args, options):
            _refuse_write(path)
        if (key := _key(path)) in contents or key in folders:
            return own(path, *args, **options)
        try:
            return system(path, *args, **options)
        except OSError:
            raise FileNotFoundError(errno.ENOENT, _NOT_FOUND, os.fspath(path)) from None

    # like a built-in function, it must not become a method if a class has it as an attribute
    return staticmethod(function)


def _descriptor_overlay(system: Callable[..., Any], own: Callable[..., Any]) -> Callable[..., Any]:
    return staticmethod(lambda fd, *args: (own if fd in _opened else system)(fd, *args))


def _would_write(own: Callable[..., Any], args: tuple[Any, ...], options: dict[str, Any]) -> bool:
    if own is _open:
        return bool(set(args[0] if args else options.get("mode", "r")) & set("wax+"))
    if own is _open_descriptor:
        return bool((args[0] if args else options["flags"]) & (os.O_WRONLY | os.O_CREAT))
    return own is _refuse_write


def _key(path: Any) -> str:
    return os.path.abspath(os.fsdecode(path))


def _refuse_write(path: Any, *_: Any, **__: Any) -> None:
    raise OSError(errno.EROFS, _READ_ONLY, os.fspath(path))


def _open(
    path: Any,
    mode: str = "r",
    buffering: int = -1,
    encoding: str | None = None,
    errors: str | None = None,
    newline: str | None = None,
    closefd: bool = True,
    *_: Any,
    **__: Any,
) -> Any:
    if isinstance(path, int):
        source = _opened.pop(path) if closefd else _opened[path]
        reader = _reader(source.name)
        reader.seek(source.tell())
    else:
        reader = _reader(path)
    return reader if "b" in mode else io.TextIOWrapper(reader, encoding or "utf-8", errors, newline)


def _open_descriptor(path: Any, *_: Any, **__: Any) -> int:
    fd = next(_descriptors)
    _opened[fd] = _reader(path)
    return fd


def _reader(path: Any) -> io.BufferedReader:
    key = _key(path)
    if key in folders:
        raise IsADirectoryError(errno.EISDIR, "Is a directory", key)
    compressed = contents[key][1]
    if compressed is None and key.endswith(".py"):
        raise FileNotFoundError(errno.ENOENT, "a class does not have the sources of libraries", key)
    if compressed is None:
        # no OSError, which a package could take for a file that it can do without
        raise RuntimeError(
            f"the build has left out {key}: "
            "of this large package, a class has only the folders that its code names in a string"
        )
    file = io.BytesIO(zlib.decompress(compressed))
    file.name = os.fspath(path)
    return io.BufferedReader(file)


def _stat(path: Any, **_: Any) -> os.stat_result:
    key = _key(path)
    mode, size = (
        (stat.S_IFDIR | 0o555, 0) if key in folders else (stat.S_IFREG | 0o444, contents[key][0])
    )
    times = [_BUILT_AT] * 3 + [float(_BUILT_AT)] * 3 + [_BUILT_AT * 10**9] * 3
    return os.stat_result((mode, zlib.crc32(os.fsencode(key)), 0, 1, 0, 0, size, *times))


def _listdir(path: Any) -> list[str]:
    if _key(path) not in folders:
        raise NotADirectoryError(errno.ENOTDIR, "Not a directory", os.fspath(path))
    return list(folders[_key(path)])


class _Entry:
    """Like `os.DirEntry`."""

    def __init__(self, folder: Any, name: str) -> None:
        self.name = name
        self.path = os.path.join(folder, name)

    def __fspath__(self) -> str:
        return self.path

    def is_dir(self, **_: Any) -> bool:
        return _key(self.path) in folders

    def is_file(self, **_: Any) -> bool:
        return not self.is_dir()

    def is_symlink(self) -> bool:
        return False

    is_junction = is_symlink
    stat = _stat


class _Entries(Iterator[_Entry]):
    """The result of `os.scandir`."""

    def __init__(self, folder: Any) -> None:
        self._entries = (_Entry(folder, name) for name in _listdir(folder))
        self.close = self._entries.close

    def __next__(self) -> _Entry:
        return next(self._entries)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
