"""What end users reach: the mark `public`, and the method `authorize`."""

import inspect
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, overload

from .classes import F, exported_methods, marks_of, members_of_class, parameters_of, takes_reply
from .context import User

_RULE = "def authorize(self, access: Access) -> bool"


@dataclass(frozen=True)
class Access:
    """The question that the method `authorize` of a class answers.

    ```python
    def authorize(self, access: Access) -> bool:
        return access.user.id in self.members
    ```

    It runs before each public method, on the same state, and only reads. Anything but `True` is a
    refusal, and so is an exception or a change. A class without it admits no users.
    """

    user: User
    """Who calls."""
    method: str
    """The name of the method in Python; `$connect` for opening and keeping a connection."""


@dataclass(frozen=True)
class VisitorAccess:
    """The same question as `Access`, in a class that has a method with `@public(visitors=True)`."""

    user: User | None
    """None for a visitor, who has no token and reaches only the methods with that mark."""
    method: str
    """As in `Access`."""


@overload
def public(method: F, /) -> F: ...
@overload
def public(
    *, visitors: bool = False, asynchronous: bool = False, cancellable: bool = False
) -> Callable[[F], F]: ...
def public(
    method: F | None = None,
    /,
    *,
    visitors: bool = False,
    asynchronous: bool = False,
    cancellable: bool = False,
) -> F | Callable[[F], F]:
    """Opens a method to end users, if `authorize` agrees, and to clients with the scope `call`.

    A static method has no object to ask, so every signed-in user reaches it. With `visitors`, no
    token is needed. `asynchronous` lets users make asynchronous calls of it, and `cancellable` lets
    them cancel those and their workflows. A method that overrides a public one needs its own mark.
    """
    options = {"visitors": visitors, "asynchronous": asynchronous, "cancellable": cancellable}

    def mark(method: F) -> F:
        function: Any = getattr(method, "__func__", method)
        if not inspect.isfunction(inspect.unwrap(function)) or "." not in function.__qualname__:
            raise TypeError("@public is for the methods and static methods of a class")
        function._oprc_public = {name: True for name, is_set in options.items() if is_set}
        return method

    return mark if method is None else mark(method)


def public_marks(member: Any) -> dict[str, Any]:
    """Returns `public` and its options in the section `oprc:classes`, for a member of `vars(cls)`.

    They are empty if it is not public.
    """
    wrapped = (getattr(member, name, None) for name in ("__func__", "fget", "func"))
    function = next(filter(inspect.isfunction, wrapped), member)
    options: dict[str, bool] | None = inspect.getattr_static(function, "_oprc_public", None)
    if options is None:
        return {}
    return {"public": "function" if isinstance(member, staticmethod) else "method", **options}


def has_authorize(cls: type) -> bool:
    """Whether the class defines or inherits `authorize`."""
    return hasattr(cls, "authorize")


def check_access(cls: type) -> None:
    """Raises `TypeError` for a mark or a rule that would not take effect."""
    methods = exported_methods(cls)
    for name, member in members_of_class(cls).items():
        if public_marks(member) and (reason := _why_not_public(cls, name, member, name in methods)):
            raise TypeError(f"{cls.__name__}.{name} cannot have this @public: {reason}")
        if not has_authorize(cls) and inspect.isfunction(member) and _takes_access(cls, name):
            raise TypeError(
                f"{cls.__name__}.{name} takes an Access, but the server only asks `{_RULE}`; "
                "rename it"
            )

    if has_authorize(cls) and not _is_rule(cls):
        raise TypeError(
            f"{cls.__name__}.authorize decides which users may call, so it must be `{_RULE}`, "
            "and only read; if it has another purpose, rename it"
        )


def _why_not_public(cls: type, name: str, member: Any, is_exported: bool) -> str | None:
    if name.startswith("_"):
        return "its name makes it private; remove the underscore or the mark"
    if not is_exported:
        return "clients call only plain and static methods, and no hooks; remove the mark"
    if takes_reply(cls, name):
        return "a client could forge the reply that it takes; remove the mark"
    if "task" in marks_of(getattr(cls, name)):
        return "it is a task; mark the method that starts it"
    is_for_visitors = public_marks(member).get("visitors") and not isinstance(member, staticmethod)
    if is_for_visitors and has_authorize(cls) and _takes(cls, "authorize") == [Access]:
        return (
            "a visitor has no user, but authorize expects one; "
            "write `def authorize(self, access: VisitorAccess)`, whose user can be None"
        )
    return None


def _takes_access(cls: type, name: str) -> bool:
    return _takes(cls, name) in ([Access], [VisitorAccess])


def _takes(cls: type, name: str) -> list[Any]:
    # The annotations of a helper need not be valid at run time.
    with suppress(NameError, TypeError):
        return [one.annotation for one in parameters_of(cls, name)]
    return []


def _is_rule(cls: Any) -> bool:
    is_field = "authorize" in getattr(cls, "__dataclass_fields__", ())
    if is_field or not inspect.isroutine(cls.authorize) or marks_of(cls.authorize) - {"readonly"}:
        return False
    parameters = parameters_of(cls, "authorize")
    return len(parameters) == 1 and all(
        one.annotation in (Access, VisitorAccess, Any) and one.kind <= one.POSITIONAL_OR_KEYWORD
        for one in parameters
    )
