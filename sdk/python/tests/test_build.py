"""Errors of the build."""

import unittest

from oprc_sdk.build import failure_message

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

    def test_keyword_gets_a_hint(self) -> None:
        self.assertIn(
            "%list",
            failure_message(TOOL + "expected an identifier or string, found keyword `list`"),
        )
