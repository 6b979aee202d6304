"""Gives strings the same hashes in each build, and so sets the same order.

A workflow that loops over a set must take the same path after a deployment. The interpreter chooses
its seed when the build starts it, and componentize-py passes it no `PYTHONHASHSEED`. But the tool
links each native extension on the Python path, whose constructor runs before the interpreter. This
module writes one that sets the variable. In C it would be:

```c
__attribute__((constructor)) void fix(void) { putenv("PYTHONHASHSEED=0"); }
```

The format is that of `DynamicLinking.md` in WebAssembly's tool conventions.
"""

from pathlib import Path

from .wasm import CODE, DATA, EXPORT, FUNCTION, IMPORT, TYPE, custom_section, number, sized

_VARIABLE = b"PYTHONHASHSEED=0\0"

_HEADER = b"\0asm\x01\0\0\0"
# The subsections of `dylink.0`. The zeros are the alignment, and the size and alignment of a table.
_MEMORY_INFO = b"\x01" + sized(number(len(_VARIABLE)) + bytes(3))
_NEEDED = b"\x02" + sized(number(1) + sized(b"libc.so"))

_SECTIONS = {
    TYPE: [
        b"\x60\x01\x7f\x01\x7f",  # (func (param i32) (result i32))
        b"\x60\x00\x00",  # (func)
    ],
    IMPORT: [
        sized(b"env") + sized(b"memory") + b"\x02\x00\x00",  # (memory 0)
        sized(b"env") + sized(b"__memory_base") + b"\x03\x7f\x00",  # (global i32)
        sized(b"env") + sized(b"putenv") + b"\x00\x00",  # (func (type 0))
    ],
    FUNCTION: [number(1)],  # (func (type 1))
    EXPORT: [sized(b"_initialize") + b"\x00\x01"],  # (func 1)
    CODE: [sized(b"\x00\x23\x00\x10\x00\x1a\x0b")],  # (drop (call 0 (global.get 0)))
    DATA: [b"\x00\x23\x00\x0b" + sized(_VARIABLE)],  # (data (global.get 0) ...)
}


def fix(folder: Path) -> None:
    """Writes the extension into a folder of the component's Python path."""
    module = _HEADER + custom_section("dylink.0", _MEMORY_INFO + _NEEDED)
    for id, entries in _SECTIONS.items():
        module += bytes([id]) + sized(number(len(entries)) + b"".join(entries))
    (folder / "oprc_hash_seed.cpython-314-wasm32-wasi.so").write_bytes(module)
