"""Reports an exception that a method has not caught."""

import traceback

from ..host import imports


def fail(error: BaseException, during: str = "") -> None:
    """Ends the turn with the problem `trap`. `during` comes before the message, such as `the upgrade: `."""
    imports().context.fail(f"{during}{type(error).__name__}: {error}", "".join(traceback.format_tb(error.__traceback__)[::-1]))
