import json
import unittest
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum, Flag
from types import SimpleNamespace
from typing import Annotated, Any, TypedDict

from oprc_sdk import (
    Column,
    FieldMap,
    FoundObject,
    Included,
    Query,
    aggregate,
    count,
    find,
    find_by_id,
    host,
)


class Status(Enum):
    OPEN = "open"


class Right(Flag):
    READ = 1
    WRITE = 2


@dataclass
class Delivery:
    day: date | datetime
    fee: Decimal


@dataclass
class User:
    balance: Decimal = Decimal(0)


@dataclass
class Order:
    statuses: set[Status] = field(default_factory=set)
    rights: Right = Right.READ
    total: Decimal = Decimal(0)
    items: int = 0
    weight: float = 0.0
    span: timedelta | None = None
    delivery: Delivery | None = None
    fees: FieldMap[Decimal] = field(default_factory=FieldMap)


class Buyer(TypedDict):
    id: str
    balance: Decimal


@dataclass
class Receipt:
    version: int
    total: Decimal
    note: str | None
    buyer: Annotated[Buyer | None, Included(User, by="buyer_id")]
    readers: Annotated[list[Buyer], Included("User")]


ANN = '{"id":"ann","version":1,"fields":{"balance":1.10}}'
ORDER = (
    '{"items":[{"id":"o","version":3,"fields":{"total":2.50},'
    f'"included":{{"buyer_id":null,"readers":[{ANN}]}}}}],"next":null}}'
)


class QueriesTest(unittest.TestCase):
    def setUp(self) -> None:
        self.requests: list[Any] = []
        self.answer = '{"items":[],"next":null,"count":0,"groups":[]}'

        def run_query(_: str, request: str) -> str:
            self.requests.append(json.loads(request))
            return self.answer

        self.addCleanup(host.use, host.imports())
        host.use(SimpleNamespace(objects=SimpleNamespace(run_query=run_query), Err=OSError))

    def test_one_query_serves_the_page_and_the_count(self) -> None:
        query: Query = {
            "where": {"statuses": {"has_any": {Status.OPEN}}},
            "ids": ["o", "\ud800"],
            "filter": {"$or": [{"items": {"in": (1, None)}}, {"$not": {"$and": [{"items": 2}]}}]},
            "order": {"total": "desc"},
            "fields": ["total"],
            "offset": 40,
            "limit": 20,
        }
        find(Order, **query)
        count(Order, **query)
        aggregate(Order, sum=["total"], group_order={"count()": "desc"}, group_limit=3, **query)

        negated = {"$not": {"$and": [{"items": {"eq": 2}}]}}
        matches = {
            "where": {"statuses": {"has_any": ["open"]}},
            "ids": ["o"],
            "filter": {"$or": [{"items": {"in": [1, None]}}, negated]},
            "order": ["-total"],
        }
        self.assertEqual(
            self.requests,
            [
                matches | {"fields": ["total"], "offset": 40, "limit": 20},
                matches | {"count": True},
                matches | {"aggregate": {"sum": ["total"], "order": ["-count()"], "limit": 3}},
            ],
        )

    def test_included_objects_have_their_declared_types(self) -> None:
        self.answer = ORDER
        include: Any = {
            "buyer_id": {"class": "User"},
            "readers": {"class": User, "fields": ["balance"]},
        }
        [order] = find(Order, include=include).items
        ann = FoundObject("ann", 1, {"balance": Decimal("1.10")})
        self.assertEqual(order.included, {"buyer_id": None, "readers": [ann]})

    def test_row_selects_its_members(self) -> None:
        self.answer = ORDER
        ann = Buyer(id="ann", balance=Decimal("1.10"))
        receipt = Receipt(3, Decimal("2.50"), None, None, [ann])
        self.assertEqual(find_by_id(Order, "o", row=Receipt), receipt)

        buyer = {"class": "User", "fields": ["balance"]}
        self.assertEqual(self.requests[0]["fields"], ["total", "note"])
        self.assertEqual(self.requests[0]["include"], {"buyer_id": buyer, "readers": buyer})

    def test_row_of_another_type_names_the_object_and_the_member(self) -> None:
        @dataclass
        class Wrong:
            total: str

        self.answer = ORDER
        with self.assertRaisesRegex(TypeError, "cannot read Order/o as Wrong.total: expected str"):
            find(Order, row=Wrong)

    def test_groups_have_the_types_of_their_fields(self) -> None:
        self.answer = """{"groups":[{
            "key":{"statuses":"open","rights":"WRITE","delivery#/day":"2027-01-01"},"count":2,
            "sum":{"total":3,"items":9007199254740993,"weight":0.3,"span":1.5,"fees/a":1,"x":"0.1"},
            "avg":{"items":2,"total":null},"max":{"delivery#/fee":1.10}}]}"""
        [group] = aggregate(
            Order,
            group_by=["statuses", "rights", "delivery#/day"],
            sum=["total", "items", "weight", "span", "fees/a", "x"],
            avg=["items", "total"],
            max=["delivery#/fee"],
        )
        self.assertEqual(list(group.key.values()), [Status.OPEN, Right.WRITE, date(2027, 1, 1)])
        sums = [Decimal(3), 2**53 + 1, 0.3, timedelta(seconds=1.5), Decimal(1), Decimal("0.1")]
        self.assertEqual(repr(list(group.sum.values())), repr(sums))
        self.assertEqual(repr(group.avg), "{'items': Decimal('2'), 'total': None}")
        self.assertEqual(repr(group.max), "{'delivery#/fee': Decimal('1.10')}")

    def test_row_of_an_aggregate_can_have_all_digits_of_a_sum_of_floats(self) -> None:
        @dataclass
        class Load:
            statuses: Status
            orders: Annotated[int, Column("count()")]
            weight: Annotated[Decimal, Column("sum(weight)")]

        digits = "100.30000000000000004"
        group = f'{{"key":{{"statuses":"open"}},"count":2,"sum":{{"weight":{digits}}}}}'
        self.answer = f'{{"groups":[{group}]}}'
        self.assertEqual(aggregate(Order, row=Load), [Load(Status.OPEN, 2, Decimal(digits))])
        wanted = {"group_by": ["statuses"], "sum": ["weight"]}
        self.assertEqual(self.requests[0]["aggregate"], wanted)

    def test_malformed_query_does_not_reach_the_host(self) -> None:
        @dataclass
        class Nested:
            order: Annotated[Receipt | None, Included(Order)]

        @dataclass
        class NoRow:
            buyer: Annotated[str, Included(User)]

        queries: list[tuple[Any, str]] = [
            ({"wher": {}}, "no option wher"),
            ({"ids": "abc"}, "pass a list or a set"),
            ({"ids": [7]}, "pass only strings"),
            ({"where": {"a": {"in": "abc"}}}, "`in` of a is 'abc'"),
            ({"where": {"$or": []}}, "belongs in `filter`"),
            ({"filter": {"$or": {"a": 1}}}, "pass a list or a set"),
            ({"filter": {"$not": None}}, "a filter is None"),
            ({"include": {"a": User}}, "needs a class"),
            ({"row": int}, "a dataclass or a TypedDict"),
            ({"row": Receipt, "fields": ["total"]}, "leave out `fields`"),
            ({"row": Nested}, "cannot include further objects"),
            ({"row": NoRow}, "NoRow.buyer is included"),
        ]
        for query, expected in queries:
            with self.assertRaisesRegex(TypeError, expected):
                find(Order, **query)
        self.assertEqual(self.requests, [])
