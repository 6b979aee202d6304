"""Reads what the source says about methods, types and their parts, for their schemas."""

import ast
import inspect
import itertools
import re
import textwrap
import typing
from dataclasses import dataclass
from typing import Any

from .hints import qualifiers, type_hints

# Google's style: a heading, and indented lines below it.
_SECTION = re.compile(
    r"^(Args|Arguments|Parameters|Attributes|Returns|Yields):(.*(?:\n+ +.*)*)\n*", re.MULTILINE
)
# `name: text` or `name (type): text`, which continues in indented lines.
_ENTRY = re.compile(r"^\*{0,2}(\w+)(?: *\(.*?\))?:(.*(?:\n+ +.*)*)", re.MULTILINE)
# Sphinx's style: `:param name: text` or `:returns: text`.
_FIELD = re.compile(
    r"^:(?:(?:param|ivar) (?:[^:\n]* )?(\w+)|returns?):(.*(?:\n+ +.*)*)\n*", re.MULTILINE
)


@dataclass
class Description:
    """The documentation of a method or class."""

    #: the docstring, without what is in `parts`
    text: str
    #: by the name of a parameter or member; the result has the name `return`
    parts: dict[str, str]


def docstring_of(source: Any) -> str:
    """A method inherits its docstring, and a class does not."""
    if not isinstance(source, type):
        return inspect.getdoc(source) or ""
    text = source.__doc__ or ""
    # A dataclass or `NamedTuple` without a docstring has its signature as one.
    is_generated = text.partition("(")[0] == source.__name__
    return "" if is_generated else inspect.cleandoc(text)


def description_of(source: Any) -> Description:
    """Reads the docstring, the texts below attributes, and those in `Annotated`, which prevail."""
    description = _parsed(docstring_of(source))
    for base in reversed(getattr(source, "__mro__", ())):
        if inspect.get_annotations(base):
            description.parts |= _parsed(docstring_of(base)).parts | _attribute_docstrings(base)

    for name, hint in type_hints(source, include_extras=True).items():
        if text := _annotated_text(hint):
            description.parts[name] = text
    return description


def _parsed(docstring: str) -> Description:
    parts = {name or "return": text for name, text in _FIELD.findall(docstring)}
    for heading, body in _SECTION.findall(docstring):
        if heading in ("Returns", "Yields"):
            parts["return"] = body
        else:
            parts.update(_ENTRY.findall(textwrap.dedent(body)))

    rest = _FIELD.sub("", _SECTION.sub("", docstring)).strip()
    return Description(rest, {name: " ".join(text.split()) for name, text in parts.items()})


def _attribute_docstrings(cls: type) -> dict[str, str]:
    """Python discards the text below an attribute, so only the source has it."""
    try:
        definition: Any = ast.parse(textwrap.dedent(inspect.getsource(cls))).body[0]
    except (OSError, TypeError, SyntaxError):  # a class that a function has created
        return {}

    texts = {}
    for statements in itertools.pairwise(getattr(definition, "body", ())):
        match statements:
            case ast.AnnAssign(ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                texts[name] = inspect.cleandoc(text)
    return texts


def _annotated_text(hint: Any) -> str | None:
    """Returns the outermost text, also that of `Annotated[str, "text"] | None`."""
    for qualifier in qualifiers(hint):
        # `typing_extensions.Doc` has this attribute.
        text = getattr(qualifier, "documentation", qualifier)
        if isinstance(text, str):
            return text
    arguments = typing.get_args(hint)
    if typing.get_origin(hint) is typing.Union and arguments[1:] == (type(None),):
        return _annotated_text(arguments[0])
    return None
