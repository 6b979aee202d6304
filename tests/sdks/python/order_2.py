from dataclasses import dataclass, field
from typing import Any

from oprc_sdk import FieldMap


@dataclass
class Order:
    STATE_VERSION = 2

    @staticmethod
    def upgrade_state(from_version: int, state: FieldMap[Any]) -> None:
        if from_version < 2:
            state["amount"] = state.pop("total")
            state["count"] = int(state["count"])
            for key, note in state.items():
                if key.startswith("notes/"):
                    state[key] = [note]

    amount: int = 0
    count: int = 0
    currency: str = "EUR"
    notes: FieldMap[list[str]] = field(default_factory=FieldMap)

    def add(self, price: int) -> None:
        self.amount += price
        self.count += 1

    def summary(self) -> tuple[int, int, str]:
        return self.amount, self.count, self.currency
