"""Makes the functions, classes and modules of the snapshot immortal (PEP 683).

CPython changes the reference count of each object that a call uses, and the host must restore each
changed page. The count of an immortal object never changes. Python code cannot make one, so the
interpreter lists the addresses, and the build changes the counts in the finished snapshot.

Instances of the classes of a project or package stay mortal, so their finalizers still run.
"""

import gc
import struct
from bisect import bisect_left
from collections.abc import Iterator
from types import FunctionType, GeneratorType
from typing import BinaryIO

from .wasm import CORE_MODULE, DATA, Binary, number, sized

#: the file with the addresses, in the first folder of the component's Python path
FILE = "immortal-objects"

_ADDRESS = struct.Struct("<I")
# An object begins with its 32-bit count. Its last byte becomes that of
# `_Py_IMMORTAL_INITIAL_REFCNT`.
_LAST_BYTE = 3
_IMMORTAL = 0x50
# An active data segment begins with these bytes, its address, and the instruction `end`.
_SEGMENT_START = b"\x00\x41"
_END = b"\x0b"

# A listed object must not be freed before the snapshot, or the build would change other data.
_listed: list[object] = []


def list_objects(file: BinaryIO) -> None:
    """Writes the addresses. It runs in the component, before `gc.freeze` hides the objects."""
    _listed.extend(_lasting_objects())
    file.writelines(_ADDRESS.pack(id(value)) for value in _listed)


def _lasting_objects() -> Iterator[object]:
    for value in gc.get_objects():
        kind = type(value)
        is_known = str(getattr(kind, "__module__", "")).startswith(("builtins", "oprc_sdk."))
        if issubclass(kind, type) or (is_known and kind is not GeneratorType):
            yield value
        # The garbage collector does not track code.
        if kind is FunctionType:
            yield value.__code__


def with_immortal_objects(data: bytes, addresses: bytes) -> bytes:
    """Returns the component with the new counts. Its first module has the memory."""
    component = Binary(data)
    index = [id for id, _ in component.sections].index(CORE_MODULE)
    main = Binary(component.sections[index][1])
    places = sorted(address + _LAST_BYTE for (address,) in _ADDRESS.iter_unpack(addresses))

    reader = main.read(DATA)
    count = reader.number()
    parts = [number(count)]
    for _ in range(count):
        reader.expect(_SEGMENT_START)
        start = reader.number()
        reader.expect(_END)
        content = bytearray(reader.sized())
        for place in places[bisect_left(places, start) : bisect_left(places, start + len(content))]:
            # Any other value than 0 belongs to an object that is immortal already.
            content[place - start] = content[place - start] or _IMMORTAL
        parts += [_SEGMENT_START, number(start), _END, sized(bytes(content))]

    main.sections = [(id, b"".join(parts) if id == DATA else old) for id, old in main.sections]
    component.sections[index] = (CORE_MODULE, bytes(main))
    return bytes(component)
