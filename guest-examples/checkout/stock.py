from dataclasses import dataclass

from oprc_sdk import MethodError, raises, readonly


class OutOfStock(MethodError):
    """Fewer units are left than an order needs."""

    payload: str


@dataclass
class Stock:
    """The units of one product."""

    units: int = 10

    @raises(OutOfStock)
    def reserve(self, count: int) -> None:
        if count > self.units:
            raise OutOfStock(f"only {self.units} are left")
        self.units -= count

    def release(self, count: int) -> None:
        self.units += count

    @readonly
    def left(self) -> int:
        return self.units
