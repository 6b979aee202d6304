"""Rejects a class in which a decorator of the SDK would have no effect."""

import ast
import inspect
from collections.abc import Collection, Iterator
from types import FunctionType
from typing import Any

from .access import public, public_marks
from .classes import atomic, exported_methods, marks_of, readonly
from .declarations import DeclarationError
from .sources import Sources, arguments_by_name, global_value, parameter_names
from .tasks import task
from .workflows import workflow

_MARKS: list[Any] = [atomic, public, readonly, task, workflow]


def check_marks(cls: type, sources: Sources, listed: Collection[str] = ()) -> None:
    """Raises `DeclarationError`. `listed` has the methods that the manifest makes atomic."""
    _check_decorators(cls, sources)
    calls = _AtomicCalls(cls, sources, listed)
    for name, method in exported_methods(cls).items():
        is_static = isinstance(inspect.getattr_static(cls, name), staticmethod)
        if not is_static and not calls.is_atomic(name, method):
            calls.check(name, method)


def _check_decorators(cls: type, sources: Sources) -> None:
    bases = {(base.__module__, base.__qualname__): base for base in cls.__mro__}
    for function, node in sources.functions.items():
        owner_name, _, name = function.__code__.co_qualname.rpartition(".")
        owner = bases.get((function.__module__, owner_name))
        is_overridden = owner is not next((one for one in cls.__mro__ if name in vars(one)), None)
        if owner_name and (owner is None or is_overridden):
            continue
        for decorator in getattr(node, "decorator_list", ()):
            named = decorator.func if isinstance(decorator, ast.Call) else decorator
            mark: Any = global_value(named, function.__globals__)
            if not any(mark is one for one in _MARKS) or (mark is task and not owner):
                continue
            reason = _why_ignored(cls, name, mark.__name__) if owner else "it is not a method"
            if reason:
                where = sources.place(function, decorator)
                raise DeclarationError(
                    f"{where}: @{mark.__name__} has no effect on {name}: {reason}"
                )


def _why_ignored(cls: type, name: str, mark: str) -> str | None:
    member = inspect.getattr_static(cls, name)
    if name == "authorize":
        return None  # `check_access` has the rules for it
    if name == "upgrade_state":
        return "only the platform calls it; remove the decorator"
    if isinstance(member, classmethod) or not callable(member):
        return "callers reach only plain and static methods; make it one, or remove the decorator"
    if isinstance(member, staticmethod) and mark == "atomic":
        return "a transaction needs an object; remove @staticmethod"
    is_kept = public_marks(member) if mark == "public" else mark in marks_of(getattr(cls, name))
    return None if is_kept else "a decorator above it hides it; use functools.wraps in that one"


class _AtomicCalls:
    """Finds the methods that run an atomic method as a plain function.

    The method that begins a turn decides whether the turn is a transaction, so the calls of the
    atomic method would commit one by one.
    """

    def __init__(self, cls: type, sources: Sources, listed: Collection[str]) -> None:
        self._cls = cls
        self._sources = sources
        self._listed = listed
        self._entered: set[tuple[FunctionType, str]] = set()

    def is_atomic(self, name: str, member: object) -> bool:
        return "atomic" in marks_of(member) or name in self._listed

    def check(self, name: str, method: object) -> None:
        """Raises `DeclarationError` if the method, or a helper that gets its object, does so."""
        reached = [(one, variable, [name]) for one, variable in self._as_method(method)]
        for function, variable, path in reached:
            if (function, variable) in self._entered:
                continue
            self._entered.add((function, variable))
            node = self._sources.functions[function]
            variables = {variable, *_aliases(node, variable)}
            for use, member in self._members_used(function, variables):
                if self.is_atomic(use.attr, member):
                    raise self._mistake(self._sources.place(function, use), path, use.attr)
                reached += [(*one, [*path, use.attr]) for one in self._as_method(member)]
            for call in ast.walk(node):
                if isinstance(call, ast.Call):
                    receivers = self._receivers(function, call, variables)
                    reached += [(*one, [*path, one[0].__qualname__]) for one in receivers]

    def _as_method(self, member: object) -> Iterator[tuple[FunctionType, str]]:
        """Yields the functions of a method, each with its name for the object."""
        for function in self._sources.functions_in(member):
            names = parameter_names(self._sources.functions[function])
            if names and not isinstance(member, staticmethod):
                yield function, names[0]

    def _members_used(
        self, function: FunctionType, variables: set[str]
    ) -> Iterator[tuple[ast.Attribute, object]]:
        """Yields the members of the class that a function uses on the object."""
        node = self._sources.functions[function]
        addressed = {id(one) for one in _addressed(node)}
        for use in ast.walk(node):
            if not isinstance(use, ast.Attribute) or id(use) in addressed:
                continue
            named = global_value(use.value, function.__globals__)
            if ast.unparse(use.value) in variables:
                bases = self._cls.__mro__
            elif ast.unparse(use.value).startswith("super("):
                owner = function.__code__.co_qualname.rpartition(".")[0]
                names = [base.__qualname__ for base in self._cls.__mro__]
                bases = self._cls.__mro__[names.index(owner) + 1 :] if owner in names else ()
            elif isinstance(named, type) and named in self._cls.__mro__ and _is_called(use, node):
                bases = named.__mro__
            else:
                continue
            members = [vars(base)[use.attr] for base in bases if use.attr in vars(base)]
            if members:
                yield use, members[0]

    def _receivers(
        self, function: FunctionType, call: ast.Call, variables: set[str]
    ) -> Iterator[tuple[FunctionType, str]]:
        """Yields the functions that get the object from a call, with their names for it."""
        callee = global_value(call.func, function.__globals__)
        if isinstance(callee, type) and self._sources.is_own(callee):
            for attribute in _attributes_given(callee, call, variables, self._sources):
                for member in vars(callee).values():
                    for method, receiver in self._as_method(member):
                        yield method, f"{receiver}.{attribute}"
            return

        for target in self._sources.functions_in(callee):
            names = parameter_names(self._sources.functions[target])
            for name, value in arguments_by_name(call, names).items():
                if ast.unparse(value) in variables:
                    yield target, name

    def _mistake(self, where: str, path: list[str], callee: str) -> DeclarationError:
        caller = path[0]
        through = f" through {' and '.join(path[1:])}" if path[1:] else ""
        hint = (
            f"call {callee} with flow.call, which runs it in a turn of its own"
            if "workflow" in marks_of(getattr(self._cls, caller))
            else f"write @atomic above {caller}"
        )
        return DeclarationError(
            f"{where}: {caller} is not atomic, so {callee} would not be atomic "
            f"when {caller} calls it{through}\nhint: {hint}"
        )


def _aliases(node: ast.AST, variable: str) -> Iterator[str]:
    for assignment in ast.walk(node):
        if isinstance(assignment, ast.Assign) and ast.unparse(assignment.value) == variable:
            yield from map(ast.unparse, assignment.targets)


def _addressed(node: ast.AST) -> Iterator[ast.expr]:
    """Yields the expressions that only name the method of a later turn."""
    for part in ast.walk(node):
        match part:
            case ast.keyword("reply", value):
                yield value
            case ast.Call(ast.Attribute(attr="call"), arguments):
                yield from arguments


def _is_called(use: ast.expr, node: ast.AST) -> bool:
    return any(isinstance(part, ast.Call) and part.func is use for part in ast.walk(node))


def _attributes_given(
    helper: type, call: ast.Call, variables: set[str], sources: Sources
) -> Iterator[str]:
    """Yields the attributes in which a new `helper` keeps the object, as in `Rent(self)`."""
    constructors = [
        sources.functions[one] for one in sources.functions_in(vars(helper).get("__init__"))
    ]
    fields = list(getattr(helper, "__dataclass_fields__", ()))
    names = parameter_names(constructors[0])[1:] if constructors else fields
    for name, value in arguments_by_name(call, names).items():
        if ast.unparse(value) not in variables:
            continue
        if constructors:
            yield from (alias.partition(".")[2] for alias in _aliases(constructors[0], name))
        else:
            yield name
