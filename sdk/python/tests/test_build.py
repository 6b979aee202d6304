"""Errors of the build."""

import os
import random
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from types import ModuleType
from unittest.mock import patch

from oprc_sdk.build import failure_message, odgm_text
from oprc_sdk.callees import called_classes, may_query
from oprc_sdk.environment import unreadable_for
from oprc_sdk.frozen_randomness import undrawable_for

TOOL = (
    "Traceback (most recent call last):\n"
    '  File "componentize-py", line 8, in <module>\n'
    "AssertionError: "
)


def errors_of_build(source: str) -> str:
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "oprc.toml").write_text('[class]\nname = "A"\ncomponent = "a.wasm"\n')
        Path(folder, "app.py").write_text(source)
        return subprocess.run(
            [sys.executable, "-m", "oprc_sdk.build"],
            cwd=folder,
            env={**os.environ, "PYTHONPATH": str(Path(__file__).parent.parent)},
            capture_output=True,
            text=True,
            check=False,
        ).stderr


class FailureMessageTest(unittest.TestCase):
    def test_traceback_of_the_tool_is_left_out(self) -> None:
        self.assertEqual(failure_message(TOOL + "no world\n"), "error: no world")

    def test_other_output_is_kept(self) -> None:
        self.assertEqual(failure_message("killed\n"), "error: killed")

    def test_native_extension_is_one_line(self) -> None:
        output = TOOL + "Traceback\n\nCaused by:\n    NativeExtensionError: numpy needs more\n"
        self.assertEqual(failure_message(output), "error: numpy needs more")


class EnvironmentTest(unittest.TestCase):
    def run_as_project(self, code: str) -> None:
        with unreadable_for([Path("app.py")]):
            exec(compile(code, os.path.abspath("app.py"), "exec"), {"os": os})

    def test_default_of_a_secret_fails_the_build(self) -> None:
        errors = errors_of_build('import os\nKEY = os.getenv("KEY", "dev")\n')
        self.assertRegex(errors, r"read os.environ in a method.*\n  app.py:2: KEY")

    def test_each_way_to_read_is_refused(self) -> None:
        for code in (
            "os.environ['A']",
            "os.environ.get('A')",
            "'A' in os.environ",
            "{**os.environ}",
        ):
            with self.subTest(code), self.assertRaisesRegex(RuntimeError, "read os.environ"):
                self.run_as_project(code)

    def test_library_reads_an_option_that_the_project_has_set(self) -> None:
        self.addCleanup(os.environ.pop, "OPTION", None)
        self.run_as_project("os.environ.setdefault('OPTION', 'on')")
        self.run_as_project("assert os.path.expandvars('$OPTION') == 'on'")


class RandomnessTest(unittest.TestCase):
    def run_as_project(self, code: str) -> None:
        source = f"import contextlib, os, random, secrets, uuid\n{code}"
        with undrawable_for([Path("app.py")]):
            exec(compile(source, os.path.abspath("app.py"), "exec"), {})

    def test_random_key_fails_the_build(self) -> None:
        errors = errors_of_build("from os import urandom\nKEY = urandom(32)\n")
        self.assertRegex(errors, r"draw random values in a method.*\n  app.py:2: KEY")

    def test_each_way_to_draw_is_refused(self) -> None:
        for code in (
            "secrets.token_hex()",
            "random.random()",
            "random.choice('ab')",
            "random.Random().randint(1, 6)",
            "random.SystemRandom().random()",
            "random.seed(1); random.seed(); random.getrandbits(8)",
            "class Order:\n  id = uuid.uuid4()",
            "with contextlib.suppress(Exception): os.urandom(1)",
        ):
            with self.subTest(code), self.assertRaisesRegex(RuntimeError, "draw random values"):
                self.run_as_project(code)

    def test_seeded_generator_and_top_of_a_package_can_draw(self) -> None:
        self.addCleanup(random.seed)
        for code in (
            "random.Random()",
            "random.Random(1).shuffle([1, 2, 3])",
            "random.seed(1); random.random(); random.randint(1, 6)",
            "exec(compile('uuid.uuid4()', 'package.py', 'exec'))",
        ):
            with self.subTest(code):
                self.run_as_project(code)


class CalleesTest(unittest.TestCase):
    def test_classes_in_calls_and_queries_are_found(self) -> None:
        source = (
            "import oprc_sdk\n"
            "from oprc_sdk import message as send\n"
            "class Tikcet: ...\n"
            "class Stock: ...\n"
            "class Line: ...\n"
            "def pay(): send(Tikcet, '1'); oprc_sdk.find(Stock); print(Line)\n"
        )
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder, "shop.py")
            file.write_text(source)
            module = ModuleType("shop")
            module.__file__ = str(file)
            exec(source, vars(module))
            with patch.dict(sys.modules, shop=module):
                self.assertEqual(called_classes([file]), {"Stock", "Tikcet"})

    def test_only_a_project_with_queries_imports_the_function(self) -> None:
        sources = {
            "from oprc_sdk import remote\n'text'.find('x')": False,
            "import oprc_sdk\noprc_sdk.remote": False,
            "def later():\n    from oprc_sdk import count as total": True,
            "import oprc_sdk as sdk\nrun = sdk.find": True,
            "from oprc_sdk import *": True,
        }
        with tempfile.TemporaryDirectory() as folder, patch.dict(sys.modules):
            for name in [name for name in sys.modules if name.startswith(("test", __package__))]:
                del sys.modules[name]  # other tests have imported `find`, as a package could
            file = Path(folder, "shop.py")
            for source, queries in sources.items():
                file.write_text(source)
                self.assertEqual(may_query([file]), queries, source)
            sys.modules["library"] = ModuleType("library")
            exec("from oprc_sdk import find", vars(sys.modules["library"]))
            self.assertTrue(may_query([]))

        for has_queries in (False, True):
            text = odgm_text(has_queries)
            self.assertEqual("run-query: func(" in text, has_queries)
            self.assertNotIn("search: func(", text)
