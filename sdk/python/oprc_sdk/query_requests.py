"""Converts a query to the JSON request of `objects.run-query`, and sends it."""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Literal, NotRequired, TypedDict

from . import json_text
from .codec import DEPTH_MAX
from .errors import shown
from .host import imports
from .state import save_before_query
from .values import plain

_OPERATORS = ("eq", "ne", "lt", "lte", "gt", "gte", "starts_with", "in", "has", "has_any", "search")
_SURROGATE = re.compile("[\ud800-\udfff]")
_SIGNS = {"asc": "", "desc": "-"}

Include = TypedDict("Include", {"class": type | str, "fields": NotRequired[Sequence[str]]})
"""The class of the objects whose ids a field holds, and the fields to return with them."""


class Query(TypedDict, total=False):
    """The keyword arguments that `find`, `count` and `aggregate` share.

    `count` and `aggregate` ignore `fields`, `offset`, `limit` and `after`, so that one query serves
    a page and its total: `find(Order, **query)` and `count(Order, **query)`.
    """

    where: Mapping[str, object] | None
    """Conditions that an index must serve, unless the query has `ids`."""
    ids: Collection[str]
    """Reads only these objects, up to 10,000, and needs no index. Ids without an object are left
    out. Without `order`, the objects have the order of their ids here.
    """
    filter: Mapping[str, object] | None
    """Further conditions, which are checked on each of up to 32,000 candidates. They can be
    combined with `{"$or": [...]}`, `{"$and": [...]}` and `{"$not": ...}`.
    """
    order: Mapping[str, Literal["asc", "desc"]] | None
    """The fields to order the objects by. A later one breaks the ties of those before it."""
    fields: Sequence[str]
    """Fields to return with each object, up to 32."""
    offset: int | None
    """The number of matches to skip, up to 1,000,000. A cursor in `after` is cheaper."""
    limit: int | None
    """The maximum number of objects, 1 to 10,000. Without a limit, the page has all matches, and
    the query fails if they exceed 10,000 objects or 8 MiB.
    """
    after: bytes | None
    """`next` of the page before."""
    scan: bool
    """Allows reading all objects of the class if no index fits. That works only up to 1,000 objects
    in a partition, so it is for a class that stays small.
    """
    snapshot: bool
    """Lets a transaction commit even if the result has changed in the meantime. That avoids
    retries, but the method is then not serializable with this query.
    """


def send(cls: type, request: dict[str, Any]) -> Any:
    """Returns the JSON of the result. A malformed request ends the call with `invalid`."""
    host = imports()
    if not hasattr(host.objects, "run_query"):
        raise RuntimeError(
            "the build has seen no query in this project; "
            "write `from oprc_sdk import find` in one of its modules"
        )
    text = json_text.write(request).decode()
    save_before_query()
    try:
        return json_text.parse(host.objects.run_query(cls.__name__, text).encode())
    except host.Err as error:
        host.context.abort(host.context.AbortKind.MISUSE, error.value.detail, "")
        raise


def request_of(query: Query) -> dict[str, Any]:
    """Returns the members of a request that select the matches.

    They include the order, so that a count and its page use the same index, and a missing index has
    one hint for both.
    """
    for name in query.keys() - Query.__optional_keys__:
        raise TypeError(f"a query has no option {name}; conditions belong in `where`")

    request: dict[str, Any] = {"where": _conditions(query.get("where") or {})}
    # `ids=None` is refused, because it would find all objects.
    if "ids" in query:
        ids = query["ids"]
        # The host leaves out impossible ids, but cannot parse a string with a lone surrogate.
        request["ids"] = [id for id in strings_of("ids", ids) if not _SURROGATE.search(id)]
    if (filter := query.get("filter")) is not None:
        request["filter"] = _filter(filter, 0)
    request["order"] = order_of(query.get("order") or {})
    return request | {name: True for name in ("scan", "snapshot") if query.get(name)}


def strings_of(what: str, values: object) -> list[str]:
    """Returns the distinct strings of a list or set."""
    items = _listed(what, values)
    for item in items:
        if not isinstance(item, str):
            raise TypeError(f"{what} has {shown(item)}; pass only strings")
    return list(dict.fromkeys(items))


def _listed(what: str, values: object) -> list[Any]:
    if isinstance(values, str | bytes | Mapping) or not isinstance(values, Iterable):
        raise TypeError(f"{what} is {shown(values)}; pass a list or a set")
    return list(values)


def _members(what: str, conditions: object) -> Mapping[str, object]:
    if not isinstance(conditions, Mapping):
        raise TypeError(
            f'{what} is {conditions!r}; write a dictionary, such as {{"status": "open"}}'
        )
    return conditions


def _conditions(where: object) -> dict[str, Any]:
    members = _members("where", where)
    for name in members.keys() & {"$or", "$and", "$not"}:
        raise TypeError(f"{name} belongs in `filter`, not in `where`")
    return {field: _comparisons(field, wanted) for field, wanted in members.items()}


def _filter(filter: object, depth: int) -> dict[str, Any]:
    if depth > DEPTH_MAX:
        raise ValueError("the filter contains itself, or is nested too deeply")

    def member(name: str, value: object) -> Any:
        if name == "$not":
            return _filter(value, depth + 1)
        if name in ("$or", "$and"):
            return [_filter(part, depth + 1) for part in _listed(name, value)]
        return _comparisons(name, value)

    return {name: member(name, value) for name, value in _members("a filter", filter).items()}


def _comparisons(field: str, wanted: object) -> dict[str, Any]:
    comparisons = wanted if isinstance(wanted, Mapping) else {"eq": wanted}
    if not comparisons:
        raise TypeError(f"the condition for {field} is empty")
    for name, value in comparisons.items():
        if name not in _OPERATORS:
            raise TypeError(
                f"{field}: {name} is not one of {', '.join(_OPERATORS)}; "
                f'a member of a record is "{field}#/NAME"'
            )
        if name == "search" and not isinstance(value, str):
            raise TypeError(f'the search in {field} is {value!r}; pass a text, or "" for all')

    def operands(name: str, value: object) -> Any:
        if name in ("in", "has_any"):
            return [_operand(field, name, one) for one in _listed(f"`{name}` of {field}", value)]
        return _operand(field, name, value)

    return {name: operands(name, value) for name, value in comparisons.items()}


def _operand(field: str, name: str, value: object) -> Any:
    """A browser can cut typed text within an emoji. A search ignores the remaining half."""
    tree = plain(value)
    if not isinstance(tree, str) or not _SURROGATE.search(tree):
        return tree
    if name == "search":
        return _SURROGATE.sub("", tree)
    raise ValueError(f"the condition for {field} has a lone surrogate, in {shown(value)}")


def order_of(order: Mapping[str, str]) -> list[str]:
    if not isinstance(order, Mapping) or not set(order.values()) <= set(_SIGNS):
        raise TypeError(f'order is {order!r}; write a dictionary of fields with "asc" or "desc"')
    return [_SIGNS[direction] + field for field, direction in order.items()]
