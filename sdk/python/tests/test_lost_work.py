"""The build rejects code whose changes or decorators would be lost, and accepts what only looks
like it.
"""

import importlib
import sys
import tempfile
import textwrap
import unittest
from pathlib import Path
from typing import Any
from unittest.mock import patch

from oprc_sdk.build import check_code
from oprc_sdk.declarations import DeclarationError

HEAD = """\
import collections, functools, itertools, library
from dataclasses import dataclass, field
from typing import ClassVar
from oprc_sdk import *
import shared
from shared import SEEN, keep
"""
SHARED = "SEEN = set()\ncount = 0\ndef keep(items): items.append(1)\n"
LIBRARY = """\
CACHE = {}
routes = []
def remember(key): CACHE[key] = 1
def route(function): routes.append(function); return function
class Client:
    def __init__(self): self.headers = {}
    def update(self): pass
"""
COUNTER = "class Counter:\n  n = 0\n  def next(self): self.n += 1\n"
CLOSURE = "def make():\n  n = 0\n  def up():\n    nonlocal n\n    n += 1\n  return up\n"
REGISTRY = "ALL = {}\ndef named(name):\n  def add(f): ALL[name] = f; return f\n  return add\n"
PAY = "@atomic\ndef pay(self) -> None: pass\n"


def check(top: str, members: str, **settings: Any) -> None:
    """Checks a project with the class `Probe`, and with these settings in its manifest."""
    with tempfile.TemporaryDirectory() as folder:
        packages = Path(folder, "site-packages")
        packages.mkdir()
        (packages / "library.py").write_text(LIBRARY)
        files = [Path(folder, "probe.py"), Path(folder, "shared.py")]
        files[0].write_text(
            f"{HEAD}{top}\n@dataclass\nclass Probe:\n{textwrap.indent(members, '  ')}"
        )
        files[1].write_text(SHARED)
        with patch.dict(sys.modules), patch.object(sys, "path", [folder, str(packages), *sys.path]):
            cls = importlib.import_module("probe").Probe
            check_code({"Probe": cls}, files, [{"name": "Probe", **settings}])


def method(body: str) -> str:
    return f"def run(self) -> None:\n{textwrap.indent(body, '  ')}\n"


class ModuleVariablesTest(unittest.TestCase):
    def test_change_in_a_call_is_rejected_with_its_variable(self) -> None:
        for name, top, body in [
            ("next_id", "next_id = 1", "global next_id\nnext_id += 1"),
            ("n", "n = 1\ndef bump():\n  global n\n  n += 1\nbump()", "bump()"),
            ("IDS", "IDS = itertools.count()", "next(IDS)"),
            ("ITEMS", "ITEMS = []", "ITEMS.append(1)"),
            ("ITEMS", "ITEMS = []", "keep(ITEMS)"),
            ("ITEMS", "ITEMS = []", "items = ITEMS\nitems.clear()"),
            ("BY_ID", "BY_ID = {}", "BY_ID['a'] = 1"),
            ("BY_ID", "BY_ID = collections.defaultdict(list)", "BY_ID['a'].append(1)"),
            ("ROWS", "ROWS = [{'n': 0}]", "for row in ROWS: row['n'] += 1"),
            ("SEEN", "", "SEEN.add(1)"),
            ("shared.SEEN", "", "shared.SEEN.add(1)"),
            ("shared.count", "", "shared.count += 1"),
            ("IDS", COUNTER + "IDS = Counter()", "IDS.next()"),
            ("Card.n", "class Card:\n  n = 0\n  def __init__(self): Card.n += 1", "Card()"),
            ("Ids.n", "class Ids:\n  n = 0\n  @classmethod\n  def up(cls): cls.n += 1", "Ids.up()"),
            (
                "Log.lines",
                "class Log:\n  lines = []\n  def add(self): self.lines.append(1)",
                "Log().add()",
            ),
            ("n", CLOSURE + "up = make()", "up()"),
            ("HITS", "HITS = []\n@library.route\ndef home(): HITS.append(1)", "pass"),
            ("HITS", "HITS = []\ndef home(): HITS.append(1)\nlibrary.route(home)", "pass"),
            ("owner", "owner = None", "global owner\nif owner is None: owner = str(1)"),
        ]:
            with (
                self.subTest(f"{top} {body}"),
                self.assertRaisesRegex(DeclarationError, rf"\.py:\d+: this changes {name}, which"),
            ):
                check(top, method(body))

    def test_change_of_a_class_variable_or_by_a_default_is_rejected(self) -> None:
        for name, top, members in [
            ("Probe.ALL", "", "ALL: ClassVar[list[int]] = []\n" + method("self.ALL.append(1)")),
            ("Probe.RUNS", "", "RUNS = 0\n" + method("type(self).RUNS += 1")),
            (
                "IDS",
                "IDS = itertools.count()",
                "id: int = field(default_factory=lambda: next(IDS))",
            ),
        ]:
            with (
                self.subTest(members),
                self.assertRaisesRegex(DeclarationError, f"changes {name},"),
            ):
                check(top, members)

    def test_code_that_loses_no_change_is_accepted(self) -> None:
        for top, body in [
            ("ALL = []\nfor one in 'ab': ALL.append(one)", "print(ALL)"),
            ("ALL = []\ndef register(f): ALL.append(f); return f\n@register\ndef a(): pass", "a()"),
            (REGISTRY + "@named('a')\ndef a(): pass", "ALL['a']()"),
            ("ALL = []\nkeep(ALL)", "keep([])"),
            ("ALL = []\ndef reset_for_tests(): ALL.clear()", "print(ALL)"),
            (COUNTER + "IDS = Counter()\nIDS.next()", "Counter().next()"),
            ("ALL = [1]", "copy = ALL[:]\ncopy.append(1)\nlist(ALL).pop()"),
            ("ALL = [1]", "items = ALL\nitems = list(items)\nitems.pop()"),
            ("items = [1]", "items = []\nitems.append(1)"),
            ("CACHE: Transient[dict[int, int]] = {}", "CACHE[1] = 1"),
            ("@functools.cache\ndef rate(): return 1", "rate()"),
            ("", "library.remember(1)\nlibrary.CACHE.clear()"),
            ("client = library.Client()", "client.update()\nclient.headers['a'] = 'b'"),
            ("client = None", "global client\nif client is None: client = library.Client()"),
        ]:
            with self.subTest(f"{top} {body}"):
                check(top, method(body))
        check("", "items: list[int] = field(default_factory=list)\n" + method("keep(self.items)"))

    def test_class_with_reused_instances_can_change_variables(self) -> None:
        check("ITEMS = []", method("ITEMS.append(1)"), instances="reused")


class AtomicCallsTest(unittest.TestCase):
    def test_atomic_method_in_a_plain_turn_is_rejected(self) -> None:
        flow = "@workflow\nasync def run(self, flow: Flow) -> None: flow.step('a', self.pay)"
        rent = "class Rent:\n  def __init__(self, it): self.of = it\n  def due(self): self.of.pay()"
        for top, members, error in [
            ("", method("self.pay()"), "run is not atomic, so pay would not be atomic"),
            ("", method("Probe.pay(self)"), "write @atomic above run"),
            ("", method("me = self\nme.pay()"), "run is not atomic"),
            ("", method("self._help()") + "def _help(self): self.pay()", "through _help"),
            ("def settle(it): it.pay()", method("settle(self)"), "through settle"),
            (rent, method("Rent(self).due()"), "through Rent.due"),
            ("", flow, "call pay with flow.call"),
        ]:
            with self.subTest(members), self.assertRaisesRegex(DeclarationError, error):
                check(top, PAY + members)

    def test_atomic_method_of_the_manifest_counts(self) -> None:
        members = "def pay(self) -> None: pass\n" + method("self.pay()")
        with self.assertRaisesRegex(DeclarationError, "run is not atomic"):
            check("", members, atomic=["pay"])
        check("", members, atomic=["pay", "run"])

    def test_atomic_method_can_run_in_an_atomic_turn(self) -> None:
        for members in [
            "@atomic\n" + method("self._help()") + "def _help(self): self.pay()",
            method("remote(Probe, 'a').pay()\nother = message(self)\nother.pay()"),
            method("message(Probe, 'a', reply=self.pay).run()"),
            "@workflow\nasync def run(self, flow: Flow) -> None: await flow.call('a', self.pay)",
        ]:
            with self.subTest(members):
                check("", PAY + members)


class DecoratorsTest(unittest.TestCase):
    def test_decorator_without_effect_is_rejected(self) -> None:
        hiding = "def logged(f): return lambda self: f(self)"
        for top, members, error in [
            ("", "@readonly\n@classmethod\ndef total(cls) -> None: pass", "only plain and static"),
            ("", "@property\n@readonly\ndef total(self) -> None: pass", "only plain and static"),
            ("", "@atomic\n@staticmethod\ndef total() -> None: pass", "needs an object"),
            (hiding, "@logged\n" + PAY, "use functools.wraps"),
            ("@readonly\ndef total(): pass", method("pass"), "it is not a method"),
        ]:
            with self.subTest(members), self.assertRaisesRegex(DeclarationError, error):
                check(top, members)

    def test_decorator_that_keeps_the_mark_is_accepted(self) -> None:
        keeping = "def logged(f): return functools.wraps(f)(lambda self: f(self))"
        check(
            keeping, f"@logged\n{PAY}@public\n@readonly\n@staticmethod\ndef total() -> None: pass"
        )
