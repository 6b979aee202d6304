"""Builds the component that oprc.toml names: `python -m oprc_sdk.build`.

The module `app` contains the classes, which have the names in oprc.toml. Arguments replace these
names: `python -m oprc_sdk.build Sensor Alerts`. The WIT is derived from the classes.

With `OPRC_DEV=1`, which `oprc dev` sets, the build takes the shortcut of the module `development`.
`OPRC_ENGINE_TUNING=0` leaves out the changes of the interpreter that only make calls faster.
"""

import functools
import importlib
import os
import re
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
import traceback
import zlib
from contextlib import suppress
from importlib import metadata
from pathlib import Path
from typing import Any

from . import development, hash_seed, host, immortal, json_text, packages
from .access import check_access, has_authorize
from .callees import called_classes, may_query
from .classes import exported_methods, marks_of, with_module_tasks
from .declarations import DeclarationError, Interface, interfaces_of
from .environment import unreadable_for
from .frozen_randomness import undrawable_for
from .handlers import handlers
from .lazy_table import with_lazy_table
from .marks import check_marks
from .module_variables import check_module_variables
from .names import letters
from .sources import Sources
from .wasm import custom_section

_IS_TUNED = os.environ.get("OPRC_ENGINE_TUNING") != "0"

_ENTRY = """\
from oprc_sdk import runtime

runtime.before_import()

from oprc_sdk.component import Component

globals().update(Component(**{arguments!r}).exports())
"""

_WIT = """\
package oprc:sdk;

/// A class, with everything that the SDK imports.
world component {
    $guest
    include oprc:odgm/imports@0.1.2;
    include oprc:odgm/declared-state@0.1.2;
    import oprc:primitives/crypto@0.1.0;
    import wasi:clocks/monotonic-clock@0.2.1;
    import wasi:config/store@0.2.0-rc.1;
    import wasi:http/outgoing-handler@0.2.1;
    $optional
}
"""

# What only a component has that needs it.
_SOCKETS_WIT = """
    include oprc:net/imports@0.1.0;
    import wasi:sockets/instance-network@0.2.1;
    import wasi:sockets/ip-name-lookup@0.2.1;
    import wasi:sockets/tcp-create-socket@0.2.1;
"""
_HANDLER_WIT = "export wasi:http/incoming-handler@0.2.1;"
_AUTHORIZATION_WIT = "include oprc:odgm/authorizing@0.1.2;"

# The files in `wit` besides odgm.wit, each after those that it uses.
_PACKAGES = [
    "config.wit",
    "io.wit",
    "clocks.wit",
    "http.wit",
    "sockets.wit",
    "net.wit",
    "primitives.wit",
]
# Names of modules. Other packages have interfaces `store` and `types` too.
_MODULES = {
    "oprc:odgm/types@0.1.2": "types",
    "oprc:primitives/types@0.1.0": "primitives_types",
    "wasi:config/store@0.2.0-rc.1": "config_store",
    "wasi:http/outgoing-handler@0.2.1": "http_handler",
    "wasi:http/types@0.2.1": "http_types",
}
# A function that a later version of its package has added. The group is its name.
_LATER_FUNCTION = re.compile(r"(?:^ *///.*\n)* *@since\(.*\)\s+([\w-]+): func[^;]*;", re.MULTILINE)
# The server accepts no larger component.
_COMPONENT_BYTES_MAX = 64 << 20


def _package_text(name: str) -> str:
    """Returns a file of `wit`, with an early version of WASI.

    These files have only the functions that the SDK calls. componentize-py replaces an interface by
    the newest version that it finds, which must have all functions of the others. So the complete
    interfaces of Python itself must be the newer ones.
    """
    text = (Path(__file__).parent / "wit" / name).read_text(encoding="utf-8")
    return text.replace("@0.2.12", "@0.2.1")


def odgm_text(has_queries: bool) -> str:
    """Returns the package `oprc:odgm` without the later functions that the component does not call.

    componentize-py imports all functions of an interface, and each later one needs a newer cluster
    version.
    """
    return _LATER_FUNCTION.sub(
        lambda item: item[0] if has_queries and item[1] == "run-query" else "",
        _package_text("odgm.wit"),
    )


def failure_message(output: str) -> str:
    """Returns the error that componentize-py has printed, without the traceback of this program
    itself.
    """
    if native := re.search(r"^\s+NativeExtensionError: (.*)", output, re.MULTILINE):
        return f"error: {native[1]}"
    return "error: " + output.split("AssertionError: ", 1)[-1].strip()


def _import_classes(names: list[str]) -> dict[str, type]:
    """Imports `app` with the Python that runs the build."""
    # Python takes a cached module for current if its source has kept its size, and was saved in the
    # same second.
    sys.dont_write_bytecode = True
    try:
        files = development.project_files()
        with host.importing(), unreadable_for(files), undrawable_for(files):
            app = importlib.import_module("app")
    except Exception as error:
        sys.exit(_import_failure(error))
    for name in names:
        if not isinstance(getattr(app, name, None), type):
            sys.exit(
                f"error: app.py has no class {name}; "
                "define or import it there, or change the name in oprc.toml"
            )
    try:
        classes = {name: with_module_tasks(getattr(app, name)) for name in names}
        for cls in classes.values():
            check_access(cls)
    except (TypeError, NameError) as error:
        sys.exit(f"error: {error}")
    return classes


def _import_failure(error: Exception) -> str:
    """Returns the exception, and then its frames in the project, the innermost first."""
    own = {os.path.abspath(file): file for file in development.project_files()}
    frames = [
        frame
        for frame in reversed(traceback.extract_tb(error.__traceback__))
        if frame.filename in own
    ]
    return f"error: {type(error).__name__}: {error}" + "".join(
        f"\n  {own[one.filename]}:{one.lineno}: {one.line}" for one in frames
    )


def _write_wit(
    folder: Path,
    interfaces: list[Interface],
    has_handler: bool,
    has_sockets: bool,
    has_authorization: bool,
    has_queries: bool,
) -> list[str | Path]:
    """Writes the WIT into `folder`.

    Returns the options of componentize-py for it.
    """

    def written(name: str, text: str) -> list[str | Path]:
        (folder / name).write_text(text, encoding="utf-8")
        return ["--wit-path", folder / name]

    options = written("odgm.wit", odgm_text(has_queries))
    for name in _PACKAGES:
        options += written(name, _package_text(name))
    texts = [interface.text() for interface in interfaces]
    options += written("guest.wit", "\n".join(["package local:guest;\n", *texts]))
    guest = " ".join(f"export local:guest/%{interface.name};" for interface in interfaces)

    optional = _SOCKETS_WIT if has_sockets else ""
    if has_authorization:
        optional += _AUTHORIZATION_WIT
    if has_handler:
        optional += _HANDLER_WIT
        options += ["--features", "handler"]
    options += [
        *written("component.wit", _WIT.replace("$guest", guest).replace("$optional", optional)),
        "--world",
        "oprc:sdk/component",
    ]
    for name, module in _MODULES.items():
        options += ["--import-interface-name", f"{name}={module}"]
    for index, interface in enumerate(interfaces):
        options += ["--export-interface-name", f"local:guest/{interface.name}=class{index}"]
    return options


def _library_cache() -> Path:
    """The file in which all projects of this user keep the compiled standard library.

    Its name changes with the code that writes it.
    """
    sources = b"".join(
        (Path(__file__).parent / "runtime" / name).read_bytes()
        for name in ("bundle.py", "files.py")
    )
    folder = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    return Path(
        folder,
        "oprc",
        f"python-library-{metadata.version('componentize-py')}-{zlib.crc32(sources):08x}",
    )


def _componentize(folder: Path, world: list[str | Path]) -> bytes:
    tool = Path(sysconfig.get_path("scripts")) / "componentize-py"
    output = folder / "component.wasm"
    paths = [
        "--python-path",
        folder,
        "--python-path",
        ".",
        "--python-path",
        sysconfig.get_path("purelib"),
    ]
    command = [tool, *world, "componentize", "oprc_entry", *paths, "--output", output]
    # An empty environment, because the tool would add the packages of whichever Python is on the
    # PATH.
    (folder / "empty-venv/lib/site-packages").mkdir(parents=True, exist_ok=True)
    environment = {**os.environ, "VIRTUAL_ENV": str(folder / "empty-venv"), "RUST_BACKTRACE": "0"}
    run = functools.partial(
        subprocess.run, command, capture_output=True, text=True, env=environment, check=False
    )
    # Only the component's own interpreter can compile its library: see
    # `runtime.bundle.add_standard_library`.
    cache = _library_cache()
    library = folder / "python-library"
    compiled = folder / "python-library.new"
    with suppress(OSError):
        library.write_bytes(cache.read_bytes())
    done = run()
    if compiled.exists():
        compiled.replace(library)
        with suppress(OSError):
            cache.parent.mkdir(parents=True, exist_ok=True)
            _replace(cache, library.read_bytes())
        done = run()
    # The first build with a package compiles it, which leaves garbage in the snapshot. The next one
    # finds its bytecode.
    if done.returncode == 0 and output.stat().st_size > _COMPONENT_BYTES_MAX:
        done = run()
    if done.returncode != 0:
        sys.exit(failure_message(done.stderr))
    sys.stderr.write(done.stderr)
    if not _IS_TUNED:
        return output.read_bytes()
    addresses = (folder / immortal.FILE).read_bytes()
    return with_lazy_table(immortal.with_immortal_objects(output.read_bytes(), addresses))


def _development_base(component: Path, folder: Path, world: list[str | Path], key: str) -> bytes:
    base = component.with_name(f".{component.stem}.{key}.base")
    if not base.exists():
        print(
            "building the interpreter; "
            "this is needed again only when signatures, imports or packages change",
            file=sys.stderr,
        )
        built = _componentize(folder, world)
        for earlier in component.parent.glob(f".{component.stem}.*.base"):
            earlier.unlink()
        _replace(base, built)
    return base.read_bytes()


def _replace(file: Path, content: bytes) -> None:
    """`oprc dev` kills a build when a source changes, which must not leave half a file."""
    partial = file.with_name(f".{os.getpid()}.partial")
    partial.write_bytes(content)
    partial.replace(file)


def _has_workflow(cls: type) -> bool:
    return any("workflow" in marks_of(method) for method in exported_methods(cls).values())


def check_code(classes: dict[str, type], files: list[Path], tables: list[dict[str, Any]]) -> None:
    """Raises `DeclarationError` for code that cannot do what it says. `tables` is the manifest."""
    sources = Sources(files)
    settings = {table.get("name"): table for table in tables if table.get("name") in classes}
    for name, cls in classes.items():
        listed = {letters(one) for one in settings.get(name, {}).get("atomic", ())}
        check_marks(cls, sources, [one for one in exported_methods(cls) if letters(one) in listed])
    # A reused instance keeps its variables, so a class that asks for reuse can have a cache there.
    if not any(table.get("instances") == "reused" for table in settings.values()):
        check_module_variables(classes.values(), sources)


def _build(component: Path, names: list[str], tables: list[dict[str, Any]], folder: Path) -> bytes:
    packages.prepare(folder)
    opened = development.watch_opened_files()
    classes = _import_classes(names)
    files = development.project_files()
    sources = (
        development.packed_sources(files, [*opened]) if os.environ.get("OPRC_DEV") == "1" else None
    )
    try:
        check_code(classes, files, tables)
        interfaces = interfaces_of(classes)
        entries = {name: interface.entry() for name, interface in interfaces.items()}
    except DeclarationError as error:
        sys.exit(f"error: {error}")
    if others := sorted(called_classes(files) - {cls.__name__ for cls in classes.values()}):
        entries = {name: entry | {"calls": others} for name, entry in entries.items()}
    section = custom_section("oprc:classes", json_text.write(entries))
    if any(map(_has_workflow, classes.values())):
        hash_seed.fix(folder)
    servers = sorted({handlers[cls].protocol for cls in classes.values() if cls in handlers})
    has_sockets = packages.Project(Path()).may_use_sockets()
    has_authorization = any(map(has_authorize, classes.values()))
    world = _write_wit(
        folder,
        list(interfaces.values()),
        bool(servers),
        has_sockets,
        has_authorization,
        may_query(files),
    )
    arguments = {
        "classes": {name: list(interface.schemas) for name, interface in interfaces.items()},
        "is_base": bool(sources),
        "servers": servers,
        "has_sockets": has_sockets,
        "has_authorization": has_authorization,
        "is_tuned": _IS_TUNED,
    }
    (folder / "oprc_entry.py").write_text(_ENTRY.format(arguments=arguments), encoding="utf-8")
    if not sources:
        return _componentize(folder, world) + section
    base = _development_base(component, folder, world, development.base_key(folder, files))
    # The command line recognises a development build by its last section.
    return development.patched(base, sources) + section + custom_section("oprc:development", b"")


def main() -> None:
    """Builds the project in the current directory."""
    tables = tomllib.loads(Path("oprc.toml").read_text(encoding="utf-8-sig"))["class"]
    tables = tables if isinstance(tables, list) else [tables]
    # A class with only external functions has no component.
    inherited = tables[0].get("component", "none")
    tables = [table for table in tables if table.get("component", inherited) != "none"]
    if not tables:
        sys.exit("oprc.toml names no component to build")

    # It would otherwise be ignored, although it looks as if it declared the methods.
    if Path("wit/world.wit").exists():
        sys.exit("error: the methods and their types come from app.py; remove wit/world.wit")

    component = Path(tables[0]["component"])
    names = sys.argv[1:] or [
        table["name"] for table in tables if Path(table.get("component", component)) == component
    ]
    component.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as folder:
        _replace(component, _build(component, names, tables, Path(folder)))
    print(f"built {component}")


if __name__ == "__main__":
    main()
