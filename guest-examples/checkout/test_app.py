import threading
from collections.abc import Iterator
from datetime import timedelta
from decimal import Decimal

import pytest

from app import SHIPPING_TIME, Declined, Order, Status
from oprc_sdk import CallError
from oprc_sdk.testing import TestServer
from payments import Payments
from stock import OutOfStock, Stock

PRICE = Decimal("4.50")


@pytest.fixture(scope="module", autouse=True)
def payments() -> Iterator[Payments]:
    with Payments() as service:
        threading.Thread(target=service.serve_forever).start()
        yield service
        service.shutdown()


def test_paid_order_is_shipped_after_a_restart(oprc: TestServer, payments: Payments) -> None:
    order = oprc.object(Order, "shipped")
    placed = order.place("tea", 2, PRICE)
    oprc.wait_until_idle()
    assert (placed.state(), order.status()) == ("running", Status.PAID)
    oprc.restart()
    order.ship("parcel-7")
    assert placed.result() == "parcel-7"
    assert (order.status(), oprc.object(Stock, "tea").left(), payments.paid("shipped")) == (
        Status.SHIPPED,
        8,
        ["9.00"],
    )


def test_declined_card_releases_the_stock(oprc: TestServer) -> None:
    order = oprc.object(Order)
    with pytest.raises(Declined, match="the card was declined"):
        order.place("rum", 1, Decimal("13.00")).result()
    assert (order.status(), oprc.object(Stock, "rum").left()) == (Status.CANCELLED, 10)


def test_order_beyond_the_stock_is_not_charged(oprc: TestServer, payments: Payments) -> None:
    with pytest.raises(OutOfStock, match="only 10"):
        oprc.object(Order, "large").place("salt", 11, PRICE).result()
    assert (oprc.object(Stock, "salt").left(), payments.paid("large")) == (10, [])


def test_order_is_undone_after_three_days(oprc: TestServer, payments: Payments) -> None:
    order = oprc.object(Order, "late")
    order.place("milk", 2, PRICE)
    oprc.wait_until_idle()
    assert payments.paid("late") == ["9.00"]
    oprc.advance(SHIPPING_TIME)
    assert (order.status(), oprc.object(Stock, "milk").left(), payments.paid("late")) == (
        Status.CANCELLED,
        10,
        [],
    )


def test_cancelled_order_is_undone(oprc: TestServer, payments: Payments) -> None:
    order = oprc.object(Order, "cancelled")
    order.place("rice", 2, PRICE)
    oprc.wait_until_idle()
    order.cancel()
    oprc.wait_until_idle()
    assert (order.status(), oprc.object(Stock, "rice").left(), payments.paid("cancelled")) == (
        Status.CANCELLED,
        10,
        [],
    )


def test_card_is_charged_once_if_the_service_fails(oprc: TestServer, payments: Payments) -> None:
    payments.failures = 1
    order = oprc.object(Order, "retried")
    order.place("oil", 1, PRICE)
    oprc.wait_until_idle()
    oprc.advance(timedelta(minutes=1))
    assert (order.status(), payments.failures, payments.paid("retried")) == (
        Status.PAID,
        0,
        ["4.50"],
    )


def test_order_is_placed_once(oprc: TestServer) -> None:
    order = oprc.object(Order)
    order.place("jam", 1, PRICE)
    oprc.wait_until_idle()
    with pytest.raises(CallError, match="paid already"):
        order.place("jam", 1, PRICE).result()
    assert oprc.object(Stock, "jam").left() == 9
