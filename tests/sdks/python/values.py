from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from enum import Flag, StrEnum, auto
from uuid import UUID, uuid4

from oprc_sdk import FieldList, FieldMap, MethodError, message, remote, socket


class Colour(StrEnum):
    RED = auto()
    DARK_GREEN = auto()


class Rights(Flag):
    READ = auto()
    RUN_AS_OTHER = auto()


@dataclass
class Point:
    x: int
    line_1: str


@dataclass
class Nothing:
    pass


@dataclass
class Circle:
    radius: float


@dataclass
class Polygon:
    corners: list[Point]


@dataclass
class Picture:
    data: bytes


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
    rights: Rights
    shapes: list[Nothing | Circle | Polygon | Picture]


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
class Values:
    last: Sample | None = None
    by_key: FieldMap[Sample] = field(default_factory=FieldMap)
    history: FieldList[Sample] = field(default_factory=FieldList)
    count: int = 0
    product: float = 0.0
    points: FieldMap[Point] = field(default_factory=FieldMap)
    receipt: Receipt | None = None
    serial: UUID = field(default_factory=uuid4)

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

    def pay(self) -> None:
        self.receipt = RECEIPT

    def is_paid(self) -> bool:
        return repr(self.receipt) == repr(RECEIPT)

    def receive(self, connection: str, text: str) -> None:
        socket.send(connection, text.encode())
        socket.send(connection, text)
