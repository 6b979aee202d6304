"""Finds the classes that a project calls. Such a class is known only by the name of its stub, so a
deployment checks that one with this name exists. Also finds out whether the project has queries.
"""

import ast
import os
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from . import aggregates, query
from .aggregates import aggregate
from .calls import functions, message, remote
from .query import count, exists, find, find_by_id
from .sources import global_value

_QUERIES = (find, find_by_id, exists, count, aggregate)
# The functions whose first argument is a class.
_CALLING = (remote, functions, message, *_QUERIES)
# The members of the SDK through which code reaches a query.
_QUERYING = {*(function.__name__ for function in _QUERIES), "query", "aggregates", "*"}
_SDK = "oprc_sdk"


def called_classes(files: Iterable[Path]) -> set[str]:
    """Returns the names of the classes in calls such as `remote(Stock, id)`, for those of `files`
    that are imported modules.
    """
    own = {os.path.abspath(file) for file in files if file.suffix == ".py"}
    names: set[str] = set()
    for module in list(sys.modules.values()):
        members = vars(module) if type(module) is type(sys) else {}
        if members.get("__file__") in own:
            names.update(_called_in(ast.parse(Path(members["__file__"]).read_bytes()), members))
    return names


def may_query(files: Iterable[Path]) -> bool:
    """Whether one of the project's `files` names a query function of the SDK, or a package that the
    project has imported has access to one. In doubt, the answer is yes.
    """
    own = {os.path.abspath(file) for file in files if file.suffix == ".py"}
    gates = (*_QUERIES, query, aggregates, sys.modules[_SDK])
    for name, module in list(sys.modules.items()):
        members = vars(module) if type(module) is type(sys) else {}
        if members.get("__file__") in own or name.partition(".")[0] in (_SDK, "__main__"):
            continue
        if any(value is gate for value in members.values() for gate in gates):
            return True
    return any(_names_query(Path(file).read_bytes()) for file in own)


def _names_query(source: bytes) -> bool:
    """Also sees the imports inside functions, which have not run yet."""
    try:
        nodes = list(ast.walk(ast.parse(source)))
    except SyntaxError:
        return False  # no module can import this file

    def is_sdk(module: str | None) -> bool:
        return (module or "").partition(".")[0] == _SDK

    names: set[str] = set()
    for node in nodes:
        if isinstance(node, ast.ImportFrom) and is_sdk(node.module):
            names.update(alias.name for alias in node.names)
        elif isinstance(node, ast.Import) and any(is_sdk(alias.name) for alias in node.names):
            names.update(one.attr for one in nodes if isinstance(one, ast.Attribute))
    return not names.isdisjoint(_QUERYING)


def _called_in(tree: ast.AST, members: dict[str, Any]) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Call) and node.args:
            function = global_value(node.func, members)
            cls = global_value(node.args[0], members)
            if isinstance(cls, type) and any(function is one for one in _CALLING):
                yield cls.__name__
