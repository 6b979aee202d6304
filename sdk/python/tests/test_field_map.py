import random
import unittest
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any
from unittest.mock import Mock, patch

from oprc_sdk import FieldList, FieldMap
from oprc_sdk.errors import ValueMismatch
from oprc_sdk.field_map import text_of
from oprc_sdk.state import ObjectState, StateModel

from .memory_fields import MemoryFields


@dataclass
class Card:
    moves: int
    at: datetime | None
    labels: list[str] = field(default_factory=list)


@dataclass
class Board:
    cards: FieldMap[Card] = field(default_factory=FieldMap)
    history: FieldList[Card] = field(default_factory=FieldList)


MODEL = StateModel(Board)


def card(n: int) -> Card:
    return Card(n, datetime.fromtimestamp(n, UTC) if n % 3 else None, ["a"] * (n % 2))


def call(fields: Any, method: Callable[[Board], Any]) -> Any:
    state = ObjectState(MODEL, fields)
    result = method(state.instance)
    state.save()
    return result


def filled(size: int) -> MemoryFields:
    def fill(board: Board) -> None:
        for n in range(size):
            board.cards[f"{n:04}"] = card(n)
            board.history.append(card(n))

    fields = MemoryFields()
    call(fields, fill)
    fields.written.clear()
    return fields


class PagesTest(unittest.TestCase):
    def test_reading_a_collection_asks_the_host_for_each_page(self) -> None:
        requests = []
        for size in (300, 3000):
            fields = filled(size)
            counted = Mock(wraps=fields)
            found = call(counted, lambda it: [*iter(it.cards.values()), *iter(it.history)])
            self.assertEqual((found, fields.written), (2 * list(map(card, range(size))), []))
            requests.append(len(counted.method_calls))
        self.assertEqual(requests, [5, 11])

    def test_change_in_a_page_is_stored_alone_or_fails(self) -> None:
        fields = filled(100)
        call(fields, lambda board: list(board.cards.values())[50].labels.append("b"))
        self.assertEqual(fields.written, ["cards/0050"])
        with self.assertRaisesRegex(ValueMismatch, r"field cards/0050\.labels\[1\]"):
            call(fields, lambda board: list(board.cards.values())[50].labels.append(5))

    def test_entry_of_another_writer_stays_and_fails_only_the_loop_that_reaches_it(self) -> None:
        fields = filled(10)
        fields.set("cards/0001", b'{ "labels": ["a"], "at": "1970-01-01T00:00:01Z", "moves": 1 }')
        fields.written.clear()
        self.assertEqual(call(fields, lambda board: list(board.cards.values()))[1], card(1))
        self.assertEqual(fields.written, [])

        for text in (b'{"moves":"many"}', b"1,2"):
            fields.set("cards/0005", text)
            self.assertEqual(call(fields, lambda board: next(iter(board.cards.values()))), card(0))
            with self.assertRaisesRegex(ValueMismatch, "field cards/0005"):
                call(fields, lambda board: list(board.cards.items()))

    def test_loop_goes_on_over_a_map_that_is_replaced_meanwhile(self) -> None:
        state = ObjectState(MODEL, filled(200))
        old, state.instance.cards = state.instance.cards, FieldMap()
        seen = []
        for _, value in old.range(end="0150"):
            state.save(is_last=False)
            seen.append(value)
        self.assertEqual(seen, list(map(card, range(150))))

    def test_loop_never_reaches_the_entries_that_it_adds(self) -> None:
        def copy_each(board: Board) -> int:
            seen = 0
            for key, value in board.cards.items():
                board.cards[f"{key}+"] = board.cards[f"z{key}"] = value
                seen += 1
            return seen

        self.assertEqual([call(filled(size), copy_each) for size in (10, 300)], [10, 300])

    def test_loop_with_a_call_for_each_entry_encodes_each_of_them_twice(self) -> None:
        for size in (100, 1000):
            state = ObjectState(MODEL, filled(size))
            with patch("oprc_sdk.field_map.text_of", wraps=text_of) as encode:
                for _ in state.instance.cards.values():
                    state.save(is_last=False)
                state.save()
            self.assertEqual(encode.call_count, 2 * size)

    def test_step_releases_only_the_entries_that_it_has_reached(self) -> None:
        state = ObjectState(MODEL, filled(10))
        next(iter(state.instance.cards.values()))
        state.save()
        self.assertEqual(list(state.release()), ["cards/0000"])

    def test_loops_lookups_and_changes_in_any_order_agree_with_a_dictionary(self) -> None:
        below = random.Random(1).randrange
        fields = filled(100)
        expected = {f"{n:04}": card(n) for n in range(100)}
        held: dict[str, Card] = {}

        def see(key: str, value: Card | None) -> None:
            self.assertEqual(value, expected.get(key))
            if value:
                self.assertIs(value, held.setdefault(key, value))

        def step(cards: FieldMap[Card]) -> None:
            key, kind, number = f"{below(120):04}", below(12), below(1000)
            if kind < 3:
                see(key, cards.get(key))
            elif kind < 7 and key in held:
                held[key].moves = expected[key].moves = number
            elif kind == 7:
                (cards._flush_recent if number % 2 else cards._flush)()
            elif kind == 8:
                self.assertEqual(cards.pop(key, None), expected.pop(key, None))
            elif kind > 8:
                cards[key], expected[key] = card(number), card(number)
            if kind >= 8:
                held.pop(key, None)

        def method(board: Board) -> None:
            held.clear()
            for _ in range(1 + below(3)):
                step(board.cards)
                for key, value in board.cards.range(f"{below(100):04}", reverse=below(2) == 0):
                    see(key, value)
                    if below(30) == 0:
                        step(board.cards)

        for _ in range(200):
            call(fields, method)
            self.assertEqual(call(fields, lambda board: dict(board.cards.items())), expected)
