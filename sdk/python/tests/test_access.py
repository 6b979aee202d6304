"""What the build declares about end users, and what it refuses."""

import unittest
from dataclasses import dataclass
from typing import Any

from oprc_sdk import Access, Outcome, atomic, context, public, readonly, start_task, task, timer
from oprc_sdk.access import check_access
from oprc_sdk.declarations import Interface


class Guarded:
    def authorize(self, access: Access) -> bool:
        return True

    @public
    def overridden(self) -> None: ...


@dataclass
class Board(Guarded):
    @public
    @readonly
    def view(self) -> None: ...

    @staticmethod
    @public
    def count() -> None: ...

    @public(visitors=True)
    @staticmethod
    def mine() -> None: ...

    def overridden(self) -> None:
        timer(self, "key")._send()
        start_task(self._work, reply=self._done)()
        self._helper(1)

    @staticmethod
    @task
    def _work() -> None: ...

    def _done(self, outcome: Outcome[None]) -> None: ...

    def _send(self) -> None: ...

    def _helper(self, untyped): ...


def method_taking(hint: Any) -> Any:
    def method(self: Any, value: hint) -> bool: ...

    return method


class AccessTest(unittest.TestCase):
    def test_section_has_the_marks(self) -> None:
        check_access(Board)
        entry = Interface("Board", Board).entry()
        for method in entry["methods"].values():
            del method["schema"]

        self.assertNotIn("authorize", entry)
        self.assertEqual(
            entry["methods"],
            {
                "view": {"public": "method", "readonly": True},
                "count": {"public": "function"},
                "mine": {"public": "function", "visitors": True},
                "overridden": {},
                "work": {"private": True, "task": True},
                "done": {"private": True, "reply": True},
                "send": {"private": True},
            },
        )

    def test_unit_test_can_address_private_methods(self) -> None:
        Board().overridden()
        with self.assertRaisesRegex(AttributeError, "remove the underscore"):
            timer(Board(), "key")._helper(1)

    def test_mark_or_rule_without_effect_is_refused(self) -> None:
        for name, member, remedy in [
            ("_hidden", public(method_taking(int)), "remove the underscore"),
            ("done", public(method_taking(Outcome[int])), "forge the reply"),
            ("work", staticmethod(public(task(lambda: None))), "the method that starts it"),
            ("size", property(public(lambda self: 1)), "only plain and static"),
            ("make", classmethod(public(method_taking(int))), "only plain and static"),
            ("upgrade_state", staticmethod(public(method_taking(int))), "no hooks"),
            ("authorize", public(method_taking(Access)), "no hooks"),
            ("authorize", atomic(method_taking(Access)), "only read"),
            ("authorize", method_taking(int), "rename it"),
            ("authorize", lambda self, user, method: True, "access: Access"),
            ("authorize", True, "access: Access"),
            ("authorise", method_taking(Access), "only asks `def authorize"),
            ("_authorize", method_taking(Access), "only asks `def authorize"),
        ]:
            with self.subTest(name, remedy=remedy), self.assertRaisesRegex(TypeError, remedy):
                check_access(type("Shop", (), {name: member}))

    def test_missing_user_names_the_remedy(self) -> None:
        with self.assertRaisesRegex(RuntimeError, "as_user"):
            _ = context().user
