"""Connects classes to the exports of their component. Only a component can import this module."""

import functools
import gc
import importlib
import sys
from collections.abc import Callable
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, BinaryIO

# componentize-py generates these modules in each build.
import componentize_py_runtime  # type: ignore[import-not-found]
import wit_world  # type: ignore[import-not-found]
from componentize_py_types import Err, Ok  # type: ignore[import-not-found]
from wit_world import imports
from wit_world.exports.stored_state import Shape  # type: ignore[import-not-found]
from wit_world.imports import (  # type: ignore[import-not-found]  # noqa: F401
    config_store,
    connections,
    context,
    crypto,
    events,
    fields,
    http_handler,
    http_types,
    messages,
    monotonic_clock,
    objects,
    poll,
    tasks,
    types,
    workflows,
)

from . import host, immortal, patched_sources, runtime
from .access import has_authorize
from .classes import exported, with_module_tasks
from .context import user_of
from .handlers import Handler, handlers
from .methods import InvalidArgument, Method, PropagatedError, ReturnedError, Rule
from .names import letters, wit_name
from .runtime import host_strings
from .state import StateModel

# Importing an interface above has made it a member of `imports`.
host.use(SimpleNamespace(**vars(imports), Err=Err, Ok=Ok))

componentize_py_runtime.call_import = host_strings.checking(componentize_py_runtime.call_import)

# CPython has specialised the instructions of a function after this many calls.
_WARM_UP_CALLS = 64

_SOCKET_INTERFACES = (
    "instance_network",
    "ip_name_lookup",
    "network",
    "refusals",
    "tcp",
    "tcp_create_socket",
    "tls",
)


@dataclass
class Component:
    """The classes of the module `app`. The entry module, which the build writes, creates it."""

    #: the names of the exported methods of each class
    classes: dict[str, list[str]]
    #: whether this is the base of development builds, which imports the project in its first call
    is_base: bool
    #: the modules of `runtime` that the HTTP handlers of the classes need
    servers: list[str]
    #: whether the world imports the interfaces for sockets
    has_sockets: bool
    #: whether the world exports `authorization`
    has_authorization: bool
    #: whether the build makes the objects of the snapshot immortal
    is_tuned: bool

    def exports(self) -> dict[str, type]:
        """Prepares the snapshot.

        Returns the classes that componentize-py expects in the entry module.
        """
        self._models: dict[str, StateModel] = {}
        #: by the names of a generated protocol and of its function
        self._methods: dict[tuple[str, str], Method] = {}
        protocols = [_protocol(index) for index, names in enumerate(self.classes.values()) if names]
        exports = {
            protocol.__name__: {
                name: self._export(protocol.__name__, name) for name in protocol.__abstractmethods__
            }
            for protocol in protocols
        }
        exports["StoredState"] = {
            "describe": self._guarded(self._describe),
            "upgrade": self._guarded(self._upgrade),
        }
        if self.has_authorization:
            exports["Authorization"] = {"authorize": self._guarded(self._authorize)}
        if self.servers:
            exports["IncomingHandler"] = {"handle": self._http_export()}
        if self.has_sockets:
            for name in _SOCKET_INTERFACES:
                setattr(host.imports(), name, importlib.import_module(f"wit_world.imports.{name}"))

        if self.is_base:
            self._sources = patched_sources.empty_buffer()
        else:
            self._load()
        # The files of the build cannot be opened after `after_import`.
        with open(f"/0/{immortal.FILE}", "wb") as addresses:
            runtime.after_import()
            _prepare_snapshot(addresses if self.is_tuned else None)
        return {name: type(name, (), functions) for name, functions in exports.items()}

    def _load(self) -> None:
        with host.importing(), runtime.naming_native_extensions():
            app = importlib.import_module("app")
        self._models = {
            name: StateModel(with_module_tasks(getattr(app, name))) for name in self.classes
        }
        for index, (name, model) in enumerate(self._models.items()):
            if self.classes[name]:
                self._bind_interface(index, model, self.classes[name])
        self._rules = {
            model: Rule(model) for model in self._models.values() if has_authorize(model.cls)
        }

    def _bind_interface(self, index: int, model: StateModel, names: list[str]) -> None:
        protocol = _protocol(index)
        exported[model.cls] = names
        functions = {letters(function): function for function in protocol.__abstractmethods__}
        generated = vars(importlib.import_module(f"wit_world.exports.class{index}")).values()
        json_record = next(
            cls for cls in generated if "json_text" in getattr(cls, "__dataclass_fields__", ())
        )
        for name in names:
            function = functions[letters(wit_name(name))]
            self._methods[protocol.__name__, function] = Method(model, name, json_record)

    def _export(self, protocol: str, function: str) -> Callable[..., Any]:
        key = (protocol, function)

        def run(*args: Any) -> Any:
            return self._methods[key].run(fields if context.self() else None, args)

        return self._guarded(run)

    def _http_export(self) -> Callable[..., Any]:
        """Also imports the servers, so that only the snapshot of a handler has them."""
        from .runtime import serving

        for server in self.servers:
            importlib.import_module(f".{server}", runtime.__name__)

        def handler_of(deployed: str) -> Handler:
            return handlers[self._model(deployed).cls]

        return self._guarded(functools.partial(serving.handle, handler_of))

    def _guarded(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Returns an export that runs `function`, and reports its exceptions to the host."""

        def run(_: Any, *args: Any) -> Any:
            runtime.begin_call()
            try:
                if not self._models:
                    patched_sources.install(self._sources)
                    self._load()
                return function(*args)
            except ReturnedError as error:
                raise Err(error.args[0]) from None
            except PropagatedError as error:
                context.propagate(error.args[0])
            except InvalidArgument as error:
                runtime.abort("INVALID_ARGUMENT", str(error))
            except BaseException as error:
                runtime.fail(error)

        return run

    def _model(self, deployed: str) -> StateModel:
        """A component with one class can run under any name."""
        name = next(iter(self.classes)) if len(self.classes) == 1 else deployed
        if name not in self._models:
            known = ", ".join(self.classes)
            runtime.abort("TRAP", f"the component has no class {deployed}, only {known}")
        return self._models[name]

    def _authorize(self, identity: Any, method: str) -> bool:
        rule = self._rules[self._model(context.self().class_)]
        return rule.admits(fields, user_of(identity) if identity else None, method)

    def _describe(self, deployed: str) -> Shape:
        model = self._model(deployed)
        return Shape(model.version, model.schema())

    def _upgrade(self, from_version: int) -> None:
        try:
            self._model(context.self().class_).upgrade(from_version, fields)
        except Exception as error:
            runtime.fail(error, f"the upgrade from the state version {from_version}: ")


def _protocol(index: int) -> Any:
    """The build names the module of each interface by its position, which cannot clash with
    a generated name.
    """
    return getattr(wit_world.exports, f"Class{index}")


@dataclass
class _Sample:
    count: int = 0

    def add(self, by: int) -> int:
        self.count += by
        return self.count


def _prepare_snapshot(addresses: BinaryIO | None) -> None:
    """The host restores each page of memory that a call has changed.

    So what CPython does once is done here, and not in each call.

    CPython rewrites the instructions of a function during its first calls. And its garbage
    collector writes to each object that it visits.
    """
    gc.collect()
    method = Method(StateModel(_Sample), "add", str)
    unused = dict.fromkeys(["get_json", "scan_json", "collection_size", "missing", "initialize"])
    stored = SimpleNamespace(get=lambda _: b"1", set=lambda *_: None, **unused)
    for _ in range(_WARM_UP_CALLS):
        method.run(stored, (1,))
    if event_loop := sys.modules.get(f"{runtime.__name__}.event_loop"):
        event_loop.prepare(_WARM_UP_CALLS)
    if addresses:
        immortal.list_objects(addresses)
    gc.freeze()
