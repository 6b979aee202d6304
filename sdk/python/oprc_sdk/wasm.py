"""The parts of WebAssembly's binary format that the build needs to add to a component.

Components and modules are lists of sections.
"""

CUSTOM = 0
TYPE = 1
IMPORT = 2
FUNCTION = 3
TABLE = 4
GLOBAL = 6
EXPORT = 7
ELEMENT = 9
CODE = 10
DATA = 11
#: the section of a component that contains a module
CORE_MODULE = 1

_HEADER_BYTES = 8


def number(value: int) -> bytes:
    """Encodes a non-negative number, as LEB128 that reads the same with and without a sign."""
    digits = []
    while value >= 0x40:
        digits.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*digits, value])


def sized(content: bytes) -> bytes:
    return number(len(content)) + content


def custom_section(name: str, content: bytes) -> bytes:
    """Returns a section that can be appended to a component."""
    return bytes([CUSTOM]) + sized(sized(name.encode()) + content)


class Reader:
    """Reads from the start of `data`."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0

    def is_at_end(self) -> bool:
        return self._position >= len(self._data)

    def take(self, count: int) -> bytes:
        self._position += count
        return self._data[self._position - count : self._position]

    def rest(self) -> bytes:
        return self.take(len(self._data))

    def number(self) -> int:
        value = shift = 0
        while (digit := self.take(1)[0]) & 0x80:
            value = value | (digit & 0x7F) << shift
            shift = shift + 7
        return value | digit << shift

    def numbers(self) -> list[int]:
        return [self.number() for _ in range(self.number())]

    def sized(self) -> bytes:
        return self.take(self.number())

    def expect(self, expected: bytes) -> None:
        if self.take(len(expected)) != expected:
            raise ValueError(f"expected the bytes {expected.hex()}")


class Binary:
    """A component or a module, as pairs of the id and the content of each section."""

    def __init__(self, data: bytes) -> None:
        reader = Reader(data)
        self._header = reader.take(_HEADER_BYTES)
        self.sections: list[tuple[int, bytes]] = []
        while not reader.is_at_end():
            self.sections.append((reader.number(), reader.sized()))

    def __bytes__(self) -> bytes:
        return b"".join(
            [self._header, *(bytes([id]) + sized(content) for id, content in self.sections)]
        )

    def read(self, id: int) -> Reader:
        """Reads a section of a module. A missing one has no entries."""
        return Reader(dict(self.sections).get(id, number(0)))

    def remove(self, id: int) -> None:
        self.sections = [section for section in self.sections if section[0] != id]

    def append(self, id: int, entries: list[bytes]) -> int:
        """Adds entries to a section of a module that has code.

        Returns the position of the first one in the section.
        """
        reader = self.read(id)
        count = reader.number()
        ids = [other for other, _ in self.sections]
        position = (
            ids.index(id)
            if id in ids
            else next(index for index, other in enumerate(ids) if other > id)
        )
        self.remove(id)
        self.sections.insert(
            position, (id, b"".join([number(count + len(entries)), reader.rest(), *entries]))
        )
        return count
