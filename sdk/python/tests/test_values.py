"""Generates types and values of them.

Each value must come back as it was, or be rejected when it is stored.
"""

import dataclasses
import enum
import os
import random
import unittest
from collections.abc import Callable
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Literal, Union
from uuid import UUID

from oprc_sdk.field_map import text_of, value_of
from oprc_sdk.values import codec_of

SEED = int(os.environ.get("OPRC_TEST_SEED", "1"))
ROUNDS = 5_000
rng = random.Random(SEED)


class Status(enum.StrEnum):
    OPEN = "a"
    PAID = "1"


class Level(enum.IntEnum):
    LOW = 1


class Rights(enum.Flag):
    READ = 1
    WRITE = 2


TEXTS = ["", "a", "1", "AQ==", "2026-12-24", "\0", "\ud800", '"\\', "ä😀", "$type", "$value"]
# Values of the types that need no declaration, and of those that do.
BUILT_IN: dict[Any, list[Any]] = {
    None: [None],
    bool: [True, False],
    int: [0, 1, -1, 2**53 + 1, -(10**30)],
    float: [0.0, -0.0, 1.0, 0.1 + 0.2, 1e22, 5e-324, 1.7976931348623157e308],
    str: TEXTS,
    Decimal: [
        Decimal(text)
        for text in ("1", "9.00", "-0.0", "1E+3", "0.1234567890123456789012345678901234567890")
    ],
    bytes: [b"", b"\x01", b"\xff\x00"],
    datetime: [datetime.min, datetime(2026, 12, 24, 18, 0, 0, 1, UTC)],
    date: [date(2026, 12, 24)],
    time: [time(18)],
    timedelta: [timedelta(0), timedelta(microseconds=-1), timedelta.max],
    UUID: [UUID(int=7)],
}
DECLARED: dict[Any, list[Any]] = {
    Status: [*Status],
    Level: [*Level],
    Rights: [Rights(0), ~Rights(0)],
    Literal["a", 1]: ["a", 1],
}

# An annotation, and a function that returns a value of it.
Type = tuple[Any, Callable[[], Any]]


def scalar(is_declared: bool) -> Type:
    hint, values = rng.choice([*(BUILT_IN | DECLARED if is_declared else BUILT_IN).items()])
    return hint, lambda: rng.choice(values)


def some(make: Callable[[], Any]) -> list[Any]:
    return [make() for _ in range(rng.randrange(4))]


def generated(depth: int, is_declared: bool = True) -> Type:
    if depth == 0:
        return scalar(is_declared)
    (first, one) = generated(depth - 1, is_declared)
    (second, other) = generated(rng.randrange(depth), is_declared)
    key, make_key = scalar(is_declared)
    types: list[Type] = [
        (list[first], lambda: some(one)),
        (tuple[first, ...], lambda: tuple(some(one))),
        (tuple[first, second], lambda: (one(), other())),
        (set[key], lambda: set(some(make_key))),
        (dict[key, first], lambda: dict(some(lambda: (make_key(), one())))),
    ]
    if not is_declared:
        return rng.choice(types)
    record = dataclasses.make_dataclass(
        f"Record{rng.getrandbits(32)}", [("a", first), ("b", second)]
    )
    # A union with `Any` is `Any`, which knows no classes of the user.
    union = (
        (first, one)
        if Any in (first, second)
        else (Union[first, second], lambda: rng.choice([one, other])())  # noqa: UP007 (None | None)
    )
    return rng.choice(
        [
            *types,
            union,
            union,
            (record, lambda: record(one(), other())),
            (Any, generated(depth - 1, False)[1]),
        ]
    )


def described(value: Any) -> Any:
    """Unlike `==`, it tells `1`, `1.0`, `True` and `Level.LOW` apart."""
    if isinstance(value, set):
        return set, sorted(map(repr, value))
    if isinstance(value, dict | list | tuple) or dataclasses.is_dataclass(value):
        parts = (
            value.items()
            if isinstance(value, dict)
            else value
            if isinstance(value, list | tuple)
            else vars(value).items()
        )
        return type(value), [described(part) for part in parts]
    return repr(value)


class ValuesTest(unittest.TestCase):
    def test_generated_values_come_back_as_they_were(self) -> None:
        rejected = 0
        for _ in range(ROUNDS):
            hint, make = generated(rng.randrange(4))
            codec = codec_of(hint)
            value = make()
            with self.subTest(OPRC_TEST_SEED=SEED, hint=hint, value=value):
                try:
                    text = text_of("field", codec, value)
                except TypeError as error:
                    self.assertIn("it could come back as another type of the union", str(error))
                    rejected += 1
                    continue
                self.assertEqual(described(value_of("field", codec, text)), described(value), text)
        self.assertLess(rejected, ROUNDS / 100)

    def test_only_a_type_that_json_lacks_is_tagged_and_only_beside_one_of_the_same_form(
        self,
    ) -> None:
        self.assertEqual(text_of("field", codec_of(Status | int | None), Status.OPEN), b'"a"')
        codec = codec_of(Status | str)
        self.assertEqual(
            [text_of("field", codec, value) for value in ("a", Status.OPEN)],
            [b'"a"', b'{"$type":"Status","$value":"a"}'],
        )
        self.assertEqual(
            [branch.get("tag") for branch in codec.schema({})["anyOf"]], ["Status", None]
        )

    def test_schema_declares_the_order_of_a_type_unless_its_json_has_that_order(self) -> None:
        class Ranked(enum.Enum):
            def __lt__(self, other: Any) -> bool:
                return [*type(self)].index(self) < [*type(self)].index(other)

        words = Ranked("Words", {"LOW": "low", "HIGH": "high"})
        for hint, order in [
            (words, ["low", "high"]),
            (Ranked("Rising", {"A": 1, "B": 2}), None),
            (Ranked("Falling", {"A": 2, "B": 1}), "none"),
            (enum.Enum("Sizes", {"SMALL": 0.5, "LARGE": 1.5}, type=float), ["SMALL", "LARGE"]),
            (enum.Enum("Single", "A"), "none"),
            (Status | str | None, None),
            (Level | float | Decimal, None),
            (Literal["a", None], None),
            (Literal["a", 1], "none"),
            (words | str, "none"),
            (date | datetime, "none"),
            (bytes, "none"),
            (time, "none"),
        ]:
            self.assertEqual(codec_of(hint).schema({}).get("order"), order, hint)

    def test_time_with_a_naive_default_has_an_order_and_stays_naive(self) -> None:
        codec = codec_of(time, dataclasses.field(default=time(9)))
        self.assertNotIn("order", codec.schema({}))
        with self.assertRaisesRegex(TypeError, "give that default a `tzinfo`"):
            text_of("opens", codec, time(9, tzinfo=UTC))

    def test_values_that_cannot_come_back_are_rejected(self) -> None:
        cycle: list[Any] = []
        cycle.append(cycle)
        for value in [float("nan"), Decimal("Infinity"), Status.OPEN, object(), print, cycle]:
            with self.assertRaisesRegex(TypeError, r"cannot store the field parts\[0\]"):
                text_of("parts", codec_of(list[Any]), [value])


if __name__ == "__main__":
    unittest.main()
