"""Generates values of each supported type, and compares them inside the component."""

import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag, IntEnum, StrEnum
from itertools import pairwise
from typing import Any, Literal
from uuid import UUID

from oprc_sdk import config, count, emit, find, readonly, remote


class Priority(Enum):
    LOW = "low"
    MEDIUM = "medium"
    HIGH = "high"

    def __lt__(self, other: "Priority") -> bool:
        return [*Priority].index(self) < [*Priority].index(other)


class Level(IntEnum):
    LOW = 2
    HIGH = 10


class Colour(StrEnum):
    RED = "red"
    BLUE = "blue"


class Suit(Enum):
    HEARTS = "hearts"
    CLUBS = "clubs"


class Rights(Flag):
    READ = 1
    WRITE = 2


@dataclass
class Options:
    volume: float = 5


FIRST_SERIAL = UUID(int=7)
LETTERS = ["", "a", "B", "\0", '"\\', "é", "\uff5e", "😀", "10", "x" * 700]
#: The results of `compare` for which each operator holds.
OPERATORS = {"eq": [0], "ne": [-1, 1], "lt": [-1], "lte": [-1, 0], "gt": [1], "gte": [0, 1]}


def generated(seed: int) -> dict[str, Any]:
    """Returns the same values for the same seed."""
    rng = random.Random(seed)

    def pick(*choices: Any) -> Any:
        return rng.choice(choices)

    def some(make: Callable[[], Any]) -> list[Any]:
        return [make() for _ in range(rng.randrange(4))]

    def text() -> str:
        return "".join(some(lambda: pick(*LETTERS)))

    def number() -> float:
        return float(pick(0.0, -0.0, 0.1 + 0.2, 5e-324, -1e308, rng.uniform(-9, 9) ** 21))

    def naive() -> datetime:
        between = datetime.min + (datetime.max - datetime.min) * rng.random()
        return rng.choice([datetime.min, datetime.max, datetime(2026, 12, 24), between])

    def aware() -> datetime:
        seconds = pick(0, 3600, 86_399, -86_399, rng.randrange(-86_399, 86_400))
        return naive().replace(tzinfo=timezone(timedelta(seconds=seconds)))

    return {
        "flag": pick(True, False),
        "whole": pick(0, 2**53, -(2**63), 10**30) + rng.randrange(3),
        "amount": number(),
        "price": Decimal(pick("9.99", "10", "10.00", "1E+2", "-0.0", f"0.{'3' * 40}", "-20")),
        "text": text(),
        "moment": pick(None, aware(), aware(), aware()),
        "local": naive(),
        "day": naive().date(),
        "opens": naive().time(),
        "span": pick(timedelta.min, timedelta.max, timedelta(microseconds=-1), naive() - naive()),
        "serial": UUID(int=rng.getrandbits(128)),
        "priority": pick(*Priority),
        "level": pick(*Level),
        "colour": pick(*Colour),
        "size": pick("small", "large"),
        "data": rng.randbytes(rng.randrange(4)),
        "suit": pick(*Suit),
        "zoned": aware().timetz(),
        "mixed": pick(7, "7"),
        "rights": Rights(rng.randrange(4)),
        "halves": some(lambda: text() + "\ud83d"),
        "pair": (bytearray(rng.randbytes(2)), aware()),
        "labels": frozenset(some(text)[:1]),
        "queue": deque(some(number)),
        "by_day": dict(some(lambda: (naive().date(), text()))),
        "options": Options(number()),
        "anything": pick(aware(), b"\xff", Decimal("1.0"), (number(),), {"$type": text()}),
    }


def compare(one: Any, other: Any) -> int:
    """By `<`. None comes first."""
    if one is None or other is None:
        return (one is not None) - (other is not None)
    return int(other < one) - int(one < other)


@dataclass
class Specimen:
    flag: bool = True
    whole: int = 7
    amount: float = 1.5
    price: Decimal = Decimal("10.0")
    text: str = "b"
    moment: datetime | None = datetime(2026, 12, 24, tzinfo=UTC)
    local: datetime = datetime.max
    day: date = date.min
    opens: time = time(9)
    span: timedelta = timedelta(0)
    serial: UUID = FIRST_SERIAL
    priority: Priority = Priority.MEDIUM
    level: Level = Level.HIGH
    colour: Colour = Colour.RED
    size: Literal["small", "large"] = "small"
    data: bytes = b""
    suit: Suit = Suit.HEARTS
    zoned: time = time(9, tzinfo=UTC)
    mixed: int | str = 0
    rights: Rights = Rights.READ
    halves: list[str] = field(default_factory=list)
    pair: tuple[bytearray, datetime] | None = None
    labels: frozenset[str] = frozenset()
    queue: deque[float] = field(default_factory=deque)
    by_day: dict[date, str] = field(default_factory=dict)
    options: Options = field(default_factory=Options)
    anything: Any = None

    def generate(self, seed: int) -> None:
        for name, value in generated(seed).items():
            setattr(self, name, value)

    def changed(self, seed: int) -> list[str]:
        """Returns the attributes that differ from those that were generated with this seed."""
        expected = generated(seed).items()
        return [name for name, value in expected if repr(getattr(self, name)) != repr(value)]

    def disagreements(self, name: str, seeds: list[int], seed: int) -> list[str]:
        """Returns the queries whose results differ from what `<` says about the objects."""
        values = {str(one): generated(one)[name] for one in seeds}
        values = {"sparse": self.__dataclass_fields__[name].default} | values
        wrong = []

        def found(**query: Any) -> list[str]:
            return [item.id for item in find(Specimen, **query).items]

        for direction, sign in (("asc", 1), ("desc", -1)):
            result = found(order={name: direction})
            signs = [sign * compare(values[one], values[other]) for one, other in pairwise(result)]
            if 1 in signs or sorted(result) != sorted(values):
                wrong.append(f"{name} {direction}: {result}")

        operands = [generated(seed)[name], *list(values.values())[:4]]
        for operand in [one for one in operands if one is not None]:
            for word, signs in OPERATORS.items():
                expected = [
                    id
                    for id, value in values.items()
                    if (word == "ne" if value is None else compare(value, operand) in signs)
                ]
                result = found(where={name: {word: operand}}, scan=True)
                if sorted(result) != sorted(expected):
                    wrong.append(f"{name} {word} {operand!r:.80}: {result}")
        return wrong

    @readonly
    def count_with(self, where: dict[str, Any]) -> int:
        return count(Specimen, where=where, scan=True)

    def pass_halves(self) -> list[str]:
        """Passes half of an emoji to the host, and returns the errors."""
        half = "\ud83d"
        errors = []
        uses: list[Callable[[], object]] = [
            lambda: config(half),
            lambda: emit(half, 1),
            lambda: remote(Specimen, half).changed(1),
            lambda: count(Specimen, where={"text": half}),
        ]
        for use in uses:
            try:
                use()
            except ValueError as error:
                errors.append(ascii(error))
        return errors
