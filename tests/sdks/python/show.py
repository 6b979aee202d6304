from dataclasses import dataclass, field
from datetime import timedelta

from oprc_sdk import FieldMap, expire


@dataclass
class Show:
    code: str = ""
    attempts: int = 0
    queue: list[str] = field(default_factory=list)
    seats: FieldMap[str] = field(default_factory=FieldMap)
    visits: FieldMap[int] = field(default_factory=FieldMap)
    groups: FieldMap[list[str]] = field(default_factory=FieldMap)

    def hold(self, seat: str) -> None:
        entries = [f"{name}/{seat}" for name in ("seats", "visits", "groups")]
        for key in ["code", "attempts", "queue", *entries]:
            expire(key, timedelta(hours=1))

        self.code += "+"
        self.attempts = 1
        self.queue = [seat]
        if "closed" not in self.seats:
            self.seats[seat] = "ann"
        self.visits[seat] = 1
        self.groups[seat] = []

    def misspell(self) -> None:
        expire("seat/A1", timedelta(seconds=1))

    def visit(self, seat: str) -> None:
        self.attempts += 1
        self.queue += [seat]
        self.visits[seat] += 1
        self.groups[seat].append("bob")

    def sell(self, seat: str) -> None:
        if self.seats.get(seat) == "ann":
            self.seats[seat] = "ann"
        self.code = "sold"
        if seat in self.visits:
            self.visits[seat] = 7
        group = self.groups[seat]
        group[:] = ["ann"]
        self.groups[seat] = group

    def reset(self, seat: str) -> None:
        del self.seats[seat]
        self.seats[seat] = "bob"
        visits = self.visits.get(seat, 0)
        self.visits.clear()
        self.visits[seat] = visits
        self.groups = FieldMap()
        self.groups[seat] = []
