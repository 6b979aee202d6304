"""Only mypy checks this file: the types that queries return, and the mistakes that it finds."""

from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated, TypedDict, assert_type

from oprc_sdk import (
    Column,
    FoundObject,
    Group,
    Included,
    JoinedObject,
    Page,
    Query,
    aggregate,
    count,
    exists,
    find,
    find_by_id,
)


class User: ...


class Order: ...


class Buyer(TypedDict):
    name: str


@dataclass
class Receipt:
    total: Decimal
    buyer: Annotated[Buyer | None, Included(User)]


@dataclass
class Revenue:
    total: Annotated[Decimal, Column("sum(total)")]


def results() -> None:
    query: Query = {"where": {"status": {"in": ["open"]}}, "order": {"due": "desc"}, "offset": 20}
    assert_type(find(Order, **query), Page)
    assert_type(count(Order, **query), int)
    assert_type(find(Order, include={"buyer": {"class": User}}).items, list[JoinedObject])

    [receipt] = find(Order, row=Receipt, **query).items
    assert_type(receipt.total, Decimal)
    assert_type(receipt.buyer, Buyer | None)
    assert_type(find(User, row=Buyer).items[0]["name"], str)

    assert_type(exists(User, "ann"), bool)
    assert_type(find_by_id(User, "ann", fields=["name"]), FoundObject | None)
    assert_type(find_by_id(User, "ann", row=Buyer), Buyer | None)

    assert_type(aggregate(Order, group_by=["status"], sum=["total"], **query), list[Group])
    assert_type(aggregate(Order, row=Revenue, **query)[0].total, Decimal)


def mistakes() -> None:
    """Strict mypy reports a suppression that is not needed."""
    find(Order, wher={})  # type: ignore[call-overload]
    find(Order, order={"due": "down"})  # type: ignore[dict-item]
    find(Order, include={"buyer": {"fields": ["name"]}})  # type: ignore[typeddict-item]
    print(find(Order, row=Receipt).items[0].due)  # type: ignore[attr-defined]
    print(find(Order).items[0].included)  # type: ignore[attr-defined]
    aggregate(Order, row=Revenue, sum=["total"])  # type: ignore[call-overload]
