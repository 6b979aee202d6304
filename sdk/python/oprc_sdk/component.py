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
from .access import has_authorize, public_as
from .classes import (
    class_for_call,
    exported,
    marks_of,
    members_of_class,
    methods_of,
    parameters_of,
    with_module_tasks,
)
from .context import user_of
from .handlers import Handler, handlers
from .hints import hints_of
from .methods import InvalidArgument, Method, PropagatedError, ReturnedError, Rule
from .names import letters
from .state import StateModel
from .wit_values import Signature

# Importing an interface above has made it a member of `imports`.
host.use(SimpleNamespace(**vars(imports), Err=Err, Ok=Ok))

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

    names: list[str]
    #: the derived signatures by class and method; None if the project has a `wit/world.wit`
    signatures: dict[str, dict[str, str]] | None
    #: whether the build could import the project, and so has read its decorators
    has_marks: bool
    #: whether this is the base of development builds, which imports the project in its first call
    is_base: bool
    #: the modules of `runtime` that the HTTP handlers of the classes need
    servers: list[str]
    #: whether the world imports the interfaces for sockets
    has_sockets: bool
    #: whether the world exports `authorization`
    has_authorization: bool

    def exports(self) -> dict[str, type]:
        """Prepares the snapshot.

        Returns the classes that componentize-py expects in the entry module.
        """
        self._models: dict[str, StateModel] = {}
        #: by the names of a generated protocol and of its function
        self._methods: dict[tuple[str, str], Callable[[Any], Method]] = {}
        protocols = (
            [wit_world.WitWorld]
            if self.signatures is None
            else [
                _protocol(index) for index, name in enumerate(self.names) if self.signatures[name]
            ]
        )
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
            _prepare_snapshot(addresses)
        return {name: type(name, (), functions) for name, functions in exports.items()}

    def _load(self) -> None:
        with host.importing(), runtime.naming_native_extensions():
            app = importlib.import_module("app")
        self._models = {
            name: StateModel(with_module_tasks(getattr(app, name))) for name in self.names
        }
        if self.signatures is None:
            self._bind_world()
        else:
            for index, (name, model) in enumerate(self._models.items()):
                if self.signatures[name]:
                    self._bind_interface(index, model, self.signatures[name])
        self._rules = {
            model: Rule(model) for model in self._models.values() if has_authorize(model.cls)
        }

    def _bind_interface(self, index: int, model: StateModel, texts: dict[str, str]) -> None:
        protocol = _protocol(index)
        signatures = {name: Signature(text) for name, text in texts.items()}
        exported[model.cls] = {**signatures}
        functions = {letters(function): function for function in protocol.__abstractmethods__}
        generated = vars(importlib.import_module(f"wit_world.exports.class{index}")).values()
        error_hint = next(
            cls for cls in generated if "json_text" in getattr(cls, "__dataclass_fields__", ())
        )
        for name, signature in signatures.items():
            function = functions[letters(signature.name)]
            method = Method(
                model, name, signature, hints_of(getattr(protocol, function))["return"], error_hint
            )
            self._methods[protocol.__name__, function] = _interface_method(method)

    def _bind_world(self) -> None:
        models = {model.cls: model for model in self._models.values()}
        functions = wit_world.WitWorld.__abstractmethods__
        missing = [
            name
            for name in sorted(functions)
            if not any(callable(getattr(cls, name, None)) for cls in models)
        ]
        if missing:
            raise TypeError(
                f"{' or '.join(self.names)} needs a method for each export of wit/world.wit; "
                f"missing: {', '.join(missing)}"
            )
        if handlers and not self.has_marks:
            raise TypeError("http.serve needs an app.py that your own Python can import")
        if any(map(has_authorize, models)) and not self.has_authorization:
            raise TypeError("authorize needs an app.py that your own Python can import")
        for cls in models:
            exported[cls] = dict.fromkeys(functions)
            marks = set().union(*map(marks_of, methods_of(cls).values()))
            is_open = any(map(public_as, members_of_class(cls).values()))
            if not self.has_marks and (is_open or marks & {"readonly", "atomic"}):
                raise TypeError(
                    "@readonly, @atomic and @public need an app.py that your own Python can "
                    "import; list these methods in oprc.toml"
                )
        for name in functions:
            self._methods["WitWorld", name] = _world_method(models, name)

    def _export(self, protocol: str, function: str) -> Callable[..., Any]:
        key = (protocol, function)

        def run(*args: Any) -> Any:
            this = context.self()
            return self._methods[key](this).run(fields if this else None, args)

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
                context.reject(str(error).encode(errors="backslashreplace").decode())
            except BaseException as error:
                runtime.fail(error)

        return run

    def _model(self, deployed: str) -> StateModel:
        """A component with one class can run under any name."""
        name = self.names[0] if len(self.names) == 1 else deployed
        if name not in self._models:
            context.abort(f"the component has no class {deployed}, only {', '.join(self.names)}")
        return self._models[name]

    def _authorize(self, identity: Any, method: str) -> bool:
        rule = self._rules[self._model(context.self().class_)]
        return rule.admits(fields, user_of(identity), method)

    def _describe(self, deployed: str) -> Shape:
        model = self._model(deployed)
        return Shape(model.version, model.schema())

    def _upgrade(self, from_version: int) -> None:
        try:
            self._model(context.self().class_).upgrade(from_version, fields)
        except Exception as error:
            runtime.fail(error, f"the upgrade from the state version {from_version}: ")


def _protocol(index: int) -> Any:
    """The build names the module of each derived interface by its position, which cannot clash with
    a generated name.
    """
    return getattr(wit_world.exports, f"Class{index}")


def _interface_method(method: Method) -> Callable[[Any], Method]:
    """A function of a derived interface belongs to one class, whatever object it is called on."""
    return lambda _: method


def _world_method(models: dict[type, StateModel], name: str) -> Callable[[Any], Method]:
    """The SDK does not parse WIT files.

    So it learns the signature of a function of `wit/world.wit` from the host, in the call.
    """
    generated = getattr(wit_world.WitWorld, name)
    hints = hints_of(generated).get("return", Any), _error_hint(generated)
    for cls in models:
        if callable(getattr(cls, name, None)):
            parameters_of(cls, name)  # fills its cache

    @functools.cache
    def method(deployed: str | None) -> Method:
        return Method(
            models[class_for_call(list(models), name, deployed)],
            name,
            Signature(context.signature()),
            *hints,
        )

    return lambda this: method(this.class_ if this else None)


def _error_hint(generated: Any) -> Any:
    """componentize-py names the type of an error only in the docstring, with a wrong module before
    it.
    """
    _, found, rest = (generated.__doc__ or "").rpartition("Raises: `componentize_py_types.Err(")
    try:
        return (
            eval(rest.partition(")`")[0].replace("wit_world.imports.", ""), vars(wit_world))
            if found
            else Any
        )
    except (NameError, SyntaxError):
        return Any


@dataclass
class _Sample:
    count: int = 0

    def add(self, by: int) -> int:
        self.count += by
        return self.count


def _prepare_snapshot(addresses: BinaryIO) -> None:
    """The host restores each page of memory that a call has changed.

    So what CPython does once is done here, and not in each call.

    CPython rewrites the instructions of a function during its first calls. And its garbage
    collector writes to each object that it visits.
    """
    gc.collect()
    method = Method(StateModel(_Sample), "add", Signature("add: func(by: s64) -> s64"), int, Any)
    stored = SimpleNamespace(
        get=lambda _: b"1", list=None, missing=None, initialize=None, set=lambda *_: None
    )
    for _ in range(_WARM_UP_CALLS):
        method.run(stored, (1,))
    if event_loop := sys.modules.get(f"{runtime.__name__}.event_loop"):
        event_loop.prepare(_WARM_UP_CALLS)
    immortal.list_objects(addresses)
    gc.freeze()
