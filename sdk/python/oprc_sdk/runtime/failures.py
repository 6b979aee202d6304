"""Reports an exception that a method has not caught."""

import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NoReturn

from ..host import imports
from .bundle import PROJECT, SDK
from .native import NativeExtensionError, native_cause

# The host cuts the message after 1,000 characters, and the place at its end must remain.
_TEXT_CHARACTERS = 700
_MAX_FRAMES = 40
_MAX_CAUSES = 4


def abort(kind: str, message: str, stack: str = "") -> NoReturn:
    """Ends the turn. `kind` is a case of `abort-kind` in the WIT package, such as `TRAP`."""
    context = imports().context
    context.abort(
        context.AbortKind[kind], message.encode(errors="backslashreplace").decode(), stack
    )
    raise AssertionError("the host has ended the turn")


def fail(error: BaseException, during: str = "") -> None:
    """Ends the turn with the problem `trap`.

    `during` comes before the message, such as `the upgrade: `.
    """
    message, stack = describe(error)
    abort("TRAP", during + message, stack)


def refuse(detail: str) -> NoReturn:
    """Ends the turn with `invalid`, for a mistake in the class. No code can catch that."""
    abort("MISUSE", detail)


def describe(error: BaseException) -> tuple[str, str]:
    """Returns the message with the innermost place in the project's code, and the frames with the
    innermost first.
    """
    frames = _frames(error)
    # the message of a group, as from `asyncio.TaskGroup`, only counts its members
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
        frames = _frames(error) + frames
    missing_extension = native_cause(error) if isinstance(error, ImportError) else None
    message = _headline(missing_extension or error) + _place(frames)
    lines = [text for text, _ in frames[:_MAX_FRAMES]]
    for _ in range(_MAX_CAUSES):
        cause = error.__cause__ if error.__suppress_context__ else error.__context__
        if cause is None:
            break
        lines += [
            f"caused by {_headline(cause)}",
            *(text for text, _ in _frames(cause)[:_MAX_FRAMES]),
        ]
        error = cause
    return message, "\n".join(lines)


@contextmanager
def naming_native_extensions() -> Iterator[None]:
    """If an import fails for lack of a native extension, raises that error with the place in the
    project.
    """
    try:
        yield
    except ImportError as error:
        if cause := native_cause(error):
            raise NativeExtensionError(f"{cause}{_place(_frames(error))}") from None
        raise


def _place(frames: list[tuple[str, bool]]) -> str:
    return next((f" ({text})" for text, is_own in frames if is_own), "")


def _headline(error: BaseException) -> str:
    try:
        text = " ".join(str(error)[:_TEXT_CHARACTERS].splitlines())
    except Exception:
        text = ""
    # a string of WIT cannot hold lone surrogates
    return type(error).__name__ + (text and f": {text}").encode(errors="backslashreplace").decode()


def _frames(error: BaseException) -> list[tuple[str, bool]]:
    """Returns the frames outside of the SDK, each as text and with whether it is the project's."""
    frames = []
    for frame, line in traceback.walk_tb(error.__traceback__):
        path = frame.f_code.co_filename
        if not path.startswith((f"{SDK}/", "<frozen importlib")):
            # the first folder is a mount point of the build
            shown = path.split("/", 2)[-1] if path.startswith("/") else path
            frames.append(
                (f"{shown}:{line} in {frame.f_code.co_name}", path.startswith(f"{PROJECT}/"))
            )
    first_own = next((index for index, (_, is_own) in enumerate(frames) if is_own), 0)
    return frames[first_own:][::-1]
