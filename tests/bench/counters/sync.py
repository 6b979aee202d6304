"""The counter of guest-examples/counter, for tests/bench/compare."""

import time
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
        time.monotonic()  # so that the host does not memoize the result
        return self.count
