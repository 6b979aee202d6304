"""Extensions that are compiled for the developer's machine, which a component cannot load."""

import sys
from collections.abc import Iterable, Sequence
from importlib.machinery import FileFinder, ModuleSpec, SourceFileLoader
from typing import Any

_ALTERNATIVES = {
    "asyncpg psycopg-binary psycopg2 psycopg2-binary mysqlclient": (
        "the object's state, or the database's HTTP API"
    ),
    "bcrypt cffi cryptography pycryptodome pynacl": "hashlib, hmac and secrets, or a class in Rust",
    "grpcio": "the service's HTTP API",
    "jiter msgspec orjson ujson": "json",
    "lxml": "xml.etree.ElementTree or html.parser",
    "numpy pandas polars pyarrow scipy": "math, statistics and csv, or a class in Rust",
    "pydantic-core": 'dataclasses, or "pydantic<2" (and "fastapi<0.119")',
    "regex": "re",
    "rpds-py": '"jsonschema<4.18" or fastjsonschema',
}


class NativeExtensionError(ModuleNotFoundError):
    """An import needs machine code.

    A package that has a fallback in Python catches it like any missing module.
    """


class Finder:
    """Answers the imports of native extensions: with the same module in Python if there is one,
    else with an error.
    """

    def __init__(self, packages: dict[str, Any]) -> None:
        self._extensions = {
            module: (name, has_source)
            for name, package in packages.items()
            for module, has_source in package["native"].items()
        }

    def find_spec(
        self, module: str, path: Sequence[str] | None, target: Any = None
    ) -> ModuleSpec | None:
        if module not in self._extensions:
            return None
        package, has_source = self._extensions[module]
        if has_source:
            specs = (
                FileFinder(folder, (SourceFileLoader, [".py"])).find_spec(module)
                for folder in path or sys.path
            )
            return next(filter(None, specs), None)
        known = (text for names, text in _ALTERNATIVES.items() if package in names.split())
        alternative = next(known, "a package in pure Python, or a class in Rust")
        # Without `name`, because `from package import extension` would replace the error by one
        # that lacks the reason.
        raise NativeExtensionError(
            f"{package} needs the native extension {module}, which is not built for WASI; "
            f"use {alternative}"
        )


def import_ahead(imports: Iterable[tuple[str, str, bool]]) -> None:
    """Imports what the project's functions will import, so that calls find it in the snapshot.

    Raises an error if an import that is not optional needs a native extension. Other errors come
    again in the function.
    """
    for module, member, is_optional in imports:
        try:
            __import__(module, fromlist=[member] if member else [])
        except Exception as error:
            if not is_optional and (cause := native_cause(error)):
                raise NativeExtensionError(f"cannot import {module}: {cause}") from None


def native_cause(error: BaseException | None) -> NativeExtensionError | None:
    """Returns the missing extension behind an error.

    Many packages replace it by advice on installing them again.
    """
    while error is not None and not isinstance(error, NativeExtensionError):
        error = error.__context__
    return error
