"""JSON text with exact numbers.

In the trees here, a number with a fraction or an exponent can be a `Decimal`.
"""

import base64
import json
from decimal import Decimal
from typing import Any

_scalar = json.JSONEncoder(ensure_ascii=False, allow_nan=False).encode
_compact = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode
_decoder = json.JSONDecoder(parse_float=Decimal)


def parse(text: bytes) -> Any:
    """Parses JSON. Each number keeps its digits."""
    source = text.decode()
    # `decode` looks for white space with regular expressions, and stored texts have none.
    if not source[:1].isspace():
        tree, end = _decoder.raw_decode(source)
        if end == len(source):
            return tree
    return _decoder.decode(source)


def write(tree: Any) -> bytes:
    """Returns the JSON text of a tree, in which `bytes` become base64."""
    # The encoder is set up anew for each value other than a string.
    if type(tree) is int:
        return str(tree).encode()
    try:
        text = _compact(tree)
    except TypeError:  # the fast encoder knows neither `Decimal` nor `bytes`
        text = _text(tree)
    # A lone surrogate has no UTF-8. This writes the escape that JSON has for it.
    return text.encode(errors="backslashreplace")


def _text(tree: Any) -> str:
    if isinstance(tree, Decimal):
        return str(tree)
    if isinstance(tree, bytes):
        return f'"{base64.b64encode(tree).decode()}"'
    if isinstance(tree, list):
        return f"[{','.join(map(_text, tree))}]"
    if isinstance(tree, dict):
        members = (f"{_scalar(name)}:{_text(member)}" for name, member in tree.items())
        return "{" + ",".join(members) + "}"
    return _scalar(tree)
