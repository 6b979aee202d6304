"""A class with an expiring field and a timer, which the SDK of each release can build."""

import time
from dataclasses import dataclass, field
from datetime import timedelta

from oprc_sdk import expire, readonly, timer


@dataclass
class Session:
    token: str = ""
    # When the timer has fired, in milliseconds since the Unix epoch.
    rings: list[int] = field(default_factory=list)

    def open(self, ms: int) -> None:
        self.token = "secret"
        expire("token", timedelta(milliseconds=ms))
        timer(self, "ring", delay=timedelta(milliseconds=ms)).ring()

    def ring(self) -> None:
        self.rings.append(time.time_ns() // 1_000_000)

    @readonly
    def state(self) -> tuple[str, list[int]]:
        return self.token, self.rings
