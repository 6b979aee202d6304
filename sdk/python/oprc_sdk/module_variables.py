"""Finds the variables of modules and classes that the project changes in a call.

Each call starts from the memory that the build has left, so such a change would be lost. The check
reads the functions that a call can reach, and looks up their names in the imported modules. It does
not read packages, and leaves the objects of packages alone.
"""

import ast
import collections
import inspect
import itertools
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from types import FunctionType, GeneratorType, ModuleType, SimpleNamespace
from typing import Any

from .classes import members_of_class
from .declarations import DeclarationError
from .field_list import FieldList
from .field_map import FieldMap
from .sources import Definition, Sources, arguments_by_name, global_value, parameter_names

_COLLECTIONS = (list, dict, set, bytearray, collections.deque, FieldList, FieldMap)
_ITERATORS = (itertools.count, itertools.cycle, GeneratorType)
# `sort` and `reverse` are left out, because each call repeats them with the same result.
_MUTATORS = {
    *("add", "append", "appendleft", "clear", "discard", "extend", "extendleft", "insert"),
    *("move_to_end", "pop", "popitem", "popleft", "remove", "rotate", "setdefault", "subtract"),
    *("difference_update", "intersection_update", "symmetric_difference_update", "update"),
}
# The functions that change their first argument.
_MUTATING_FUNCTIONS = {"delattr", "heappop", "heappush", "insort", "next", "setattr"}
# The functions that call their arguments at once, and do not keep them.
_ITERATING = {"filter", "map", "max", "min", "sorted"}


@dataclass(frozen=True)
class _Shared:
    """A value that exists after the import, with the variable that leads to it."""

    variable: str
    value: Any = field(compare=False)


@dataclass(frozen=True)
class _Instance:
    """An instance that a call has created. It shares only the variables of its class."""

    cls: type


_Known = _Shared | _Instance | None


def check_module_variables(classes: Iterable[type], sources: Sources) -> None:
    """Raises `DeclarationError` for the first such change. `classes` are the deployed classes."""
    project = _Project(sources)
    for cls in classes:
        project.reach_methods(cls, members_of_class(cls))
    project.reach_callbacks()
    for function, arguments in project.reached:
        _Body(project, function, arguments).check()


class _Project:
    """The declared variables, and the functions that are known to run in a call."""

    def __init__(self, sources: Sources) -> None:
        self.sources = sources
        #: grows while it is read; each function comes with what is known of its arguments
        self.reached: list[tuple[FunctionType, dict[str, _Known]]] = []
        self._entered: set[object] = set()

        nodes = [node for tree in sources.modules.values() for node in ast.walk(tree)]
        self.assigned = {node.id for node in nodes if isinstance(node, ast.Name) and _is_set(node)}
        self.transient = {
            ast.unparse(node.target)
            for node in nodes
            if isinstance(node, ast.AnnAssign) and "Transient" in ast.unparse(node.annotation)
        }
        self.of_instances = {
            node.attr
            for node in nodes
            if isinstance(node, ast.Attribute)
            and _is_set(node)
            and ast.unparse(node.value) == "self"
        }
        values = [value for module in sources.modules for value in vars(module).values()]
        self.classes = [one for one in values if isinstance(one, type) and sources.is_own(one)]

    def reach(self, function: FunctionType, arguments: dict[str, _Known]) -> None:
        key = (function, *((name, known) for name, known in arguments.items() if known))
        if key not in self._entered:
            self._entered.add(key)
            self.reached.append((function, arguments))

    def reach_member(self, member: object, receiver: _Known) -> None:
        for function in self.sources.functions_in(member):
            self.reach(function, self.receiving(function, member, receiver))

    def reach_methods(self, cls: type, names: Iterable[str]) -> None:
        for name in names:
            member = inspect.getattr_static(cls, name, None)
            if name != "__init_subclass__":
                self.reach_member(member, _Instance(cls))

    def receiving(
        self, function: FunctionType, member: object, receiver: _Known
    ) -> dict[str, _Known]:
        """Returns the argument `self` or `cls` of a method that is called on `receiver`."""
        names = parameter_names(self.sources.functions[function])
        cls = _class_of(receiver)
        if not names or not cls or isinstance(member, staticmethod):
            return {}
        if isinstance(member, classmethod):
            return {names[0]: _Shared(cls.__name__, cls)}
        is_unbound = isinstance(receiver, _Shared) and receiver.value is cls
        return {} if is_unbound else {names[0]: receiver}

    def reach_callbacks(self) -> None:
        """Adds what the top level of a module has passed on or kept, such as HTTP endpoints."""
        decorators: list[object] = []
        for module, tree in self.sources.modules.items():
            for node in _run_by_import(tree):
                named = getattr(node, "decorator_list", ())
                decorators += [global_value(one, vars(module)) for one in named]
                for value in (global_value(one, vars(module)) for one in _passed_on(node)):
                    self.reach_member(value, None)
                    if isinstance(value, type) and self.sources.is_own(value):
                        methods = vars(value).items()
                        self.reach_methods(
                            value, [k for k, v in methods if type(v) is FunctionType]
                        )

        for function, node in self.sources.functions.items():
            name = function.__code__.co_qualname
            is_closure = "<" in name and not any(function is one for one in decorators)
            named = getattr(node, "decorator_list", ())
            is_registered = "." not in name and not all(
                _is_standard(one, function) for one in named
            )
            if is_closure or is_registered:
                self.reach(function, {})

    def is_data(self, value: object) -> bool:
        """Whether the project's code determines the content of a value."""
        kind = type(value)
        is_standard = kind.__module__.partition(".")[0] in ("builtins", "collections", __package__)
        return (
            (is_standard and issubclass(kind, _COLLECTIONS))
            or kind in (tuple, SimpleNamespace, *_ITERATORS)
            or self.sources.is_own(kind)
            or self.sources.is_own(value)
        )


class _Body:
    """One function that runs in a call, with the functions that it contains."""

    def __init__(
        self, project: _Project, function: FunctionType, arguments: dict[str, _Known]
    ) -> None:
        self._project = project
        self._function = function
        definition = project.sources.functions[function]
        body = definition.body if isinstance(definition.body, list) else [definition.body]
        self._nodes = [node for statement in body for node in ast.walk(statement)]

        self._cells: dict[str, object] = {}
        for name, cell in zip(
            function.__code__.co_freevars, function.__closure__ or (), strict=True
        ):
            with suppress(ValueError):  # the variable has no value yet
                self._cells[name] = cell.cell_contents
        #: the variables of modules and closures that the function assigns
        self._outer = {
            name
            for node in self._nodes
            if isinstance(node, ast.Global | ast.Nonlocal)
            for name in node.names
            if isinstance(node, ast.Global) or name in self._cells
        }

        stores = collections.Counter(_bound_names(definition))
        # A variable that is assigned again can hold a copy by then.
        self._locals = {
            name: arguments.get(name) if count == 1 else None
            for name, count in stores.items()
            if name not in self._outer
        }
        for node in self._nodes:
            name, known = self._binding(node)
            if name in self._locals and stores[name] == 1:
                self._locals[name] = known

    def check(self) -> None:
        """Raises `DeclarationError` for a change, and adds the functions that this one reaches."""
        for node in self._nodes:
            variable = self._changed_by(node)
            if variable and variable.rpartition(".")[2] not in self._project.transient:
                assert isinstance(node, ast.expr)
                where = self._project.sources.place(self._function, node)
                raise DeclarationError(
                    f"{where}: this changes {variable}, "
                    "which is not stored: each call begins with its initial value\n"
                    "hint: keep the value in an attribute of an object. If it only has to last for "
                    f"one call, as a cache does, annotate {variable} with oprc_sdk.Transient[...]"
                )
            self._follow(node)

    def _binding(self, node: ast.AST) -> tuple[str, _Known]:
        """Returns the local variable that a node sets, and its value."""
        match node:
            case ast.Assign([ast.Name(name)], value) | ast.NamedExpr(ast.Name(name), value):
                return name, self._value(value)
            case ast.AnnAssign(ast.Name(name), _, ast.expr() as value):
                return name, self._value(value)
            case ast.For(
                ast.Name(name) | ast.Tuple([_, ast.Name(name)]),
                ast.Call(ast.Attribute(collection, "values" | "items")),
            ):
                return name, self._element(self._value(collection))
            case ast.For(ast.Name(name), collection):
                known = self._value(collection)
                has_keys = isinstance(known, _Shared) and isinstance(known.value, dict)
                return name, None if has_keys else self._element(known)
        return "", None

    def _changed_by(self, node: ast.AST) -> str | None:
        owner = None
        match node:
            case ast.Name(name) if _is_set(node) and name in self._outer:
                return None if self._creates_client(node) else name
            case ast.Attribute(value, name) if _is_set(node) and not self._creates_client(node):
                owner = self._value(value)
                if isinstance(owner, _Shared) and self._project.sources.is_own(owner.value):
                    return _member_name(owner.value, name)
            case ast.Subscript(value) if _is_set(node):
                owner = self._value(value)
            case ast.Call(ast.Name(name) | ast.Attribute(attr=name), [first, *_]) if (
                name in _MUTATING_FUNCTIONS
            ):
                owner = self._value(first)
            case ast.Call(ast.Attribute(value, name)) if name in _MUTATORS:
                owner = self._value(value)
                if isinstance(owner, _Shared) and not isinstance(owner.value, _COLLECTIONS):
                    return None
        is_changed = isinstance(owner, _Shared) and self._project.is_data(owner.value)
        return owner.variable if isinstance(owner, _Shared) and is_changed else None

    def _creates_client(self, target: ast.expr) -> bool:
        """Whether a target is set as in `if client is None: client = httpx.Client()`.

        Each call repeats that without harm.
        """
        variable = ast.unparse(target)
        tests = (variable, f"not {variable}", f"{variable} is None", f"{variable} is not None")
        for node in self._nodes:
            match node:
                case ast.Assign([first], ast.Call(callee)) if first is target:
                    return _package_of(callee, self._function) == "installed" and any(
                        isinstance(one, ast.If) and ast.unparse(one.test) in tests
                        for one in self._nodes
                    )
        return False

    def _value(self, node: ast.expr) -> _Known:
        """Returns what an expression stands for, without running code."""
        match node:
            case ast.Name(name) if name in self._locals:
                return self._locals[name]
            case ast.Name(name) if name in self._cells:
                return self._variable(name, name, self._cells[name])
            case ast.Name(name):
                return self._variable(name, name, self._function.__globals__.get(name))
            case ast.Call(ast.Name("type"), [value]) | ast.Attribute(value, "__class__"):
                cls = _class_of(self._value(value))
                return _Shared(cls.__name__, cls) if cls else None
            case ast.Attribute(value, name):
                return self._attribute(self._value(value), name)
            case ast.Subscript(value, key) | ast.Call(ast.Attribute(value, "get"), [key, *_]):
                return (
                    None if isinstance(key, ast.Slice) else self._element(self._value(value), key)
                )
        return None

    def _variable(self, name: str, shown: str, value: object) -> _Known:
        """A name that the project only imports is the variable of a package."""
        sources = self._project.sources
        is_own = name in self._project.assigned or sources.is_own(value)
        return _Shared(shown, value) if is_own or sources.functions_in(value) else None

    def _attribute(self, owner: _Known, name: str) -> _Known:
        if isinstance(owner, _Instance):
            fields = getattr(owner.cls, "__dataclass_fields__", {})
            is_field = name in fields and "ClassVar" not in str(fields[name].type)
            if is_field or (name in self._project.of_instances and name not in fields):
                return None
            owner = _Shared(owner.cls.__name__, owner.cls)
        if not owner or not self._project.is_data(owner.value):
            return None

        value = inspect.getattr_static(owner.value, name, None)
        if self._project.sources.is_own(owner.value):
            return self._variable(name, _member_name(owner.value, name), value)
        if inspect.ismemberdescriptor(value):
            value = getattr(owner.value, name, None)
        return _Shared(owner.variable, value)

    def _element(self, owner: _Known, key: ast.expr | None = None) -> _Known:
        """Unless the key is a constant, the first element stands for all."""
        if not isinstance(owner, _Shared) or not self._project.is_data(owner.value):
            return None
        elements: Iterable[object] = ()
        if isinstance(owner.value, dict):
            is_known = isinstance(key, ast.Constant) and key.value in owner.value
            elements = (
                [owner.value[key.value]]
                if isinstance(key, ast.Constant) and is_known
                else owner.value.values()
            )
            factory = getattr(owner.value, "default_factory", None)
            elements = elements or [factory() if factory in _COLLECTIONS else None]
        elif isinstance(owner.value, list | tuple | collections.deque):
            elements = owner.value
        return _Shared(owner.variable, next(iter(elements), None))

    def _follow(self, node: ast.AST) -> None:
        """Adds the functions that a node names or calls."""
        project = self._project
        named = node.func if isinstance(node, ast.Call) else node
        if not isinstance(named, ast.Name | ast.Attribute):
            return
        receiver = self._value(named.value) if isinstance(named, ast.Attribute) else None
        known = self._value(named)
        member = known.value if isinstance(known, _Shared) else None

        if isinstance(member, type) and project.sources.is_own(member):
            if isinstance(node, ast.Call):
                project.reach_methods(member, ["__new__", "__init__", "__post_init__"])
        elif isinstance(named, ast.Attribute) and not receiver and self._may_be_own(named.value):
            for cls in project.classes:
                project.reach_methods(cls, [named.attr])

        for function in project.sources.functions_in(member):
            arguments = project.receiving(function, member, receiver)
            if isinstance(node, ast.Call):
                names = parameter_names(project.sources.functions[function])[len(arguments) :]
                given = arguments_by_name(node, names)
                arguments |= {name: self._value(value) for name, value in given.items()}
            project.reach(function, arguments)

    def _may_be_own(self, receiver: ast.expr) -> bool:
        return not isinstance(global_value(receiver, self._function.__globals__), ModuleType | type)


def _is_set(node: ast.Name | ast.Attribute | ast.Subscript) -> bool:
    return not isinstance(node.ctx, ast.Load)


def _class_of(known: _Known) -> type | None:
    if not isinstance(known, _Shared):
        return known.cls if known else None
    if isinstance(known.value, ModuleType):
        return None
    return known.value if isinstance(known.value, type) else type(known.value)


def _member_name(owner: type | ModuleType, name: str) -> str:
    return f"{owner.__name__}.{name}"


def _bound_names(definition: Definition) -> Iterator[str]:
    for node in ast.walk(definition):
        match node:
            case ast.arg(name) | ast.MatchAs(name=str(name)) | ast.ExceptHandler(name=str(name)):
                yield name
            case ast.Name(name) if _is_set(node):
                yield name


def _run_by_import(node: ast.AST) -> Iterator[ast.AST]:
    """Yields the nodes of a module without the bodies of functions, and without annotations."""
    yield node
    if isinstance(node, Definition):
        children: Iterable[ast.AST] = [*getattr(node, "decorator_list", ()), *node.args.defaults]
    elif isinstance(node, ast.AnnAssign):
        children = [node.value] if node.value else []
    else:
        children = ast.iter_child_nodes(node)
    for child in children:
        yield from _run_by_import(child)


def _passed_on(node: ast.AST) -> list[ast.expr]:
    match node:
        case ast.Call(callee, arguments, keywords) if ast.unparse(callee) not in _ITERATING:
            return [*arguments, *(keyword.value for keyword in keywords)]
        case ast.List(values) | ast.Tuple(values) | ast.Dict(_, values):
            return values
    return []


def _is_standard(decorator: ast.expr, function: FunctionType) -> bool:
    """A decorator of the standard library, such as `cache`, does not register its function."""
    named = decorator.func if isinstance(decorator, ast.Call) else decorator
    return _package_of(named, function) == "standard"


def _package_of(callee: ast.expr, function: FunctionType) -> str | None:
    """Says whether a name such as `boto3.client` comes from the `standard` library, or from an
    `installed` package.
    """
    root = function.__globals__.get(ast.unparse(callee).partition(".")[0])
    if not isinstance(root, ModuleType | type | FunctionType):
        return None
    name = root.__name__ if isinstance(root, ModuleType) else root.__module__
    if name.partition(".")[0] in sys.stdlib_module_names:
        return "standard"
    path = getattr(sys.modules.get(name), "__file__", None) or ""
    return "installed" if "site-packages" in path and not name.startswith("oprc_sdk") else None
