"""Finds the classes that a project calls. Such a class is known only by the name of its stub, so a
deployment checks that one with this name exists.
"""

import ast
import os
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from .calls import functions, message, remote
from .query import count, find
from .sources import global_value

# The functions whose first argument is a class.
_CALLING = (remote, functions, message, find, count)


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


def _called_in(tree: ast.AST, members: dict[str, Any]) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Call) and node.args:
            function = global_value(node.func, members)
            cls = global_value(node.args[0], members)
            if isinstance(cls, type) and any(function is one for one in _CALLING):
                yield cls.__name__
