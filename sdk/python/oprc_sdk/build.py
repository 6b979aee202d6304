"""Builds the component that oprc.toml names: `python -m oprc_sdk.build`.

The module `app` contains the class, which has the name in oprc.toml. A component can have several classes, each with a
manifest of its own: `python -m oprc_sdk.build Sensor Alerts`.
"""

import os
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
from pathlib import Path

from . import packages

_ENTRY = """\
from oprc_sdk import runtime

runtime.before_import()

from app import {names}
from oprc_sdk.component import exports

WitWorld, StoredState = exports({names})
runtime.after_import()
"""

_WIT = """\
package oprc:sdk;

/// A class, with everything that the SDK imports.
world component {
    include local:guest/guest;
    include oprc:odgm/imports@0.1.0;
    include oprc:odgm/declared-state@0.1.0;
    import wasi:clocks/monotonic-clock@0.2.1;
    import wasi:config/store@0.2.0-rc.1;
    import wasi:http/outgoing-handler@0.2.1;
}
"""

# The files in `wit`, each after those that it uses.
_PACKAGES = ["config.wit", "io.wit", "clocks.wit", "http.wit"]
# Names of modules. Other packages have interfaces `store` and `types` too.
_MODULES = {
    "oprc:odgm/types@0.1.0": "types",
    "wasi:config/store@0.2.0-rc.1": "config_store",
    "wasi:http/outgoing-handler@0.2.1": "http_handler",
    "wasi:http/types@0.2.1": "http_types",
}


def _package_text(name: str) -> str:
    """Returns a file of `wit`, with an early version of WASI.

    These files have only the functions that the SDK calls. componentize-py replaces an interface by the newest version that it
    finds, which must have all functions of the others. So the complete interfaces of Python itself must be the newer ones.
    """
    text = (Path(__file__).parent / "wit" / name).read_text(encoding="utf-8")
    return text.replace("@0.2.12", "@0.2.1")


def _has_package(text: str) -> bool:
    """Whether the project has its own copy of the package in this text of the SDK. A second one would be an error."""
    lines = text.splitlines()
    declaration = next(line for line in lines if line.startswith("package "))
    files = [*Path("wit/deps").glob("*.wit"), *Path("wit/deps").glob("*/*.wit")]
    return any(declaration in file.read_text(encoding="utf-8") for file in files)


def failure_message(output: str) -> str:
    """Returns the error that componentize-py has printed, without the traceback of this program itself."""
    message = "error: " + output.split("AssertionError: ", 1)[-1].strip()
    if "found keyword" in message:
        message += "\nhint: in WIT, write % before a keyword that is a name, such as %list"
    return message


def main() -> None:
    """Builds the project in the current directory."""
    manifest = tomllib.loads(Path("oprc.toml").read_text(encoding="utf-8"))["class"]
    names = ", ".join(sys.argv[1:] or [manifest["name"]])
    component = Path(manifest["component"])
    component.parent.mkdir(parents=True, exist_ok=True)
    tool = Path(sysconfig.get_path("scripts")) / "componentize-py"
    with tempfile.TemporaryDirectory() as folder:
        packages.prepare(Path(folder))
        Path(folder, "oprc_entry.py").write_text(_ENTRY.format(names=names), encoding="utf-8")
        wit = Path(folder, "component.wit")
        wit.write_text(_WIT, encoding="utf-8")
        world: list[str | Path] = ["--wit-path", "wit"]
        for name in _PACKAGES:
            text = _package_text(name)
            if not _has_package(text):
                file = Path(folder, name)
                file.write_text(text, encoding="utf-8")
                world += ["--wit-path", file]
        world += ["--wit-path", wit, "--world", "oprc:sdk/component"]
        for interface, module in _MODULES.items():
            world += ["--import-interface-name", f"{interface}={module}"]
        paths = ["--python-path", folder, "--python-path", "."]
        command = [tool, *world, "componentize", "oprc_entry", *paths, "--output", component]
        environment = {**os.environ, "RUST_BACKTRACE": "0"}
        done = subprocess.run(command, capture_output=True, text=True, env=environment, check=False)
    if done.returncode != 0:
        sys.exit(failure_message(done.stderr))
    sys.stderr.write(done.stderr)
    print(f"built {component}")


if __name__ == "__main__":
    main()
