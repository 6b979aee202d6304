import unittest
from dataclasses import dataclass
from functools import partial

from oprc_sdk.captures import Captures


@dataclass
class Counter:
    count: int = 0

    def add(self) -> None:
        self.count += 1


class CapturesTest(unittest.TestCase):
    def test_change_of_anything_but_the_owner_is_named(self) -> None:
        owner = Counter()
        other = Counter()
        items: list[int] = []
        total = 0

        def assign() -> None:
            nonlocal total
            total += 1

        for function, expected in [
            (assign, "the variable total"),
            (lambda: assign(), "the variable total"),
            (lambda: items.append(1), "the variable items"),
            (partial(items.append, 1), "the object of append"),
            (partial(Counter.add, other), "an argument"),
            (owner.add, None),
            (lambda: (owner.add(), len(items), total), None),
        ]:
            with self.subTest(expected):
                captures = Captures(function, owner)
                function()
                self.assertEqual(captures.changed(), expected)
