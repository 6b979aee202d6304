import json
import unittest
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch
from uuid import uuid4

from oprc_sdk import (
    CallError,
    FoundObject,
    Page,
    UniqueViolation,
    cancel_timer,
    context,
    count,
    emit,
    expire,
    find,
    functions,
    host,
    message,
    remote,
    timer,
)
from oprc_sdk.classes import exported


@dataclass
class Line:
    unit_price: int


class Stock:
    def take_all(self, line: Line, count: int) -> Line: ...
    def clear(self) -> None: ...
    def label(self, text: str | None = None, size: int = 2) -> Line: ...
    def note(self, text: str | None, *marks: int) -> None: ...
    def restock(self, line: Line) -> None: ...
    def weigh(self) -> tuple[float, list[float]]: ...


class HostError(Exception):
    """An error as componentize-py raises it."""

    def __init__(self, value: Any) -> None:
        self.value = value


def tagged(name: str) -> Any:
    return lambda *values: (name, *values)


class CallsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.calls: list[Any] = []
        self.answer: Any = b""

        def record(*args: Any) -> Any:
            self.calls.append(args)
            if isinstance(self.answer, Exception):
                raise self.answer
            return self.answer

        this = SimpleNamespace(class_="Order", id="7")
        current = {
            "invocation_id": "i",
            "user": None,
            "calling_class": "Shop",
            "deadline": 1500,
            "headers": [("x-a", "1")],
        }
        self.addCleanup(host.use, host.imports())
        host.use(
            SimpleNamespace(
                context=SimpleNamespace(
                    self=lambda: this,
                    **{name: lambda v=value: v for name, value in current.items()},
                ),
                events=SimpleNamespace(emit=record),
                fields=SimpleNamespace(expire=record),
                messages=SimpleNamespace(
                    send=record,
                    cancel=record,
                    Options=tagged("options"),
                    Due_Now=tagged("now"),
                    Due_At=tagged("at"),
                    Due_Delay=tagged("delay"),
                ),
                objects=SimpleNamespace(
                    invoke=record,
                    call=record,
                    run_query=record,
                ),
                Err=HostError,
                types=SimpleNamespace(ObjectRef=lambda name, id: f"{name}/{id}"),
            )
        )

    def test_id_must_be_a_text(self) -> None:
        number: Any = 5
        with self.assertRaisesRegex(TypeError, "the id of Stock must be a str, not int"):
            remote(Stock, number).clear()
        with self.assertRaisesRegex(TypeError, "the id of Stock must be a str, not int"):
            message(Stock, number).clear()
        with self.assertRaises(UnicodeEncodeError):
            remote(Stock, "\ud800").clear()

    def test_names_are_converted(self) -> None:
        self.answer = b'{"unit-price":5}'
        self.assertEqual(remote(Stock, "apple").take_all(Line(4), 2), Line(5))
        self.assertEqual(functions(Stock).take_all(line=Line(4), count=2), Line(5))
        self.assertEqual(
            self.calls,
            [
                ("Stock/apple", "take-all", b'{"line":{"unit_price":4},"count":2}'),
                ("Stock", "take-all", b'{"line":{"unit_price":4},"count":2}'),
            ],
        )

    def test_none_is_left_out_only_where_it_is_the_default(self) -> None:
        self.answer = b'{"unit_price":5}'
        remote(Stock, "apple").label(None)
        remote(Stock, "apple").label("a")
        remote(Stock, "apple").note(None, 1, 2)
        sent = [b'{"size":2}', b'{"text":"a","size":2}', b'{"text":null,"marks":[1,2]}']
        self.assertEqual([call[2] for call in self.calls], sent)

    def test_result_of_another_type_is_an_error(self) -> None:
        for self.answer in (b"", b"5", b"\xff"):
            with self.assertRaisesRegex(TypeError, "the result of label"):
                remote(Stock, "apple").label()

    def test_result_may_have_gained_members(self) -> None:
        self.answer = b'{"unit_price":5,"currency":"EUR"}'
        self.assertEqual(remote(Stock, "apple").label(), Line(5))

    def test_integer_in_a_result_is_not_rounded(self) -> None:
        for self.answer in (b"[9007199254740993,[]]", b"[1,[9007199254740993]]"):
            with self.assertRaisesRegex(TypeError, "would round the integer 9007199254740993"):
                remote(Stock, "apple").weigh()
        self.answer = b"[9223372036854776000,[9223372036854775808]]"
        self.assertEqual(remote(Stock, "apple").weigh(), (2.0**63, [2.0**63]))

    def test_found_member_in_another_spelling_is_not_lost(self) -> None:
        @dataclass
        class Offer:
            unit_price: int = 0

        @dataclass
        class Shop:
            offers: list[Offer]

        offers = [{"unitPrice": 1}, {"unit-price": 2, "currency": "EUR"}]
        found = {"id": "o", "version": 3, "fields": {"offers": offers}}
        self.answer = json.dumps({"items": [found], "next": None})
        [item] = find(Shop, fields=["offers"]).items
        self.assertEqual(item.fields, {"offers": [Offer(1), Offer(2)]})

    def test_message_has_only_declared_members(self) -> None:
        @dataclass
        class Purchase(Line):
            margin: int

        message(Stock, "apple").restock(Purchase(4, 1))
        self.assertEqual(self.calls[0][2], b'{"line":{"unit_price":4}}')

    def test_argument_of_another_type_is_rejected(self) -> None:
        for price in ("1", 0.5, True):
            with self.assertRaisesRegex(
                TypeError, r"take_all\(line\).unit_price: expected integer"
            ):
                remote(Stock, "apple").take_all(Line(price), 2)  # type: ignore[arg-type]
        self.assertEqual(self.calls, [])

    def test_found_objects_have_their_fields(self) -> None:
        found = {"id": "o", "version": 3, "fields": {"due": 0.5}, "bytes": {"note": "ICJhIg=="}}
        self.answer = json.dumps({"items": [found], "next": "-_8"})
        page = find(
            Stock,
            where={"status": "open"},
            order={"due": "desc"},
            fields=["due", "note"],
            limit=9,
            after=b"\xfb",
        )
        self.assertEqual(page, Page([FoundObject("o", 3, {"due": 0.5, "note": "a"})], b"\xfb\xff"))
        self.assertIs(type(page.items[0].fields["due"]), float)
        find(Stock)
        first = {"where": {"status": {"eq": "open"}}, "order": ["-due"], "fields": ["due", "note"]}
        self.assertEqual(
            [(name, json.loads(request)) for name, request in self.calls],
            [
                ("Stock", first | {"limit": 9, "after": "-w"}),
                ("Stock", {"where": {}, "order": [], "fields": []}),
            ],
        )

    def test_field_that_the_host_has_not_filled_in_asks_for_an_upgrade(self) -> None:
        @dataclass
        class Show:
            price: Decimal = Decimal(0)
            serial: str = field(default_factory=lambda: uuid4().hex)

        self.answer = '{"items":[{"id":"o","version":3,"fields":{"price":1.10}}],"next":null}'
        with patch.dict(exported, {Show: []}):
            [item] = find(Show, fields=["price"]).items
            self.assertEqual(repr(item.fields), "{'price': Decimal('1.10')}")
            with self.assertRaisesRegex(RuntimeError, "oprc class upgrade Show"):
                find(Show, fields=["serial"])

    def test_conditions_keep_their_values(self) -> None:
        self.answer = '{"count":7}'
        digits = "1.000000000000000001"
        where = {"tags": {"has": "null"}, "price": {"gt": Decimal(digits)}, "note": None}
        self.assertEqual(count(Stock, where=where, scan=True, snapshot=True), 7)
        sent = (
            '{"where":{"tags":{"has":"null"},"price":{"gt":1.000000000000000001},'
            '"note":{"eq":null}},"order":[],"scan":true,"snapshot":true,"count":true}'
        )
        self.assertEqual(self.calls, [("Stock", sent)])

    def test_unique_violation_has_its_own_class(self) -> None:
        problem = SimpleNamespace(code="unique-violation", detail="the index by-name")
        self.answer = HostError(SimpleNamespace(value=problem))
        with self.assertRaisesRegex(UniqueViolation, "by-name"):
            remote(Stock, "apple").clear()

    def test_malformed_query_is_rejected(self) -> None:
        queries: list[tuple[Any, str]] = [
            ({"where": {"a": {}}}, "is empty"),
            ({"where": {"a": {"b": 1}}}, "a#/NAME"),
            ({"where": {"a": {"search": None}}}, "pass a text"),
            ({"where": "a=1"}, "write a dictionary"),
            ({"order": {"a": "down"}}, '"asc" or "desc"'),
        ]
        for query, expected in queries:
            with self.assertRaisesRegex(TypeError, expected):
                find(Stock, **query)
        self.assertEqual(self.calls, [])

    def test_method_without_result_returns_none(self) -> None:
        self.assertIsNone(remote(Stock, "apple").clear())

    def test_unknown_method_is_rejected(self) -> None:
        with self.assertRaises(AttributeError):
            remote(Stock, "apple").missing()  # type: ignore[attr-defined]

    def test_errors_have_a_code(self) -> None:
        self.answer = HostError(SimpleNamespace(value='{"too-many":3}'))
        with self.assertRaises(CallError) as raised:
            remote(Stock, "apple").clear()
        self.assertEqual(
            (raised.exception.code, raised.exception.payload), ("function-error", {"too-many": 3})
        )
        self.answer = HostError(
            SimpleNamespace(value=SimpleNamespace(code="not-found", detail="no such class"))
        )
        with self.assertRaisesRegex(CallError, r"Stock/apple.clear: no such class \(not-found\)"):
            remote(Stock, "apple").clear()

    def test_messages_and_timers_have_a_due_time(self) -> None:
        message(Stock, "apple").clear()
        message(Stock, "apple", at=datetime.fromtimestamp(5, UTC)).clear()
        timer(Stock(), "expiry", delay=timedelta(seconds=1)).clear()
        self.answer = True
        self.assertTrue(cancel_timer("expiry"))
        options = [call[3] for call in self.calls[:3]]
        self.assertEqual(
            options,
            [
                ("options", ("now",), None),
                ("options", ("at", 5000), None),
                ("options", ("delay", 1000), "expiry"),
            ],
        )

    def test_time_of_a_field_is_in_milliseconds(self) -> None:
        expire("token", timedelta(seconds=1.5))
        expire("stock/apple", None)
        self.assertEqual(self.calls, [("token", 1500), ("stock/apple", None)])

    def test_context_and_events(self) -> None:
        current = context()
        self.assertEqual(
            (current.id, current.calling_class, current.headers), ("7", "Shop", {"x-a": "1"})
        )
        self.assertEqual(current.remaining, timedelta(seconds=1.5))
        emit("paid", {"amount": 5})
        self.assertEqual(self.calls, [("paid", b'{"amount":5}')])


if __name__ == "__main__":
    unittest.main()
