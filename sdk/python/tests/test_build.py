"""Errors of the build."""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from oprc_sdk.build import failure_message
from oprc_sdk.environment import unreadable_for

TOOL = (
    "Traceback (most recent call last):\n"
    '  File "componentize-py", line 8, in <module>\n'
    "AssertionError: "
)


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
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "oprc.toml").write_text('[class]\nname = "A"\ncomponent = "a.wasm"\n')
            Path(folder, "app.py").write_text('import os\nKEY = os.getenv("KEY", "dev")\n')
            build = subprocess.run(
                [sys.executable, "-m", "oprc_sdk.build"],
                cwd=folder,
                env={**os.environ, "PYTHONPATH": str(Path(__file__).parent.parent)},
                capture_output=True,
                text=True,
                check=False,
            )
        self.assertRegex(build.stderr, r"read os.environ in a method.*\n  app.py:2: KEY")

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
