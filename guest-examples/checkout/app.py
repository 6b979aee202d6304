"""An order that reserves stock, charges a card and waits for its shipment, or undoes all that."""

from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from enum import StrEnum

import httpx

from oprc_sdk import (
    CallError,
    Flow,
    MethodError,
    cancel_workflow,
    config,
    current_task,
    readonly,
    remote,
    signal,
    task,
    workflow,
)
from stock import Stock

SHIPPING_TIME = timedelta(days=3)


class Status(StrEnum):
    NEW = "new"
    PLACED = "placed"
    PAID = "paid"
    SHIPPED = "shipped"
    CANCELLED = "cancelled"


class Declined(MethodError):
    """The payment service has refused the card."""


@dataclass
class Receipt:
    id: str
    amount: Decimal


def post(path: str, **members: str) -> httpx.Response:
    """All attempts of a task have the same id, so the payment service acts on them once."""
    running = current_task()
    return httpx.post(
        f"{config('PAYMENTS')}/{path}",
        json={"order": running.owner, **members},
        headers={"Idempotency-Key": running.id},
    )


@task
def charge(amount: Decimal) -> Receipt:
    """Charges the card."""
    response = post("charge", amount=str(amount))
    if response.status_code == httpx.codes.PAYMENT_REQUIRED:
        raise Declined("the card was declined")
    # Any other exception leads to a further attempt.
    return Receipt(response.raise_for_status().json()["id"], amount)


@task
def refund() -> None:
    """Returns what was charged for the order, if anything."""
    post("refund").raise_for_status()


@dataclass
class Order:
    """One order of one product."""

    state: Status = Status.NEW
    receipt: Receipt | None = None

    @workflow
    async def place(self, flow: Flow, product: str, count: int, price: Decimal) -> str:
        """Returns the number of the parcel."""
        if count < 1 or price <= 0:
            raise MethodError("the count and the price must be positive")
        flow.step("open", self._open)
        try:
            parcel = await self._fulfil(flow, remote(Stock, product), count, price * count)
        except CallError:
            # No wait follows, so this needs no step. It is stored although the workflow fails.
            self.state = Status.CANCELLED
            raise
        self.state = Status.SHIPPED
        return parcel

    def ship(self, parcel: str) -> None:
        """Reports that the warehouse has sent the parcel."""
        if self.state is not Status.PAID:
            raise MethodError(f"the order is {self.state}")
        signal("shipped", parcel)

    def cancel(self) -> None:
        """Undoes the order, unless it is shipped."""
        cancel_workflow()

    @readonly
    def status(self) -> Status:
        return self.state

    def _open(self) -> None:
        if self.state is not Status.NEW:
            raise MethodError(f"the order is {self.state} already")
        self.state = Status.PLACED

    async def _fulfil(self, flow: Flow, stock: Stock, count: int, total: Decimal) -> str:
        await flow.call("reserve", stock.reserve, count)
        try:
            receipt = await flow.task("charge", charge, total)
            flow.set("paid", state=Status.PAID, receipt=receipt)
            return await flow.signal("shipped", str, timeout=SHIPPING_TIME)
        except CallError as error:  # also `Declined`, `TimeoutError` and `Cancelled`
            await flow.call("release", stock.release, count)
            if not isinstance(error, Declined):
                await flow.task("refund", refund)
            raise
