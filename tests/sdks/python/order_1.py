from dataclasses import dataclass


@dataclass
class Order:
    total: int = 0
    count: str = "0"

    def add(self, price: int) -> None:
        self.total += price
        self.count = str(int(self.count) + 1)

    def summary(self) -> tuple[int, int, str]:
        return self.total, int(self.count), ""
