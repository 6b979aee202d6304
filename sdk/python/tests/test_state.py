import copy
import json
import unittest
from collections.abc import Callable
from dataclasses import dataclass, field, make_dataclass
from datetime import datetime
from decimal import Decimal
from functools import cached_property
from typing import Any
from unittest.mock import patch
from uuid import UUID, uuid4

from oprc_sdk import FieldList, FieldMap, remote
from oprc_sdk.state import ObjectState, StateModel, running_on
from oprc_sdk.values import ANY

from .memory_fields import MemoryFields


@dataclass
class Line:
    unit_price: int
    note: str | None = None


@dataclass
class Cart:
    owner: str = ""
    lines: list[Line] = field(default_factory=list)
    stock: FieldMap[Line] = field(default_factory=FieldMap)
    basket: FieldList[str] = field(default_factory=FieldList)
    archive: FieldList[str] = field(default_factory=FieldList)


class Wallet:
    def deposit(self) -> str: ...


MODEL = StateModel(Cart)
INITIAL = {"lines": "[]", "owner": '""'}


class StateTest(unittest.TestCase):
    def setUp(self) -> None:
        self.fields = MemoryFields()

    def call(self, method: Callable[[Cart], Any]) -> Any:
        state = ObjectState(MODEL, self.fields)
        result = running_on(state, lambda: method(state.instance))
        state.save()
        return result

    def change(self, **values: object) -> None:
        self.call(lambda cart: [setattr(cart, name, value) for name, value in values.items()])

    def test_first_write_stores_the_defaults_and_reading_stores_nothing(self) -> None:
        self.assertEqual(self.call(lambda cart: cart.owner), "")
        self.assertEqual(self.fields.texts(), {})
        self.change(owner="")
        self.assertEqual(self.fields.texts(), INITIAL)

    def test_schema_declares_the_defaults_that_the_host_may_fill_in(self) -> None:
        @dataclass(frozen=True)
        class Point:
            x: int

        @dataclass
        class Show:
            price: Decimal = Decimal("1.10")
            note: str | None = None
            roles: list[str] = field(default_factory=lambda: ["admin"])
            serial: UUID = field(default_factory=uuid4)
            terms: str = "x" * 300_000
            # With a `default`, a deployment would let `Point` gain a required member.
            place: Point = Point(1)

        schema = json.loads(StateModel(Show).schema(), parse_float=str)
        properties = schema["properties"]
        defaults = {name: one["default"] for name, one in properties.items() if "default" in one}
        self.assertEqual(defaults, {"price": "1.10", "note": None, "roles": ["admin"]})
        self.assertEqual(schema["computedFields"], ["serial", "terms", "place"])

    def test_schema_declares_the_constant_defaults_of_members(self) -> None:
        [line] = json.loads(MODEL.schema())["$defs"].values()
        self.assertNotIn("default", line["properties"]["unit_price"])
        self.assertIsNone(line["properties"]["note"]["default"])

    def test_upgrade_stores_each_computed_field_that_is_missing(self) -> None:
        @dataclass
        class Ticket:
            code: str = ""
            prize: int | None = None

            def __init__(self) -> None:
                self.code = uuid4().hex

        model = StateModel(Ticket)
        self.assertEqual(json.loads(model.schema())["computedFields"], ["code", "prize"])
        model.upgrade(1, self.fields)
        texts = self.fields.texts()
        self.assertEqual((len(json.loads(texts["code"])), texts["prize"]), (32, "null"))

    def test_upgrade_stores_each_member_whose_default_the_schema_lacks(self) -> None:
        @dataclass
        class Meta:
            title: str = ""
            serial: UUID = field(default_factory=uuid4)
            terms: str = "x" * 2_000

        @dataclass
        class Ticket:
            meta: Meta | None = None

        model = StateModel(Ticket)
        [meta] = json.loads(model.schema())["$defs"].values()
        computed = [name for name, one in meta["properties"].items() if one.get("computedDefault")]
        self.assertEqual(computed, ["serial", "terms"])
        for stored in ({}, {"serial": str(uuid4())}):
            self.fields.set("meta", json.dumps(stored).encode())
            model.upgrade(1, self.fields)
            self.assertLessEqual({*computed}, json.loads(self.fields.texts()["meta"]).keys())

    def test_later_only_changes_are_written(self) -> None:
        self.change(owner="ann")
        self.fields.written.clear()
        self.change(owner="ann")
        self.call(lambda cart: cart.lines.append(Line(6, "ä")))
        self.assertEqual(self.fields.written, ["lines"])
        self.assertEqual(self.fields.texts()["lines"], '[{"unit_price":6,"note":"ä"}]')

    def test_number_keeps_its_expiry_only_if_the_method_has_read_the_old_number(self) -> None:
        def ends_expiry(key: str, read: Callable[[FieldMap[Any]], object]) -> bool:
            self.fields.set("seats/a", b"1")
            self.fields.set("seats/b", b'"ann"')
            seats: FieldMap[Any] = FieldMap()
            seats._attach(self.fields, "seats/", ANY)
            read(seats)
            with patch("oprc_sdk.field_map.remove_old_expiry") as remove:
                seats[key] = 7
            return remove.called

        self.assertTrue(ends_expiry("a", lambda seats: "a" in seats))
        self.assertTrue(ends_expiry("b", lambda seats: seats["b"]))
        self.assertFalse(ends_expiry("a", lambda seats: seats["a"]))
        self.assertFalse(ends_expiry("a", lambda seats: list(seats.items())))

    def test_only_the_fields_that_a_method_uses_are_read(self) -> None:
        self.change(lines=[Line(1)])
        with patch.object(self.fields, "get", wraps=self.fields.get) as get:
            self.call(lambda cart: setattr(cart, "owner", cart.owner + "ann"))
        get.assert_called_once_with("owner")

    def test_access_beside_the_attributes_sees_and_changes_the_stored_values(self) -> None:
        self.change(owner="ann")
        self.assertEqual(self.call(lambda cart: vars(cart)["owner"]), "ann")
        self.assertEqual(self.call(copy.copy).owner, "ann")
        self.call(lambda cart: object.__setattr__(cart, "owner", ""))
        self.assertEqual(self.fields.texts(), INITIAL)

    def test_reading_what_another_writer_has_spelled_differently_writes_nothing(self) -> None:
        self.fields.set("lines", b'[ {"unit_price": 5} ]')
        self.fields.set("stock/apple", b'{"note": null, "unit_price": 5}')
        self.fields.written.clear()
        self.assertTrue(self.call(lambda cart: cart.lines == [cart.stock["apple"]]))
        self.assertEqual(self.fields.written, [])

    def test_computed_defaults_are_the_same_in_each_read(self) -> None:
        @dataclass
        class Seat:
            id: UUID = field(default_factory=uuid4)

        @dataclass(slots=True)
        class Ticket:
            code: str = field(default_factory=lambda: uuid4().hex)
            seats: list[Seat] = field(default_factory=list)
            spare: FieldMap[Seat] = field(default_factory=FieldMap)
            tags: list[str] = field(default_factory=lambda: ["new"])

        def read() -> object:
            state = ObjectState(model, self.fields)
            ticket = state.instance
            values = ticket.code, ticket.seats, ticket.spare["a"], ticket.tags
            state.save()
            return values

        model = StateModel(Ticket)
        self.fields.set("seats", b"[{}]")
        self.fields.set("spare/a", b"{}")
        self.fields.written.clear()
        self.assertEqual(read(), read())
        self.assertEqual(self.fields.written, [])
        self.assertNotIn("tags", self.fields.texts())

    def test_changes_are_stored_before_a_call_and_again_after_it(self) -> None:
        def lend(cart: Cart) -> None:
            cart.owner = "bob"
            with patch("oprc_sdk.calls.imports") as imports:
                imports().objects.invoke.side_effect = lambda *_: self.fields.get("owner")
                self.assertEqual(remote(Wallet, "bob").deposit(), "bob")
            cart.owner = ""

        self.call(lend)
        self.assertEqual(self.fields.texts(), INITIAL)

    def test_new_members_get_their_defaults(self) -> None:
        self.fields.set("lines", b'[{"unit_price":5}]')
        self.assertEqual(self.call(lambda cart: cart.lines), [Line(5)])

    def test_value_of_another_type_is_rejected_with_its_path(self) -> None:
        for value in [datetime.now(), b"bytes", {1, 2}, float("nan"), True, "1"]:
            with self.assertRaisesRegex(
                TypeError, r"cannot store the field lines\[0\].unit_price: expected integer"
            ):
                self.change(lines=[Line(value)])  # type: ignore[arg-type]
        self.assertEqual(self.fields.written, [])
        self.fields.set("lines", b'[{"price":5}]')
        with self.assertRaisesRegex(
            TypeError, r'cannot read the field lines\[0\].unit_price: .*it has \[{"price":5}\]'
        ):
            self.call(lambda cart: cart.lines)

    def test_undeclared_attribute_is_rejected(self) -> None:
        for name in ("ownr", "_cache"):
            with self.assertRaisesRegex(TypeError, f"cannot store the attribute {name}"):
                self.change(**{name: "ann"})
        self.assertEqual(self.fields.written, [])

    def test_class_that_cannot_be_stored_is_rejected(self) -> None:
        with self.assertRaisesRegex(
            TypeError, "Room.wallet: values of the type Wallet cannot be stored"
        ):
            StateModel(make_dataclass("Room", [("wallet", Wallet | None, None)]))
        with self.assertRaisesRegex(TypeError, "Room.names has no annotation"):
            StateModel(make_dataclass("Room", [], namespace={"names": []}))

    def test_map_has_one_field_for_each_entry(self) -> None:
        self.fields.set("stock2", b"1")
        self.call(lambda cart: cart.stock.update(apple=Line(5)))
        self.assertEqual(
            self.fields.texts(),
            {**INITIAL, "stock/apple": '{"unit_price":5,"note":null}', "stock2": "1"},
        )
        self.assertEqual(self.call(lambda cart: dict(cart.stock)), {"apple": Line(5)})
        self.call(lambda cart: cart.stock.pop("apple"))
        self.assertRaises(KeyError, self.call, lambda cart: cart.stock.__delitem__("apple"))

    def test_change_inside_an_entry_is_stored_unless_the_entry_is_deleted(self) -> None:
        def raise_prices(cart: Cart) -> None:
            cart.stock["apple"].unit_price += 1
            for line in cart.stock.values():
                line.unit_price *= 10
            del cart.stock["pear"]

        self.call(lambda cart: cart.stock.update(apple=Line(1), pear=Line(1)))
        self.call(raise_prices)
        self.assertEqual(self.call(lambda cart: dict(cart.stock)), {"apple": Line(20)})

    def test_assigned_collection_replaces_the_stored_one(self) -> None:
        def check_out(cart: Cart) -> None:
            cart.archive = cart.basket
            cart.basket = FieldList()

        self.call(
            lambda cart: [
                cart.basket.append("tea"),
                cart.archive.append("old"),
                cart.archive.append("older"),
            ]
        )
        self.call(check_out)
        self.assertEqual(
            self.fields.texts(), {**INITIAL, "archive/0": '"tea"', "archive/bounds": "[0,1]"}
        )

    def test_copy_of_a_collection_is_stored(self) -> None:
        self.call(lambda cart: [cart.basket.append("tea"), cart.stock.update(apple=Line(1))])
        for duplicate in (copy.copy, copy.deepcopy):
            self.call(lambda cart, clone=duplicate: setattr(cart, "archive", clone(cart.basket)))
            self.call(lambda cart, clone=duplicate: setattr(cart, "stock", clone(cart.stock)))
            self.assertEqual(
                self.call(lambda cart: [*cart.basket, *cart.archive, *cart.stock]),
                ["tea", "tea", "apple"],
            )

    def test_upgrade_hook_gets_exact_numbers(self) -> None:
        def upgrade_state(_: int, state: FieldMap[Any]) -> None:
            self.assertEqual(state["price"], Decimal("19.99"))
            state["cents"] = int(state.pop("price") * 100)

        namespace = {"STATE_VERSION": 2, "upgrade_state": staticmethod(upgrade_state)}
        self.fields.set("price", b"19.99")
        StateModel(make_dataclass("Item", [("cents", int, 0)], namespace=namespace)).upgrade(
            1, self.fields
        )
        self.assertEqual(self.fields.texts(), {"cents": "1999"})

    def test_upgrade_fails_if_its_hook_has_forgotten_something(self) -> None:
        namespace = {"STATE_VERSION": 2, "upgrade_state": staticmethod(lambda *_: None)}
        model = StateModel(make_dataclass("Cart2", [], bases=(Cart,), namespace=namespace))
        self.call(lambda cart: [cart.basket.append("tea"), cart.stock.update(apple=Line(1))])
        model.upgrade(1, self.fields)
        for key, error in [
            ("total", "does not declare the field total"),
            ("stock/pear", "cannot read the field stock/pear"),
        ]:
            self.fields.set(key, b"9")
            self.assertRaisesRegex(TypeError, error, model.upgrade, 1, self.fields)
            self.fields.delete(key)

    def test_map_lists_several_pages(self) -> None:
        stock = self.call(lambda cart: cart.stock)
        stock.update({f"k{index:03}": Line(index) for index in range(250)})
        self.assertEqual(len(stock), 250)
        self.assertEqual(list(stock.starting_with("k24")), [f"k24{digit}" for digit in range(10)])


if __name__ == "__main__":
    unittest.main()


@dataclass
class Bans:
    ids: list[str] = field(default_factory=list)


class HelperTest(unittest.TestCase):
    def test_change_through_a_cached_helper_is_stored(self) -> None:
        @dataclass
        class Room:
            banned: list[str] = field(default_factory=list)

            def __post_init__(self) -> None:
                assert self.bans.ids is self.banned

            @cached_property
            def bans(self) -> Bans:
                return Bans(self.banned)

        model = StateModel(Room)
        fields = MemoryFields()
        for id in ("eve", "bob"):
            state = ObjectState(model, fields)
            state.instance.bans.ids.append(id)
            state.save()
        self.assertEqual(fields.get("banned"), b'["eve","bob"]')

    def test_stored_helper_cannot_share_an_attribute(self) -> None:
        @dataclass
        class Room:
            banned: list[str] = field(default_factory=list)
            bans: Bans = field(default_factory=Bans)

            def __post_init__(self) -> None:
                self.bans = Bans(self.banned)

        with self.assertRaisesRegex(TypeError, "cannot store bans: .* own copy of banned"):
            ObjectState(StateModel(Room), MemoryFields())
