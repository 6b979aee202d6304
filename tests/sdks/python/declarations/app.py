from collections import Counter
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum, StrEnum
from typing import Any, NotRequired, TypedDict
from uuid import UUID

from board import Board  # noqa: F401 (a class of oprc.toml)
from club import Club, Poster  # noqa: F401 (classes of oprc.toml)
from jobs import Jobs  # noqa: F401 (a class of oprc.toml)
from oprc_sdk import (
    Change,
    MethodError,
    atomic,
    config,
    message,
    public,
    raises,
    readonly,
    remote,
    socket,
    timer,
)
from specimen import Specimen  # noqa: F401 (a class of oprc.toml)

GREETING = "hello"


class Status(StrEnum):
    NEW = "new"
    ON_HOLD = "on_hold"


class Size(Enum):
    SMALL = "small"
    NONE = "none"


@dataclass
class Line:
    unit_price: Decimal
    status: Status = Status.NEW


@dataclass
class Result:
    """It has a name that the generated bindings have too."""

    id: UUID
    at: datetime
    total: Decimal
    size: Size
    status: Status
    days: set[date]
    lines: dict[int, Line]
    data: bytes
    extra: Any
    next: "Result | None" = None


@dataclass
class Purchase(Line):
    margin: int = 1


class Patch(TypedDict):
    name: NotRequired[str]
    avatar: NotRequired[str | None]


class TooDear(MethodError):
    payload: Line


@dataclass
class Store:
    kept: Result | None = None
    changes: list[Change] = field(default_factory=list)

    def write(self, value: Result) -> Result:
        self.kept = value
        return value

    @raises(TooDear)
    def refuse(self, price: Decimal | None) -> None:
        raise TooDear(Purchase(price)) if price else MethodError("no price")

    def later(self, value: Result) -> None:
        timer(self, "write", delay=timedelta(hours=1)).write(value)

    @readonly
    def read(self) -> Result | None:
        return self.kept

    def settings(self) -> list[str | None]:
        return [config("KEY"), config("CURRENCY")]

    def record(self, change: Change) -> None:
        self.changes.append(change)

    def recorded(self) -> list[Change]:
        return self.changes


@dataclass
class Shop:
    """Sells things."""

    items: list[str] = field(default_factory=list)

    def sendMessage(self, from_: str, times: int = 2, *, limit: int | None = 10) -> str:
        return f"{GREETING} {from_} {times} {limit}"

    @public
    def add(self, *items: str) -> dict[str, int]:
        self.items += items
        return Counter(self.items)

    def double(self, line: Line) -> Line:
        return Line(line.unit_price * 2, Status.ON_HOLD)

    def patch(self, patch: Patch) -> tuple[Patch, Line]:
        return patch | {"role": "admin"}, Purchase(Decimal(1))

    @raises(str)
    def buy(self, price: Decimal | None) -> None:
        self.items.append("bought")
        remote(Store, "refusing").refuse(price)

    def pass_on(self, value: Result) -> Result:
        message(Store, "sent").write(value)
        return remote(Store, "called").write(value)

    @atomic
    def undone(self, value: Result) -> None:
        remote(Store, "undone").write(value)
        raise MethodError({"reason": "declined", "retry_after": 5})

    def größe(self) -> int:
        return 1 // len(self.items)

    def json(self, value: Any) -> Any:
        return value

    def hidden_timer(self) -> None:
        later = timer(self, "key")
        later._add()

    def _add(self) -> None: ...

    def join(self, connection: str) -> None: ...

    def say(self, connection: str, text: str | None = None, bytes: bytes | None = None) -> None:
        socket.send(connection, text or bytes or "")

    @readonly
    def list(self) -> list[str]:
        """Returns the items."""
        return self.items
