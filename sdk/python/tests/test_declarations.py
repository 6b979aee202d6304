"""Derived signatures, and the values that pass through them."""

import unittest
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum, IntEnum, StrEnum
from types import SimpleNamespace
from typing import Any, Literal, NotRequired, TypedDict
from uuid import UUID

from oprc_sdk import atomic, carriers, readonly
from oprc_sdk.declarations import DeclarationError, Interface

Colour = Enum("Colour", {"DARK_GREEN": "dark-green"})
Status = StrEnum("Status", ["ON_HOLD"])
Swapped = Enum("Swapped", {"A": "b", "B": "a"})
Level = IntEnum("Level", ["LOW"])


@dataclass
class Visit:
    day: date
    price: Decimal | None = None


@dataclass
class Line:
    unit_price: Decimal
    count: int = 1
    total: Decimal = field(init=False)

    def __post_init__(self) -> None:
        self.total = self.unit_price * self.count


@dataclass
class Stay(Visit): ...


class Note(TypedDict):
    text: NotRequired[str]


def declare(hint: Any) -> None:
    def take(self: Any, value: Any) -> None: ...

    take.__annotations__ = {"value": hint, "return": None}
    Interface("Shop", type("Shop", (), {"take": take}))


def sent(hint: Any, value: Any) -> str:
    declare(hint)
    text: str = carriers.writer(hint, str)(value)
    return text


def received(hint: Any, text: str) -> Any:
    read = carriers.reader(hint)
    assert read
    return read(SimpleNamespace(json_text=text))


class DeclarationsTest(unittest.TestCase):
    def test_values_arrive_with_their_types_and_have_the_json_of_their_source(self) -> None:
        day = date(2026, 1, 2)
        for hint, value, text in [
            (set[int], {-1}, "[-1]"),
            (Sequence[date] | None, [day], '["2026-01-02"]'),
            (
                tuple[UUID, Decimal],
                (UUID(int=0), Decimal("1.0")),
                f'["{UUID(int=0)}",1.0]',
            ),
            (datetime, datetime(2026, 1, 2, tzinfo=UTC), '"2026-01-02T00:00:00+00:00"'),
            (timedelta, timedelta(seconds=1), "1.000000"),
            (Colour, Colour.DARK_GREEN, '"dark-green"'),
            (Status, Status.ON_HOLD, '"on_hold"'),
            (Swapped, Swapped.A, '"b"'),
            (Level, Level.LOW, "1"),
            (Literal["a", "b"], "b", '"b"'),
            (
                Visit,
                Visit(day, Decimal(2)),
                '{"day":"2026-01-02","price":2}',
            ),
            (Line, Line(Decimal("4.50")), '{"unit_price":4.50,"count":1,"total":4.50}'),
            (Note, {}, "{}"),
            (dict[int, bytes], {1: b"a"}, '{"1":"YQ=="}'),
            (Decimal | str, "1", '"1"'),
            (Any, day, '{"$type":"date","$value":"2026-01-02"}'),
        ]:
            with self.subTest(hint):
                self.assertEqual(sent(hint, value), text)
                self.assertEqual(repr(received(hint, text)), repr(value))

    def test_wit_carries_scalars_as_they_are_and_all_else_as_json(self) -> None:
        class Shop:
            def take(self, a: int, b: str | None, c: bytes = b"", *d: bool) -> float: ...

        self.assertIn(
            "take: func(a: s64, b: json, c: option<list<u8>>, d: option<json>) "
            "-> result<f64, json>",
            Interface("Shop", Shop).text().replace("%", ""),
        )

    def test_scalar_that_its_carrier_would_change_is_rejected(self) -> None:
        wrong = [
            (int, 2**63),
            (int, True),
            (str, "\ud800"),
            (float, 1e999),
            (bytes, "a"),
            (bool, 1),
        ]
        for hint, value in wrong:
            with self.subTest(hint), self.assertRaises(TypeError):
                sent(hint, value)

    def test_undeclared_members_are_not_passed(self) -> None:
        @dataclass
        class PrivateStay(Stay):
            guest: str = "ann"

        stay = PrivateStay(date(2026, 1, 2))
        text = '{"day":"2026-01-02","price":null}'
        self.assertEqual(sent(list[Visit], [stay]), f"[{text}]")
        self.assertEqual(sent(Visit | Stay, stay), f'{{"$type":"Stay","$value":{text}}}')
        self.assertEqual(sent(Note | None, {"text": "a", "secret": object()}), '{"text":"a"}')

    def test_number_arrives_with_its_declared_type(self) -> None:
        hint = tuple[int, Level, float, int | float, float | int]
        self.assertEqual(
            repr(received(hint, "[1e3, 1.0, 1, 1.0, 1]")), repr((1000, Level.LOW, 1.0, 1.0, 1))
        )

    def test_map_that_looks_like_a_tag_is_a_map(self) -> None:
        for hint in (Any, dict[str, str] | None):
            value = received(hint, '{"$type":"a","$value":"b"}')
            self.assertEqual(value, {"$type": "a", "$value": "b"})

    def test_more_special_values_are_passed_as_declared(self) -> None:
        self.assertEqual(sent(dict[str, list[str]], {"a": (Status.ON_HOLD,)}), '{"a":["on_hold"]}')
        self.assertEqual(sent(Iterator[str], iter([Status.ON_HOLD])), '["on_hold"]')

    def test_argument_needs_no_defaults_and_no_tag_if_one_type_fits(self) -> None:
        self.assertEqual(received(Visit | Line, '{"unitPrice": "4.50"}'), Line(Decimal("4.50")))

    def test_wrong_arguments_are_rejected(self) -> None:
        for hint, text, reason in [
            (Line, '{"unit_price": 1, "cuont": 2}', "cuont: Line has no such member"),
            (Visit | Stay, '{"day": "2026-01-02"}', "could be Visit or Stay"),
            (Decimal, '"NaN"', "expected decimal"),
            (Decimal, "null", "expected decimal"),
            (date, '"soon"', "expected date"),
            (Literal["A"], '"B"', "expected 'A'"),
        ]:
            with self.subTest(text), self.assertRaisesRegex(TypeError, reason):
                received(hint, text)

    def test_what_cannot_be_declared_is_named(self) -> None:
        with self.assertRaisesRegex(
            DeclarationError, "Shop.take: the parameter value: .* Callable"
        ):
            declare(Callable[[], int])
        with self.assertRaisesRegex(DeclarationError, "cannot tell get_url from getURL"):
            Interface(
                "Shop", type("Shop", (), dict.fromkeys(["get_url", "getURL"], lambda self: None))
            )

    def test_only_exported_methods_are_declared_with_their_marks(self) -> None:
        class Base:
            @atomic
            def move_all(self) -> None:
                """Moves."""

        @dataclass
        class Shop(Base):
            @readonly
            @staticmethod
            def rate() -> None: ...
            @staticmethod
            def upgrade_state() -> None: ...
            @property
            def size(self) -> None: ...
            @classmethod
            def empty(cls) -> None: ...
            def _check(self) -> None: ...

        methods = Interface("Shop", Shop).entry()["methods"]
        for method in methods.values():
            del method["schema"]
        marks = {"move-all": {"doc": "Moves.", "atomic": True}, "rate": {"readonly": True}}
        self.assertEqual(methods, marks)
