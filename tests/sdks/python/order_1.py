from dataclasses import dataclass, field

from oprc_sdk import FieldMap


@dataclass
class Order:
    total: int = 0
    count: str = "0"
    notes: FieldMap[str] = field(default_factory=FieldMap)

    def add(self, price: int) -> None:
        self.total += price
        self.count = str(int(self.count) + 1)

    def summary(self) -> tuple[int, int, str]:
        return self.total, int(self.count), ""
