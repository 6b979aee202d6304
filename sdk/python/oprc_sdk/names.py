"""Names in Python and in WIT."""

import functools
import re

_WORD_START = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")


def letters(name: str) -> str:
    """What the spellings of a name have in common: `unit-price`, `unit_price`, `UnitPrice`, and
    `class_` for `class`.
    """
    return name.replace("-", "").replace("_", "").lower()


@functools.cache
def wit_name(name: str) -> str:
    """Returns `unit-price` for `unit_price` and `UnitPrice`, and `class` for `class_`.

    A name in WIT is ASCII and begins with a letter. So `größe` becomes `gr-uf6-udf-e`, and `_1`
    becomes `x1`.
    """
    spelled = "".join(letter if letter.isascii() else f"_u{ord(letter):x}_" for letter in name)
    words = "-".join(word for word in _WORD_START.sub("_", spelled).lower().split("_") if word)
    return words if words[:1].isalpha() else f"x{words}"
