"""The schemas that methods publish. An end-to-end test compares them with what a server accepts."""

import unittest
from dataclasses import InitVar, dataclass, make_dataclass
from typing import Annotated, Any, Literal, NotRequired, TypedDict

from oprc_sdk import Change, MethodError, raises
from oprc_sdk.declarations import DeclarationError, Interface

TEXT = {"type": "string"}
NULLABLE_TEXT = {"anyOf": [TEXT, {"type": "null"}]}


@dataclass
class Card:
    """A piece of work.

    Attributes:
        title: What to do.
    """

    title: str
    owner: Annotated[str, "Who does it."] | None
    list_name: str = "new"
    """Where it is."""


class Patch(TypedDict):
    title: str
    owner: "NotRequired[str | None]"


class Full(MethodError):
    """The board has no room."""

    payload: int


def entry_of(method: Any) -> Any:
    board = type("Board", (), {method.__name__: staticmethod(method)})
    [entry] = Interface("Board", board).entry()["methods"].values()
    return entry


def taking(hint: Any) -> Any:
    def take(value: hint) -> None: ...

    return entry_of(take)["schema"]


class SchemasTest(unittest.TestCase):
    def test_method_has_its_own_names_and_descriptions(self) -> None:
        def add_card(list_name: str, owner: Annotated[str | None, "Who."] = "ann") -> str:
            """Adds a card.

            Args:
                list_name (str): Where it
                    goes: a list.

            Returns:
                Its id.
            """

        list_name = TEXT | {"description": "Where it goes: a list."}
        owner = NULLABLE_TEXT | {"default": "ann", "description": "Who."}
        schema = {
            "name": "add_card",
            "params": [
                {"name": "list_name", "required": True, "schema": list_name},
                {"name": "owner", "required": False, "schema": owner},
            ],
            "result": TEXT | {"description": "Its id."},
            "error": {},
            "$defs": {},
        }
        self.assertEqual(entry_of(add_card), {"doc": "Adds a card.", "schema": schema})

        add_card.__doc__ = (
            "Adds a card.\n\n:param list_name: Where it goes: a list.\n:returns: Its id."
        )
        self.assertEqual(entry_of(add_card), {"doc": "Adds a card.", "schema": schema})

    def test_record_is_named_closed_and_described(self) -> None:
        card = {
            "type": "object",
            "description": "A piece of work.",
            "properties": {
                "title": TEXT | {"description": "What to do."},
                "owner": NULLABLE_TEXT | {"description": "Who does it."},
                "list_name": TEXT | {"description": "Where it is.", "default": "new"},
            },
            "required": ["title", "owner"],
            "additionalProperties": False,
        }
        self.assertEqual(taking(Card)["$defs"], {"Card": card})
        self.assertIn("class", taking(Change)["$defs"]["Change"]["required"])

    def test_argument_has_a_name_of_its_own_only_if_it_differs_from_the_result(self) -> None:
        def copy(card: Card, patch: Patch) -> tuple[Card, Patch]: ...

        definitions = entry_of(copy)["schema"]["$defs"]
        self.assertEqual(
            {name: schema["required"] for name, schema in definitions.items()},
            {
                "Card": ["title", "owner", "list_name"],
                "CardInput": ["title", "owner"],
                "Patch": ["title"],
            },
        )
        titles = {name: schema.get("title") for name, schema in definitions.items()}
        self.assertEqual(titles, {"Card": None, "CardInput": "Card", "Patch": None})

    def test_types_of_the_same_name_stay_apart(self) -> None:
        twin = make_dataclass("Card", [("digits", str)])
        self.assertEqual(list(taking(tuple[Card, twin])["$defs"]), ["Card", "Card2"])

    def test_argument_needs_a_tag_only_if_its_members_do_not_tell_its_type(self) -> None:
        cash = make_dataclass("Cash", [("kind", Literal["cash"])])
        bank = make_dataclass("Bank", [("kind", Literal["bank"])])
        other = make_dataclass("Other", [("kind", str)])
        for hint, is_optional in [(cash | bank, True), (cash | Card, True), (cash | other, False)]:
            branches = taking(hint)["params"][0]["schema"]["anyOf"]
            self.assertEqual({"$ref": "#/$defs/Cash"} in branches, is_optional, hint)

    def test_declared_errors_are_published(self) -> None:
        @raises(str, Full)
        def add() -> None: ...

        text, full = entry_of(add)["schema"]["error"]["anyOf"]
        self.assertEqual((text, full["description"]), (TEXT, "The board has no room."))
        self.assertEqual(
            full["properties"], {"$type": {"const": "Full"}, "$value": {"type": "integer"}}
        )
        with self.assertRaisesRegex(TypeError, "takes subclasses of MethodError"):
            raises(ValueError)

    def test_what_has_no_schema_is_refused(self) -> None:
        with self.assertRaisesRegex(DeclarationError, "the parameter card needs an annotation"):
            entry_of(lambda card: None)
        with self.assertRaisesRegex(DeclarationError, "the result needs an annotation"):
            entry_of(lambda: None)
        with self.assertRaisesRegex(DeclarationError, "the constructor of Login .*'password'"):
            taking(make_dataclass("Login", [("password", InitVar[str])]))
