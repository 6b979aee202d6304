"""Keeps lone surrogates away from the bindings, which panic on them: a string of WIT is UTF-8."""

import re
from collections.abc import Callable, Iterable
from typing import Any

from ..errors import shown

_SURROGATE = re.compile("[\ud800-\udfff]")


def checking(call_import: Callable[[int, list[Any]], Any]) -> Callable[..., Any]:
    """Wraps the function through which the generated bindings call each import.

    The result raises `ValueError` for an argument with a lone surrogate.
    """

    def checked(index: int, args: list[Any]) -> Any:
        _check(args)
        return call_import(index, args)

    return checked


def _check(values: Iterable[Any]) -> None:
    for value in values:
        if isinstance(value, str):
            if not value.isascii() and _SURROGATE.search(value):
                raise ValueError(
                    f"cannot pass {shown(value)} to the host: the string has a lone surrogate; "
                    'replace that, as with text.encode(errors="replace").decode()'
                )
        elif type(value) is bytes:
            continue
        elif isinstance(value, (list, tuple)):
            _check(value)
        elif hasattr(value, "__dataclass_fields__"):  # a record or a case of a variant
            _check(vars(value).values())
