"""Runs a function of a worker: converts its arguments, and makes an `end` of its outcome."""

import asyncio
import inspect
import os
import sys
import sysconfig
import traceback
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from .. import json_text
from ..codec import Codec, passing
from ..errors import CallError, MethodError, ValueMismatch, members_of
from ..hints import type_hints
from ..names import letters, wit_name
from ..outcomes import tagged_payload
from ..values import ANY, codec_of, further_codecs, plain
from .native_codecs import native_codec
from .runs import Run, shortened

further_codecs.append(native_codec)

_SDK = f"{Path(__file__).parents[1]}{os.sep}"
_LIBRARIES = tuple(sysconfig.get_path(name) for name in ("stdlib", "purelib", "platlib"))
# The host cuts a message after 1,000 characters, and the place at its end must remain.
_MESSAGE_CHARACTERS = 700


class Function:
    """A function with the codecs of its annotations."""

    def __init__(self, function: Callable[..., Any]) -> None:
        """Raises `TypeError` if its values cannot be passed."""
        self.name = function.__name__
        self._function = function
        self._signature = inspect.signature(function)
        if inspect.isasyncgenfunction(function):
            raise TypeError(f"{self.name} cannot yield; stream its output with emit")

        hints = type_hints(function)
        self._result = self._codec("the result", hints.get("return", Any))
        self._arguments: dict[str, Codec] = {}
        for name, parameter in self._signature.parameters.items():
            hint: Any = hints.get(name, Any)
            collected: dict[Any, Any] = {
                parameter.VAR_POSITIONAL: list[hint],
                parameter.VAR_KEYWORD: dict[str, hint],
            }
            hint = collected.get(parameter.kind, hint)
            self._arguments[name] = self._codec(f"the argument {name}", hint)

    def run(self, run: Run, loop: asyncio.AbstractEventLoop) -> dict[str, Any]:
        """Returns the member `end` of the last report. A coroutine runs in `loop`."""
        try:
            try:
                return self._call(run, loop)
            except Exception as raised:
                # A bug in a `TaskGroup` must not be hidden by an error beside it.
                ends = [_own_error(error) for error in members_of(raised)]
                if not all(ends):
                    raise
                return ends[0]
        except BaseException as error:
            return {"crash": _crash(error)}

    def _call(self, run: Run, loop: asyncio.AbstractEventLoop) -> dict[str, Any]:
        try:
            bound = self._bind(run.document["arguments"])
        except ValueMismatch as error:
            return {"invalid": shortened(str(error))}

        result = self._function(*bound.args, **bound.kwargs)
        if inspect.isawaitable(result):
            result = _awaited(result, run, loop)

        try:
            is_untyped = self._result is ANY
            return {"value": plain(result) if is_untyped else passing(self._result.encode, result)}
        except ValueMismatch as error:
            raise error.within(f"the result of {self.name}") from None

    def _bind(self, given: Any) -> inspect.BoundArguments:
        try:
            if isinstance(given, dict):
                named = {self._parameter(name): tree for name, tree in given.items()}
                if len(named) < len(given):
                    raise TypeError("an argument is given twice")
                bound = self._signature.bind(**named)
            else:
                bound = self._signature.bind(*given or ())
        except TypeError as error:
            raise ValueMismatch(f"{self.name}({', '.join(self._arguments)}): {error}") from None

        for name, tree in bound.arguments.items():
            try:
                tree = list(tree) if isinstance(tree, tuple) else tree
                bound.arguments[name] = passing(self._arguments[name].decode, tree)
            except ValueMismatch as error:
                raise error.within(f"the argument {name}") from None
        return bound

    def _parameter(self, given: str) -> str:
        """A caller in another language has the spelling of that language."""
        if given in self._arguments:
            return given
        for name in self._arguments:
            if letters(given) in (letters(name), letters(wit_name(name))):
                return name
        return given

    def _codec(self, what: str, hint: Any) -> Codec:
        try:
            return codec_of(hint)
        except ValueMismatch as error:
            raise error.within(f"{what} of {self.name}") from None


def _awaited(awaitable: Awaitable[Any], run: Run, loop: asyncio.AbstractEventLoop) -> Any:
    """Also waits while a cancelled coroutine cleans up, so that the capacity holds."""

    async def outcome() -> tuple[Any, BaseException | None]:
        task = asyncio.current_task()
        assert task
        run.interrupt = lambda: loop.call_soon_threadsafe(task.cancel)
        try:
            run.lease.check()
            result = await awaitable
            run.lease.check()  # it may have caught its cancellation
            return result, None
        except BaseException as error:  # `SystemExit` would end the loop of all runs
            return None, error
        finally:
            run.interrupt = lambda: None

    result, error = asyncio.run_coroutine_threadsafe(outcome(), loop).result()
    if error is not None:
        raise error
    return result


def _own_error(error: BaseException) -> dict[str, Any]:
    """Returns the `end` for an error that is meant for the caller, and an empty one for a bug."""
    if isinstance(error, CallError) and error.error_json is not None:
        return {"error": json_text.parse(error.error_json.encode())}
    return {"error": tagged_payload(error)} if isinstance(error, MethodError) else {}


def _crash(error: BaseException) -> dict[str, str]:
    """The message ends with the innermost place in the worker's own code."""
    members = members_of(error)
    bug = next((one for one in members if not isinstance(one, MethodError)), members[0])
    described = traceback.TracebackException.from_exception(bug)

    frames = _frames(described)
    own = [frame for frame in frames if not frame.filename.startswith(_LIBRARIES)] or frames
    message = _headline(type(bug).__name__, described) + (f" ({_place(own[0])})" if own else "")

    lines = list(map(_place, frames))
    while cause := described.__cause__ or (
        None if described.__suppress_context__ else described.__context__
    ):
        lines.append(f"caused by {''.join(cause.format_exception_only()).strip()}")
        lines += map(_place, _frames(cause))
        described = cause
    return {"message": shortened(message), "backtrace": shortened("\n".join(lines))}


def _headline(name: str, error: traceback.TracebackException) -> str:
    text = " ".join(str(error)[:_MESSAGE_CHARACTERS].splitlines())
    return f"{name}: {text}" if text else name


def _frames(error: traceback.TracebackException) -> list[traceback.FrameSummary]:
    return [frame for frame in reversed(error.stack) if not frame.filename.startswith(_SDK)]


def _place(frame: traceback.FrameSummary) -> str:
    paths = [frame.filename.removeprefix(folder + os.sep) for folder in sys.path if folder]
    return f"{min(paths, key=len)}:{frame.lineno} in {frame.name}"
