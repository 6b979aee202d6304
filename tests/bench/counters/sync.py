"""The counter of guest-examples/counter, for tests/bench/compare."""

from dataclasses import dataclass

from oprc_sdk import readonly


@dataclass
class Counter:
    count: int = 0

    def increment(self, by: int) -> int:
        self.count += by
        return self.count

    @readonly
    def value(self) -> int:
        return self.count
