import unittest
from dataclasses import dataclass, field
from datetime import datetime
from unittest.mock import patch

from oprc_sdk import FieldMap, remote
from oprc_sdk.field_map import MemoryFields
from oprc_sdk.state import load, saving


@dataclass
class Line:
    unit_price: int
    note: str | None = None


@dataclass
class Cart:
    owner: str = ""
    total: int = 0
    lines: list[Line] = field(default_factory=list)
    sizes: dict[int, tuple[int, ...]] = field(default_factory=dict)
    stock: FieldMap[Line] = field(default_factory=FieldMap)


class Wallet:
    def deposit(self) -> None: ...


class RecordingFields(MemoryFields):
    def __init__(self) -> None:
        super().__init__()
        self.written: list[str] = []

    def set(self, key: str, value: bytes) -> None:
        self.written.append(key)
        super().set(key, value)


class StateTest(unittest.TestCase):
    def setUp(self) -> None:
        self.fields = RecordingFields()

    def change(self, **values: object) -> None:
        cart = Cart()
        save = load(cart, self.fields)
        for name, value in values.items():
            setattr(cart, name, value)
        save()

    def loaded(self) -> Cart:
        cart = Cart()
        load(cart, self.fields)
        return cart

    def test_changes_are_stored_before_a_call_and_again_after_it(self) -> None:
        cart = Cart()
        save = load(cart, self.fields)
        cart.owner = "bob"
        with patch("oprc_sdk.calls.imports", side_effect=ConnectionError), self.assertRaises(ConnectionError):
            saving(save, remote(Wallet, "bob").deposit)
        self.assertEqual(self.loaded().owner, "bob")
        cart.owner = ""
        save()
        self.assertEqual(self.loaded().owner, "")

    def test_values_come_back_with_their_types(self) -> None:
        self.change(total=2**70, lines=[Line(5), Line(6, "ä")], sizes={3: (1, 2)})
        cart = self.loaded()
        self.assertEqual(cart.total, 2**70)
        self.assertEqual(cart.lines, [Line(5), Line(6, "ä")])
        self.assertEqual(cart.sizes, {3: (1, 2)})
        self.assertEqual(self.fields.get("total"), str(2**70).encode())
        self.assertEqual(self.fields.get("lines"), '[{"unit_price":5,"note":null},{"unit_price":6,"note":"ä"}]'.encode())

    def test_only_changes_are_written(self) -> None:
        self.change(owner="ann")
        self.assertEqual(self.fields.written, ["owner"])
        self.change(owner="ann")
        self.assertEqual(self.fields.written, ["owner"])

    def test_changes_inside_a_list_are_written(self) -> None:
        cart = self.loaded()
        save = load(cart, self.fields)
        cart.lines.append(Line(1))
        save()
        self.assertEqual(self.loaded().lines, [Line(1)])

    def test_new_and_removed_attributes_of_stored_values(self) -> None:
        self.fields.set("lines", b'[{"unit_price":5,"removed":1}]')
        self.assertEqual(self.loaded().lines, [Line(5)])

    def test_values_without_json_form_are_rejected(self) -> None:
        for value in [datetime.now(), b"bytes", {1, 2}, float("nan")]:
            with self.assertRaisesRegex(TypeError, "Cart.owner cannot be stored"):
                self.change(owner=value)
        self.assertEqual(self.fields.written, [])

    def test_undeclared_attribute_is_rejected(self) -> None:
        with self.assertRaisesRegex(AttributeError, "ownr"):
            self.change(ownr="ann")
        self.change(_cache=1)
        self.assertEqual(self.fields.written, [])

    def test_map_has_one_field_for_each_entry(self) -> None:
        cart = self.loaded()
        cart.stock["apple"] = Line(5)
        self.fields.set("stock2", b"1")
        self.assertEqual(self.fields.get("stock/apple"), b'{"unit_price":5,"note":null}')
        self.assertEqual(dict(self.loaded().stock), {"apple": Line(5)})
        del cart.stock["apple"]
        self.assertNotIn("apple", cart.stock)
        with self.assertRaises(KeyError):
            del cart.stock["apple"]

    def test_map_lists_several_pages(self) -> None:
        entries: FieldMap[int] = FieldMap()
        for index in range(250):
            entries[f"k{index:03}"] = index
        self.assertEqual(len(entries), 250)
        self.assertEqual(list(entries.starting_with("k24")), [f"k24{digit}" for digit in range(10)])


if __name__ == "__main__":
    unittest.main()
