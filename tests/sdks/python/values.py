from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from enum import StrEnum
from typing import Any, Literal, TypedDict
from uuid import UUID, uuid4

from oprc_sdk import FieldList, FieldMap, MethodError, message, remote, socket


class Colour(StrEnum):
    RED = "red"
    DARK_GREEN = "dark-green"


Right = Literal["read", "run-as-other"]


@dataclass
class Point:
    x: int
    line_1: str


class Shape(TypedDict, total=False):
    circle: float
    polygon: list[Point]
    picture: bytes


@dataclass
class Sample:
    on: bool
    unsigned: tuple[int, int, int, int]
    signed: tuple[int, int, int, int]
    single: float
    double: float
    letter: str
    text: str
    data: bytes
    counts: list[int]
    maybe_wide: int | None
    colour: Colour
    rights: list[Right]
    shapes: list[Literal["nothing"] | Shape]


@dataclass
class Receipt:
    at: datetime
    total: Decimal
    tags: set[Colour]
    lines: dict[int, bytes]
    note: str | UUID | None


RECEIPT = Receipt(
    datetime(2026, 12, 24, 18, tzinfo=UTC), Decimal("9.00"), {Colour.RED}, {7: b"\xff"}, UUID(int=7)
)


@dataclass
class Corner:
    x: int
    y: int


@dataclass
class Person:
    first_name: str
    age: int | None
    home: Corner
    picture: bytes
    tags: list[str]


class Outline(TypedDict, total=False):
    circle: float
    polygon: list[Corner]


class Result(TypedDict, total=False):
    ok: int | None
    err: Colour | None


class Types:
    """The methods of tests/guests/types."""

    def echo_bool(self, value: bool) -> bool: ...
    def echo_u8(self, value: int) -> int: ...
    def echo_u16(self, value: int) -> int: ...
    def echo_u32(self, value: int) -> int: ...
    def echo_u64(self, value: int) -> int: ...
    def echo_s8(self, value: int) -> int: ...
    def echo_s16(self, value: int) -> int: ...
    def echo_s32(self, value: int) -> int: ...
    def echo_s64(self, value: int) -> int: ...
    def echo_f32(self, value: float) -> float: ...
    def echo_f64(self, value: float) -> float: ...
    def echo_char(self, value: str) -> str: ...
    def echo_string(self, value: str) -> str: ...
    def echo_bytes(self, value: bytes) -> bytes: ...
    def echo_list(self, value: list[int]) -> list[int]: ...
    def echo_lists(self, value: list[list[str]]) -> list[list[str]]: ...
    def echo_byte_lists(self, value: list[bytes]) -> list[bytes]: ...
    def echo_option(self, value: int | None) -> int | None: ...
    def echo_option_option(self, value: dict[str, None] | None) -> dict[str, None] | None: ...
    def echo_tuple(self, value: tuple[int, str, bool]) -> tuple[int, str, bool]: ...
    def echo_result(self, value: Result) -> tuple[Result]: ...
    def echo_bare_result(self, value: Result) -> tuple[Result]: ...
    def echo_results(self, value: list[Result]) -> list[Result]: ...
    def echo_point(self, value: Corner) -> Corner: ...
    def echo_person(self, value: Person) -> Person: ...
    def echo_shape(self, value: Literal["nothing"] | Outline) -> Literal["nothing"] | Outline: ...
    def echo_colour(self, value: Colour) -> Colour: ...
    def echo_rights(self, value: list[Right]) -> list[Right]: ...
    def echo_people(self, value: list[Person]) -> list[Person]: ...
    def join(self, times: int, right: str, left: str) -> str: ...


ARGUMENTS: dict[str, Any] = {
    "echo_bool": True,
    "echo_u8": 255,
    "echo_u16": 65_535,
    "echo_u32": 2**32 - 1,
    "echo_u64": 2**64 - 1,
    "echo_s8": -128,
    "echo_s16": -32_768,
    "echo_s32": -(2**31),
    "echo_s64": -(2**63),
    "echo_f32": 0.5,
    "echo_f64": 2.0,
    "echo_char": "😀",
    "echo_string": "ä\0",
    "echo_bytes": b'"\xff',
    "echo_list": [1, 2],
    "echo_lists": [["a"], []],
    "echo_byte_lists": [b"\0"],
    "echo_option": None,
    "echo_option_option": {"some": None},
    "echo_tuple": (1, "a", True),
    "echo_result": {"ok": 1},
    "echo_bare_result": {"err": None},
    "echo_results": [{"ok": 1}, {"err": Colour.DARK_GREEN}],
    "echo_point": Corner(-1, 1),
    "echo_person": Person("a", None, Corner(1, 2), b"\xff", []),
    "echo_shape": {"polygon": [Corner(0, 0)]},
    "echo_colour": Colour.DARK_GREEN,
    "echo_rights": ["read", "run-as-other"],
    "echo_people": [Person("a", 3, Corner(1, 2), b"", ["b"])],
}

# The values of tests/sdks/stored_forms.json.
FORMS: dict[str, Any] = {
    "flag": True,
    "wide": 2**64 - 1,
    "fraction": 0.1 + 0.2,
    "words": 'ä😀"\n\0',
    "blob": b"\0\xff",
    "items": [1, None],
    "pair": ("a", False),
    "labels": {"a", "b"},
    "corner": Corner(1, -2),
    "named": {"a": 1, "b": 2},
    "numbered": {7: "a"},
    "moment": datetime(2026, 12, 24, 18, tzinfo=UTC),
    "tagged": b"\0\xff",
}


@dataclass
class Values:
    last: Sample | None = None
    by_key: FieldMap[Sample] = field(default_factory=FieldMap)
    history: FieldList[Sample] = field(default_factory=FieldList)
    count: int = 0
    product: float = 0.0
    points: FieldMap[Point] = field(default_factory=FieldMap)
    receipt: Receipt | None = None
    serial: UUID = field(default_factory=uuid4)

    flag: bool | None = None
    wide: int | None = None
    fraction: float | None = None
    words: str | None = None
    blob: bytes | None = None
    items: list[int | None] | None = None
    pair: tuple[str, bool] | None = None
    labels: set[str] | None = None
    corner: Corner | None = None
    named: dict[str, int] | None = None
    numbered: dict[int, str] | None = None
    moment: datetime | None = None
    tagged: Any = None
    stock: FieldMap[int] = field(default_factory=FieldMap)
    queue: FieldList[str] = field(default_factory=FieldList)

    def echo(self, value: Sample) -> Sample:
        return value

    def relay(self, id: str, value: Sample) -> Sample:
        return remote(Values, id).echo(value)

    def keep(self, value: Sample) -> None:
        self.last = self.by_key["last"] = value
        self.history.append(value)

    def kept(self) -> list[Sample]:
        return [self.last, self.by_key["last"], self.history[-1]] if self.last else []

    def post(self, id: str, value: Sample) -> None:
        message(Values, id).keep(value)

    def read_serial(self) -> str:
        return str(self.serial)

    def register(self) -> str:
        serial = self.read_serial()
        self.count = 1
        return serial

    def relay_serial(self, id: str) -> str:
        return remote(Values, id).read_serial()

    def echo_bytes(self, data: bytes) -> bytes:
        return data

    def relay_bytes(self, id: str, data: bytes) -> bytes:
        return remote(Values, id).echo_bytes(data)

    def refuse(self, reason: str) -> None:
        raise MethodError(reason)

    def relay_refusal(self, id: str, reason: str) -> None:
        self.count = 1
        remote(Values, id).refuse(reason)

    async def add(self, by: int) -> int:
        self.count += by
        return self.count

    def multiply(self, amount: float, factor: float) -> None:
        self.product = amount * factor

    def move_right(self, key: str) -> int:
        point = self.points.setdefault(key, Point(0, ""))
        point.x += 1
        return point.x

    def reset(self) -> None:
        self.points = FieldMap()

    def fill(self, first: int, count: int) -> None:
        for number in range(first, first + count):
            self.stock[f"k{number:05}"] = 1
            self.queue.append(f"k{number:05}")

    def pages(self, key: str) -> list[str]:
        after = self.stock.range(key, limit=2)
        before = self.stock.range(end=key, reverse=True, limit=2)
        keys = [found for found, _ in (*after, *before)]
        return [str(len(self.stock)), str(len(self.queue)), *keys, *self.queue[-2:]]

    def restart(self, key: str) -> list[str]:
        self.stock = FieldMap()
        self.stock[key] = 1
        self.queue.clear()
        self.queue.append(key)
        return self.pages(key)

    def pay(self) -> None:
        self.receipt = RECEIPT

    def is_paid(self) -> bool:
        return repr(self.receipt) == repr(RECEIPT)

    def store_forms(self) -> None:
        for name, value in FORMS.items():
            setattr(self, name, value)
        self.stock.update({"apple": 3, "a/b": 4})
        self.queue.append("last")
        self.queue.appendleft("first")

    def has_forms(self) -> bool:
        return (
            all(getattr(self, name) == value for name, value in FORMS.items())
            and dict(self.stock) == {"apple": 3, "a/b": 4}
            and list(self.queue) == ["first", "last"]
        )

    def echoed_types(self) -> list[str]:
        def is_echoed(name: str, argument: Any) -> bool:
            result = getattr(remote(Types, "t"), name)(argument)
            return repr(result) == repr((argument,) if name.endswith("_result") else argument)

        return [name for name, argument in ARGUMENTS.items() if is_echoed(name, argument)]

    def joined(self, left: str, right: str) -> str:
        return remote(Types, "t").join(2, right, left)

    def receive(self, connection: str, text: str) -> None:
        socket.send(connection, text.encode())
        socket.send(connection, text)
