"""The part of the build that finds the modules and installed packages which a project needs."""

import ast
import csv
import json
import re
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator
from importlib import metadata
from pathlib import Path
from typing import Any

# A folder of a package with more subfolders is a catalogue, such as the 400 services of botocore.
# If it is also larger than these bytes, the component gets only the subfolders that the project
# names in a string.
_CATALOGUE_FOLDERS = 100
_CATALOGUE_BYTES = 8 << 20

_FALSE_IN_COMPONENT = re.compile(r"(\w+\.)?TYPE_CHECKING|__name__ == '__main__'")

# The modules of the standard library that open connections, other than for HTTP.
_SOCKET_MODULES = {"asyncio", "ftplib", "imaplib", "poplib", "smtplib", "socket", "ssl"}


def prepare(folder: Path) -> None:
    """Writes into `folder` what `runtime` must know about the project in the current directory and
    its packages.

    The component's Python path must begin with `folder`, the project and site-packages. Most edits
    do not change the result: it depends on the project's imports, on the parts of catalogues that
    it names, and on what is installed.
    """
    project = Project(Path())
    plan = {
        "project": sorted(project.roots),
        "imports": sorted(project.imports),
        "packages": {
            _canonical(found.name): _package(found, project.strings)
            for found in metadata.distributions()
            if found.name
        },
    }
    (folder / "oprc_packages.json").write_text(json.dumps(plan, sort_keys=True), encoding="utf-8")


class Project:
    """What the module `app` imports, directly or through other modules of the project, at any place
    in their code.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._visited: set[Path] = set()
        self.roots: set[str] = set()
        """The project's own files and folders."""
        self.imports: set[tuple[str, str, bool]] = set()
        """Other modules, each with the member of `from ... import` or "", and whether the import is
        inside of `try`.
        """
        self.strings: set[str] = set()
        self._add("app", "", is_optional=False)

    def may_use_sockets(self) -> bool:
        """Whether it imports an installed package, or a standard module that opens connections."""
        tops = {module.partition(".")[0] for module, _, _ in self.imports}
        return bool(tops & _SOCKET_MODULES or tops - sys.stdlib_module_names)

    def _add(self, module: str, member: str, is_optional: bool) -> None:
        parts = f"{module}.{member}".strip(".").split(".")
        if parts[0] in ("", "oprc_sdk"):
            return
        top = self._folder / parts[0]
        if top.with_suffix(".py").is_file():
            self.roots.add(f"{top.name}.py")
        elif any(top.rglob("*.py")):
            self.roots.add(top.name)
        else:
            self.imports.add((module, member, is_optional))
            return
        for length in range(1, len(parts) + 1):
            path = self._folder.joinpath(*parts[:length])
            self._visit(path.with_suffix(".py"))
            self._visit(path / "__init__.py")

    def _visit(self, file: Path) -> None:
        if file in self._visited or not file.is_file():
            return
        self._visited.add(file)
        package = file.relative_to(self._folder).parts[:-1]
        try:
            tree = ast.parse(file.read_bytes())
        except SyntaxError as error:
            raise SystemExit(f"error: SyntaxError: {error.msg} ({file}:{error.lineno})") from None
        for node, is_optional in _nodes(tree, is_in_try=False):
            match node:
                case ast.Import(names):
                    for alias in names:
                        self._add(alias.name, "", is_optional)
                case ast.ImportFrom(module, names, level):
                    base = package[: len(package) + 1 - level] if level else ()
                    for alias in names:
                        self._add(
                            ".".join(filter(None, [*base, module])),
                            alias.name.strip("*"),
                            is_optional,
                        )
                case ast.Call(
                    ast.Name("import_module" | "__import__" | "files")
                    | ast.Attribute(_, "import_module" | "files" | "get_data"),
                    [ast.Constant(str(name)) | ast.JoinedStr([ast.Constant(str(name)), *_]), *_],
                ) if re.fullmatch(r"(\w+\.)*\w*", name):
                    self._add(name.rstrip("."), "", is_optional=True)
                case ast.AsyncFunctionDef():
                    self._add("asyncio", "", is_optional=False)
                case ast.Attribute(_, "strptime"):
                    self._add("_strptime", "", is_optional=False)
                case ast.Constant(str(text)):
                    self.strings.add(text)


def _nodes(node: ast.AST, is_in_try: bool) -> Iterator[tuple[ast.AST, bool]]:
    """Yields the nodes that can run in a component, each with whether `try` lets it do without a
    module.
    """
    yield node, is_in_try
    children: Iterable[ast.AST] = ast.iter_child_nodes(node)
    if isinstance(node, ast.If) and _FALSE_IN_COMPONENT.fullmatch(ast.unparse(node.test)):
        children = node.orelse

    catches = isinstance(node, ast.Try) and bool(node.handlers)
    suppresses = isinstance(node, ast.With) and "suppress(" in ast.unparse(node.items[0])
    for child in children:
        yield from _nodes(child, is_in_try or catches or suppresses)


def _package(found: metadata.Distribution, strings: set[str]) -> dict[str, Any]:
    rows = csv.reader((found.read_text("RECORD") or "").splitlines())
    sizes = {
        row[0]: int(row[2] or 0)
        for row in rows
        if row and not row[0].startswith((".", "/")) and "__pycache__" not in row[0]
    }
    extensions = [
        path.partition(".")[0]
        for path in sizes
        if path.endswith((".so", ".pyd")) and "wasm32-wasi" not in path
    ]
    requirements = [text for text in found.requires or [] if not re.search(r";.*\bextra\b", text)]
    return {
        "roots": sorted({path.partition("/")[0] for path in sizes}),
        "requires": [_canonical(re.split(r"[^\w.-]", text)[0]) for text in requirements],
        # a source beside an extension is the same module in plain Python
        "native": {
            stem.removesuffix("/__init__").replace("/", "."): f"{stem}.py" in sizes
            for stem in extensions
        },
        "left_out": _unnamed_parts(sizes, strings),
    }


def _unnamed_parts(sizes: dict[str, int], strings: set[str]) -> list[str]:
    """Returns the subfolders of catalogues whose names are not among `strings`."""
    if sum(sizes.values()) <= _CATALOGUE_BYTES:
        return []
    folders: dict[str, dict[str, int]] = defaultdict(lambda: defaultdict(int))
    for path, size in sizes.items():
        parts = path.split("/")
        for depth in range(1, len(parts) - 1):
            folders["/".join(parts[:depth])][parts[depth]] += size
    return [
        f"{folder}/{name}"
        for folder, parts in folders.items()
        if len(parts) > _CATALOGUE_FOLDERS and sum(parts.values()) > _CATALOGUE_BYTES
        for name in parts
        if name not in strings and f"{folder}/{name}/__init__.py" not in sizes
    ]


def _canonical(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()
