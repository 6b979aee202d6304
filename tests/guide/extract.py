#!/usr/bin/env python3
"""Writes the Python or Rust snippets of the guide as a project, which scripts/lint checks.

Usage: extract.py python|rust FOLDER

Each page becomes one module. contexts.toml has the code around its snippets.
"""

import re
import shutil
import sys
import textwrap
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CONTEXTS = tomllib.loads(Path(__file__).with_name("contexts.toml").read_text())
PAGES = [
    "docs/start/cargo-component.md",
    "docs/build/*.md",
    "docs/call/*.md",
    "docs/reference/components.md",
    "docs/reference/experimental.md",
    "docs/reference/workflows.md",
    "gateway/src/zenoh_api/README.md",
    "sdk/python/WORKERS.md",
]


def blocks(page: Path, language: str) -> list[str]:
    """Leaves out files in subfolders, such as `file=src/lib.rs`, which need their own project."""
    return re.findall(rf"(?ms)^```{language}(?: file=[^/\n]+)?\n(.*?)^```", page.read_text())


def fill(context: str, snippets: list[str]) -> str:
    """Replaces each line `SNIPPET` by the next snippet, and appends the remaining ones."""
    rest = iter(snippets)
    filled = re.sub(r"(?m)^( *)SNIPPET\n", lambda at: textwrap.indent(next(rest), at[1]), context)
    return "\n".join([filled, *rest])


def modules(language: str) -> dict[str, str]:
    """Returns the source of each page with snippets, by the name of its module."""
    contexts = dict(CONTEXTS[language])
    sources = {}
    for page in sorted(page for pattern in PAGES for page in ROOT.glob(pattern)):
        if snippets := blocks(page, language):
            name = f"{page.parent.name}-{page.stem}"
            sources[name.replace("-", "_")] = fill(contexts.pop(name, ""), snippets)
    if contexts:
        sys.exit(f"contexts.toml has pages without snippets in {language}: {', '.join(contexts)}")
    return sources


def write_python(folder: Path) -> None:
    for name, source in {"shop": CONTEXTS["shop"]["python"], **modules("python")}.items():
        (folder / f"{name}.py").write_text(source)


def write_rust(folder: Path) -> None:
    """The project has the dependencies of the template, which are compiled already."""
    template = ROOT / "cli/templates/rust"
    manifest = (template / "Cargo.toml").read_text().replace('"vendor/', f'"{template}/vendor/')
    manifest = manifest.replace("[dependencies]\n", "[dependencies]\n" + CONTEXTS["crates"])
    (folder / "Cargo.toml").write_text(manifest)
    for file in template / "Cargo.lock", ROOT / "wit/odgm.wit", *ROOT.glob("host/wit/keyvalue/*"):
        shutil.copy(file, folder)
    (folder / "counter.wit").write_text(blocks(ROOT / "docs/start/cargo-component.md", "wit")[0])

    sources = {"shop": CONTEXTS["shop"]["rust"], **modules("rust")}
    declarations = "".join(f"mod {name};\n" for name in sources)
    sources["lib"] = "#![deny(warnings)]\n#![allow(dead_code, unused_variables)]\n" + declarations
    (folder / "src").mkdir()
    for name, source in sources.items():
        (folder / f"src/{name}.rs").write_text(source)


if __name__ == "__main__":
    write = {"python": write_python, "rust": write_rust}[sys.argv[1]]
    folder = Path(sys.argv[2])
    folder.mkdir(parents=True)
    write(folder)
