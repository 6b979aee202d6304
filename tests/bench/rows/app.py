"""The class of tests/bench/state. lib.rs describes its methods."""

from dataclasses import dataclass, field

TEXT = "x" * 80


@dataclass
class Row:
    id: int
    text: str


@dataclass
class Rows:
    count: int = 0
    rows: list[Row] = field(default_factory=list)

    def increment(self) -> int:
        self.count += 1
        return self.count

    def fill(self, count: int) -> None:
        self.rows = [Row(number, TEXT) for number in range(count)]

    def append(self) -> None:
        if len(self.rows) >= 1020:
            del self.rows[1000:]
        self.rows.append(Row(len(self.rows), TEXT))

    def all(self) -> list[Row]:
        return self.rows
