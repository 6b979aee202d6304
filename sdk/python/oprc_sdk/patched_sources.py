"""Replaces the sources of a project by those in a buffer, which `development` fills after the
component is built.
"""

import json

from .runtime import bundle, files

#: Each instance compiles the sources that it imports, so a larger project is better served by a
#: complete build.
BUFFER_BYTES = 512 * 1024


def empty_buffer() -> bytearray:
    """It has no zeros, because a snapshot leaves them out."""
    buffer = bytearray(b"\xa5") * BUFFER_BYTES
    buffer[:12] = b"oprc:sources"
    return buffer


def install(buffer: bytearray) -> None:
    """The buffer has JSON with the bytes of each file as Latin-1, and then a zero."""
    for name, text in json.loads(buffer[: buffer.index(0)]).items():
        path = f"{bundle.PROJECT}/{name}"
        if path in files.contents:
            files.add(path, text.encode("latin-1"))
            files.bytecode.pop(path, None)
