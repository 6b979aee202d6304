import unittest
from dataclasses import dataclass
from decimal import Decimal
from enum import StrEnum

from oprc_sdk.step_values import replay, text_of


class Speed(StrEnum):
    FAST = "fast"


@dataclass
class Line:
    count: int


class StepValuesTest(unittest.TestCase):
    def test_recorded_value_comes_back_with_its_types(self) -> None:
        for value in [
            [{"id": 1, "weight": 1.0, "tags": ["a", None, True]}],
            [(1, 2)],
            {1: "a"},
            [Speed.FAST],
            [b"a", Decimal("1.10")],
            {"$type": "error", "$value": 1},
            [Line(1), Line(2)],
            [Line(1), 2],
        ]:
            with self.subTest(value):
                restored = replay("step", text_of("its result", value), lambda: None)
                self.assertEqual(repr(restored), repr(value))
