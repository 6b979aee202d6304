"""Adapts modules to the host right after their import.

A class that does not import a module does not pay for it.
"""

import os
import sys
from collections.abc import Callable, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import Any

from .refusals import NO_SOCKETS, refusal


def install() -> None:
    """Adapts the modules that are loaded, and the others when they are imported."""
    sys.meta_path.insert(0, _Finder())
    for name in [name for name in _ADAPTERS if name in sys.modules]:
        _ADAPTERS[name](sys.modules[name])


class _Finder:
    def find_spec(
        self, name: str, path: Sequence[str] | None, target: Any = None
    ) -> ModuleSpec | None:
        if name == "ssl":
            return ModuleSpec(name, SourceFileLoader(name, f"{os.path.dirname(__file__)}/tls.py"))
        spec = PathFinder.find_spec(name, path) if name in _ADAPTERS else None
        if spec and spec.origin:
            spec.loader = _Loader(name, spec.origin)
        return spec


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        _ADAPTERS[self.name](module)


def _socket(socket: Any) -> None:
    socket.socket.__init__ = socket.getaddrinfo = socket.gethostbyname = socket.gethostbyaddr = (
        refusal(OSError, NO_SOCKETS)
    )


def _threading(threading: Any) -> None:
    threading.Thread.start = refusal(
        RuntimeError,
        "a class has no threads; use the tasks of asyncio, or send messages to other objects",
    )


def _tempfile(tempfile: Any) -> None:
    tempfile._get_default_tempdir = refusal(
        FileNotFoundError, "a class has no temporary files; use io.BytesIO"
    )


def _adapter_in(module: str, function: str) -> Callable[[Any], None]:
    return lambda adapted: getattr(import_module(f".{module}", __package__), function)(adapted)


def _imports_ahead(*names: str) -> Callable[[Any], object]:
    """For a module that imports others at its first use, which would be in each call."""
    return lambda _: [
        import_module(name) for name in names if PathFinder.find_spec(name.partition(".")[0])
    ]


def _asyncio(asyncio: Any) -> None:
    from .event_loop import EventLoop
    from .workflow_loop import adapt_asyncio

    asyncio.unix_events._DefaultEventLoopPolicy._loop_factory = asyncio.EventLoop = EventLoop
    adapt_asyncio()


_ADAPTERS: dict[str, Callable[[Any], object]] = {
    "aiohttp": _adapter_in("http_transport", "adapt"),
    "asyncio": _asyncio,
    "http.client": _adapter_in("http_client", "adapt_http_client"),
    "httpcore": _adapter_in("http_core", "adapt"),
    "httpx": _imports_ahead("httpcore", "certifi", "encodings.idna"),
    "requests": _imports_ahead("netrc"),
    "socket": _socket,
    "tempfile": _tempfile,
    "threading": _threading,
    "urllib.request": _adapter_in("http_client", "adapt_urllib"),
    "urllib3.connection": _adapter_in("http_client", "adapt_urllib3"),
    "zoneinfo": _imports_ahead("importlib.readers", "tzdata.zoneinfo"),
}
