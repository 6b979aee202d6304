"""The syntax trees of a project that the build has imported, for the checks that read its code."""

import ast
import gc
import inspect
import os
import sys
from collections.abc import Iterable
from pathlib import Path
from types import FunctionType, ModuleType

Definition = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda


class Sources:
    """The imported modules among `files`, and their functions that still exist after the import."""

    def __init__(self, files: Iterable[Path]) -> None:
        self._shown = {os.path.abspath(file): file for file in files if file.suffix == ".py"}
        self.modules: dict[ModuleType, ast.Module] = {}
        starts: dict[tuple[str, int, str], Definition] = {}
        for module in list(sys.modules.values()):
            path = vars(module).get("__file__") if type(module) is ModuleType else None
            if path not in self._shown or module.__name__.partition(".")[0] == __package__:
                continue
            tree = self.modules[module] = ast.parse(Path(path).read_bytes())
            for node in ast.walk(tree):
                if isinstance(node, Definition):
                    first = (*getattr(node, "decorator_list", ()), node)[0]
                    starts[path, first.lineno, getattr(node, "name", "<lambda>")] = node

        gc.collect()
        found = {
            one: starts.get((code.co_filename, code.co_firstlineno, code.co_name))
            for one in gc.get_objects()
            if type(one) is FunctionType and (code := one.__code__).co_filename in self._shown
        }
        #: in the order of the source, so that each build reports the same mistake
        self.functions: dict[FunctionType, Definition] = {
            one: definition for one in sorted(found, key=_position) if (definition := found[one])
        }

    def place(self, function: FunctionType, node: ast.expr | ast.stmt) -> str:
        """Returns the line of a node of `function` as `app.py:12`."""
        return f"{self._shown[function.__code__.co_filename]}:{node.lineno}"

    def functions_in(self, member: object) -> list[FunctionType]:
        """Returns the project's functions behind a value, through decorators and descriptors."""
        found: list[FunctionType] = []
        values = [member]
        for value in values:
            if type(value) is FunctionType and value in self.functions:
                found.append(value)
            if isinstance(value, staticmethod | classmethod):
                values.append(value.__func__)
            elif isinstance(value, property):
                values += [value.fget, value.fset]
            elif callable(value):
                wrapped = inspect.getattr_static(value, "__wrapped__", None)
                if wrapped is not None and not any(wrapped is one for one in values):
                    values.append(wrapped)
        return found

    def is_own(self, value: object) -> bool:
        """Whether a value is a module or a class of the project."""
        if isinstance(value, type):
            value = sys.modules.get(value.__module__)
        return type(value) is ModuleType and value in self.modules


def _position(function: FunctionType) -> tuple[str, int]:
    return function.__code__.co_filename, function.__code__.co_firstlineno


def global_value(node: ast.expr, members: dict[str, object]) -> object:
    """Returns what a name such as `Stock` or `stubs.Stock` stands for, without running code."""
    match node:
        case ast.Name(name):
            return members.get(name)
        case ast.Attribute(owner, name):
            scope = global_value(owner, members)
            is_scope = isinstance(scope, type | ModuleType)
            return inspect.getattr_static(scope, name, None) if is_scope else None
    return None


def parameter_names(node: Definition) -> list[str]:
    """Returns the names of the parameters that take arguments by position."""
    return [one.arg for one in (*node.args.posonlyargs, *node.args.args)]


def arguments_by_name(call: ast.Call, names: list[str]) -> dict[str, ast.expr]:
    """Returns the arguments of a call of a function with these positional parameters."""
    keywords = {keyword.arg: keyword.value for keyword in call.keywords if keyword.arg}
    return dict(zip(names, call.args, strict=False)) | keywords
