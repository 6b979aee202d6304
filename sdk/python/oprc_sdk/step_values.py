"""The values in the journal of a workflow.

Older code may have recorded them, so each is checked against the present annotation. A misfit
pauses the workflow. It is no exception, because a handler would take it for a failure of the step.
"""

import functools
import inspect
import json
import marshal
from collections.abc import Callable
from typing import Any, TypeVar

from . import json_text
from .calls import Call
from .codec import Codec, passing
from .composite_codecs import is_tag
from .errors import CallError, MethodError, ValueMismatch
from .hints import hints_of
from .host import imports
from .outcomes import exception_of, method_error, tagged_payload
from .values import ANY, SELF_DESCRIBING, codec_of

T = TypeVar("T")

# The tag of the value of a step that has raised a `MethodError`.
_ERROR_TAG = "error"
# A text without this has no tags, so the module `json` alone restores its value.
_TAG_KEY = b'"$type"'

# The annotation of a result, by the code of its function. A loop creates many functions from one.
_returned: dict[object, Any] = {}


def record(function: Callable[[], object]) -> bytes:
    """Runs the function of a local step, and returns its result or error for the journal."""
    try:
        result = function()
    except MethodError as error:
        return json_text.write({"$type": _ERROR_TAG, "$value": tagged_payload(error)})
    if inspect.isawaitable(result):
        raise TypeError("its function cannot be async; wait with flow.task or flow.call")
    return text_of("its result", result)


def text_of(what: str, value: object) -> bytes:
    """Returns the JSON of a result or signal, from which `replay` and `of_wait` restore it."""
    try:
        return _plain_text(value) or json_text.write(SELF_DESCRIBING.encode(value))
    except ValueMismatch as error:
        raise error.within(what) from None


def replay(step: str, recorded: bytes, function: Callable[..., object]) -> Any:
    """Returns or raises what `record` has recorded."""
    if _TAG_KEY not in recorded:
        return _checked(step, lambda: json.loads(recorded.decode()), _result_hint(function))
    tree = json_text.parse(recorded)
    if is_tag(tree) and tree["$type"] == _ERROR_TAG:
        raise _checked(step, lambda: method_error(tree["$value"]))
    return _checked(step, lambda: SELF_DESCRIBING.decode(tree), _result_hint(function))


def of_call(step: str, outcome: Any, call: Call) -> Any:
    """Returns the result or the `CallError` of a call or task."""
    if isinstance(outcome, imports().Err):
        return _failure(step, outcome.value)
    return _checked(step, lambda: call.result(outcome.value), call.returned)


def of_wait(step: str, outcome: Any, expected: Any) -> Any:
    """Returns the value or the `CallError` of a signal or sleep."""
    if isinstance(outcome, imports().Err):
        return _failure(step, outcome.value)
    text = outcome.value or b"null"
    return _checked(step, lambda: SELF_DESCRIBING.decode(json_text.parse(text)), expected)


def _plain_text(value: Any) -> bytes | None:
    """Returns the text of a value that needs no tags, without interpreted code for each member."""
    try:
        marshal.dumps(value)  # rejects subclasses, such as a `StrEnum`, which `==` would miss
        text = json_text.write(value)
        return text if _TAG_KEY not in text and json.loads(text.decode()) == value else None
    except (TypeError, ValueError):
        return None


def _failure(step: str, failure: Any) -> CallError:
    error = _checked(step, lambda: exception_of(f"the step {step}", failure))
    error.step = step
    return error


def _checked(step: str, decode: Callable[[], T], expected: Any = Any) -> T:
    try:
        value = decode()
        if type(value) is not expected and (codec := _codec(expected)) is not ANY:
            passing(codec.encode, value)
    except Exception as error:
        detail = str(error) if isinstance(error, ValueMismatch) else repr(error)
        imports().workflows.reject_value(step, detail)
        raise
    return value


@functools.cache
def _codec(hint: Any) -> Codec:
    """An annotation without a JSON form, such as a type variable, allows any value."""
    try:
        return codec_of(hint)
    except ValueMismatch:
        return ANY


def _result_hint(function: Any) -> Any:
    while isinstance(function, functools.partial):
        function = function.func
    function = inspect.unwrap(getattr(function, "__func__", function))
    if not inspect.isfunction(function):
        return function if isinstance(function, type) else Any
    if function.__code__ not in _returned:
        _returned[function.__code__] = hints_of(function).get("return", Any)
    return _returned[function.__code__]
