"""Codecs for the types of numpy and pydantic 2. They work without importing these packages."""

import json
import sys
import typing
from typing import Any

from .. import json_text
from ..codec import Codec
from ..errors import ValueMismatch
from ..values import plain, unaliased


def native_codec(hint: Any) -> Codec | None:
    """Returns the codec of a model, an array or a scalar of numpy; None for any other type."""
    if hasattr(hint, "model_validate_json"):
        return _ModelCodec(hint)

    numpy = sys.modules.get("numpy")
    origin = unaliased(typing.get_origin(hint) or hint)
    cls = typing.get_origin(origin) or origin
    if numpy and isinstance(cls, type) and issubclass(cls, numpy.ndarray | numpy.generic):
        return _NumpyCodec(numpy, cls, hint)
    return None


class _ModelCodec(Codec):
    def __init__(self, cls: Any) -> None:
        self.name = cls.__name__
        self._cls = cls

    def forms(self) -> set[str]:
        return {"object"}

    def fits(self, value: Any) -> bool:
        return isinstance(value, self._cls)

    def _encode(self, value: Any, depth: int) -> Any:
        # With the declared class, so that the members of a subclass stay private.
        return json_text.parse(self._cls.__pydantic_serializer__.to_json(value, by_alias=True))

    def decode(self, tree: Any) -> Any:
        try:
            return self._cls.model_validate_json(json_text.write(tree))
        except sys.modules["pydantic"].ValidationError as error:
            first = error.errors()[0]
            path = "".join(f".{step}" for step in first["loc"])
            raise ValueMismatch(first["msg"]).within(path) from None


class _NumpyCodec(Codec):
    """An array is nested JSON arrays of numbers or booleans."""

    is_plain = True

    def __init__(self, numpy: Any, cls: type, hint: Any) -> None:
        self._numpy = numpy
        self._is_array = cls is numpy.ndarray

        # `NDArray[float32]` is `ndarray[shape, dtype[float32]]`.
        while arguments := typing.get_args(hint):
            hint = arguments[-1]
        self._dtype = numpy.dtype(hint) if hint in numpy.sctypeDict.values() else None
        item = "number" if self._dtype is None else self._dtype.name
        self.name = f"array of {item}" if self._is_array else item

    def forms(self) -> set[str]:
        return {"array" if self._is_array else "number"}

    def fits(self, value: Any) -> bool:
        return isinstance(value, self._numpy.ndarray if self._is_array else self._numpy.generic)

    def _encode(self, value: Any, depth: int) -> Any:
        # `plain` visits each item, and says where JSON has no form for one.
        is_json = value.dtype.kind in "biuf" and self._numpy.isfinite(value).all()
        return value.tolist() if is_json else plain(value)

    def decode(self, tree: Any) -> Any:
        numbers = json.loads(json_text.write(tree))
        try:
            found = self._numpy.array(numbers)
            array = self._numpy.array(numbers, self._dtype)
        except (ValueError, TypeError, OverflowError) as error:
            cause = "its rows differ in length" if "inhomogeneous" in str(error) else error
            raise ValueMismatch(f"expected {self.name}: {cause!s:.200}") from None

        if bool(array.ndim) != self._is_array:
            raise self.mismatch(tree)

        # numpy would also parse texts, and cut off fractions.
        if found.dtype.kind not in "biuf":
            raise ValueMismatch(f"expected {self.name}, found an item that is no number")
        if array.dtype.kind != "f" and (changed := found[array != found]).size:
            raise ValueMismatch(f"expected {self.name}, found the item {changed[0]}")
        return array[()]
