"""Adapts modules to the host right after their import.

A class that does not import a module does not pay for it.
"""

import os
import sys
from collections.abc import Callable, Sequence
from importlib import import_module
from importlib.machinery import BuiltinImporter, ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import Any

from .refusals import refusal

# The interpreter has loaded these built-in modules before any use. They are imported anew.
_BUILT_IN = ("_socket", "select")


def install() -> None:
    """Adapts the modules that are loaded, and the others when they are imported."""
    sys.meta_path.insert(0, _Finder())
    for name in _BUILT_IN:
        sys.modules.pop(name, None)
    for name in [name for name in _ADAPTERS if name in sys.modules]:
        _ADAPTERS[name](sys.modules[name])


class _Finder:
    def find_spec(
        self, name: str, path: Sequence[str] | None, target: Any = None
    ) -> ModuleSpec | None:
        if name in _BUILT_IN:
            return ModuleSpec(name, _BuiltinLoader(), origin="built-in")
        if name == "_ssl":
            return ModuleSpec(name, SourceFileLoader(name, f"{os.path.dirname(__file__)}/tls.py"))
        spec = PathFinder.find_spec(name, path) if name in _ADAPTERS else None
        if spec and spec.origin:
            spec.loader = _Loader(name, spec.origin)
        return spec


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        _ADAPTERS[self.name](module)


class _BuiltinLoader(BuiltinImporter):
    @staticmethod
    def exec_module(module: ModuleType) -> None:
        BuiltinImporter.exec_module(module)
        _ADAPTERS[module.__name__](module)


def _threading(threading: Any) -> None:
    threading.Thread.start = refusal(
        RuntimeError,
        "a class has no threads; use the tasks of asyncio, or send messages to other objects",
    )


def _tempfile(tempfile: Any) -> None:
    tempfile._get_default_tempdir = refusal(
        FileNotFoundError, "a class has no temporary files; use io.BytesIO"
    )
    # Web frameworks keep uploaded files in it. They stay in memory, whatever their size.
    tempfile.SpooledTemporaryFile.rollover = lambda _: None


def _uuid(uuid: Any) -> None:
    # A class has no hardware address. The random one is not kept, because the replay of a workflow
    # would skip the step that has drawn it.
    uuid.getnode = uuid._random_getnode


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
    "_socket": _adapter_in("sockets", "adapt"),
    "aiohttp": _adapter_in("http_transport", "adapt"),
    "anyio.from_thread": _adapter_in("worker_threads", "adapt_from_thread"),
    "anyio.to_thread": _adapter_in("worker_threads", "adapt_to_thread"),
    "asyncio": _asyncio,
    "asyncio.sslproto": _adapter_in("tls_session", "adapt_asyncio"),
    "hashlib": _adapter_in("key_derivation", "adapt"),
    "http.client": _adapter_in("http_client", "adapt_http_client"),
    "httpcore": _adapter_in("http_core", "adapt"),
    "httpx": _imports_ahead("httpcore", "certifi", "encodings.idna"),
    "requests": _imports_ahead("netrc"),
    "select": _adapter_in("selecting", "adapt"),
    "starlette": _imports_ahead("anyio._backends._asyncio"),
    "tempfile": _tempfile,
    "threading": _threading,
    "urllib.request": _adapter_in("http_client", "adapt_urllib"),
    "urllib3.connection": _adapter_in("http_client", "adapt_urllib3"),
    "uuid": _uuid,
    "zoneinfo": _imports_ahead("importlib.readers", "tzdata.zoneinfo"),
}
