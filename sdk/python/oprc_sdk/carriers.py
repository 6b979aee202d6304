"""The types of WIT that carry the arguments and results of an exported method.

The annotation of a value is its contract. A few scalars travel as they are, and all other values as
the JSON text that the codecs of `values` write and read.
"""

import inspect
import re
import types
import typing
from collections.abc import Callable
from typing import Any

from . import json_text
from .codec import passing
from .errors import ValueMismatch, shown
from .values import codec_of, unaliased

#: The annotations of a method that returns nothing.
NO_RESULT = (types.NoneType, typing.NoReturn, typing.Never)
S64_MIN = -(2**63)
S64_MAX = 2**63 - 1

_SCALARS = {
    bool: "bool",
    int: "s64",
    float: "f64",
    str: "string",
    bytes: "list<u8>",
    bytearray: "list<u8>",
}


def scalar_carrier(hint: Any) -> str | None:
    """Returns the type of WIT for an annotation, unless its values travel as JSON text."""
    cls = unaliased(hint)
    return _SCALARS.get(cls) if isinstance(cls, type) else None


def is_required(parameter: inspect.Parameter) -> bool:
    """The carrier of any other parameter is an `option`, which is None without an argument."""
    is_collected = parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
    return parameter.default is parameter.empty and not is_collected


def reader(hint: Any) -> Callable[[Any], Any] | None:
    """Returns the function that converts an argument as componentize-py gives it, if it needs one.

    The function raises `ValueMismatch`.
    """
    if unaliased(hint) is bytearray:
        return bytearray
    if scalar_carrier(hint):
        return None
    decode = codec_of(hint).decode
    return lambda given: passing(decode, json_text.parse(given.json_text.encode()))


def writer(hint: Any, json_record: Callable[[str], Any]) -> Callable[[Any], Any]:
    """Returns the function that converts a result for componentize-py, or raises `ValueMismatch`.

    `json_record` is the generated class of the record that carries JSON text.
    """
    if hint in NO_RESULT:
        return lambda _: None
    encode = codec_of(hint).encode

    # The first branch of each function is the common case, which needs no codec.
    def integer(value: Any) -> int:
        number: int = value if type(value) is int else passing(encode, value)
        if not S64_MIN <= number <= S64_MAX:
            raise ValueMismatch(f"expected an integer of 64 bits, found {shown(value)}")
        return number

    def string(value: Any) -> str:
        text: str = value if type(value) is str else passing(encode, value)
        if not text.isascii() and re.search("[\ud800-\udfff]", text):
            raise ValueMismatch(f"expected a string without lone surrogates, found {shown(value)}")
        return text

    def data(value: Any) -> bytes:
        if not isinstance(value, bytes | bytearray | memoryview):
            raise codec_of(hint).mismatch(value)
        return bytes(value)

    match scalar_carrier(hint):
        case "s64":
            return integer
        case "string":
            return string
        case "list<u8>":
            return data
        case "f64":
            return lambda value: float(passing(encode, value))
        case "bool":
            return lambda value: passing(encode, value)
    return lambda value: json_record(json_text.write(passing(encode, value)).decode())
