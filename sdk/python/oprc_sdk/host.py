"""The interfaces of the package `oprc:odgm`, and those of WASI.

In a unit test, messages, events, signals, deletion and the expiry of fields have no effect, and
tasks do not start. There is no user and no connection. Queries, calls of other objects and HTTP
requests fail. The configuration is the environment of the process.
"""

import contextlib
import os
from collections.abc import Iterator, Sequence
from types import SimpleNamespace
from typing import Any, NoReturn, Protocol


class JsonPage(Protocol):
    """The keys and the values of fields as JSON arrays, and whether more follow.

    `values` is None if one of them is not JSON.
    """

    keys: str
    values: str | None
    more: bool


class Fields(Protocol):
    """The interface `fields`: the state of the running object."""

    def get(self, key: str, /) -> bytes | None: ...
    def set(self, key: str, value: bytes, /) -> None: ...
    def initialize(self, key: str, value: bytes, /) -> None: ...
    def delete(self, key: str, /) -> bool: ...
    def missing(self, keys: list[str], /) -> Sequence[str]: ...
    def get_json(self, prefix: str, keys: list[str], /) -> str | None: ...
    def scan_json(
        self, prefix: str, start: str, end: str | None, reverse: bool, limit: int, /
    ) -> JsonPage: ...
    def collection_size(self, name: str, /) -> int: ...
    def clear_collection(self, name: str, /) -> bool: ...


def use(interfaces: object) -> None:
    """Sets the namespace with the interfaces, and with `Err`, the exception that their functions
    raise.
    """
    global _imports
    _imports = interfaces


def imports() -> Any:
    """Returns the namespace with the interfaces.

    It has no static type, because componentize-py generates the bindings in each build.
    """
    return _imports


@contextlib.contextmanager
def importing() -> Iterator[None]:
    """While the build imports a project, there is no call and no configuration."""
    before = imports()
    use(_NoCall())
    try:
        yield
    finally:
        use(before)


class _NoCall:
    def __getattr__(self, interface: str) -> NoReturn:
        what = "config()" if interface == "config_store" else "this function"
        raise RuntimeError(f"call {what} in a method: the top of a module runs during the build")


def _unavailable(*_: object) -> NoReturn:
    raise RuntimeError(
        "a unit test cannot call other objects; replace the method that makes the call"
    )


def _no_query(*_: object) -> NoReturn:
    raise RuntimeError("a unit test cannot run a query; test this method with oprc_sdk.testing")


def _no_http(*_: object) -> NoReturn:
    raise RuntimeError("a unit test cannot send HTTP requests; replace oprc_sdk.http.request")


def _none(*_: object) -> None:
    return None


_imports: Any = SimpleNamespace(
    Err=type("Err", (Exception,), {}),
    config_store=SimpleNamespace(get=os.getenv),
    connections=SimpleNamespace(
        list=list,
        send_text=_none,
        send_bytes=_none,
        close=_none,
        Receiver_All=_none,
        Receiver_Connection=_none,
    ),
    context=SimpleNamespace(
        self=lambda: SimpleNamespace(class_="UnitTest", id="test"),
        invocation_id=lambda: "test",
        user=_none,
        calling_class=_none,
        deadline=lambda: 10_000,
        headers=list,
    ),
    events=SimpleNamespace(emit=_none),
    fields=SimpleNamespace(expire=_none),
    http_types=SimpleNamespace(
        OutgoingRequest=_no_http, Fields=SimpleNamespace(from_list=_no_http)
    ),
    messages=SimpleNamespace(
        send=_none,
        request=_none,
        cancel=lambda _: False,
        Options=_none,
        Due_Now=_none,
        Due_Delay=_none,
        Due_At=_none,
    ),
    objects=SimpleNamespace(invoke=_unavailable, call=_unavailable, run_query=_no_query),
    tasks=SimpleNamespace(
        start=_none,
        cancel=_none,
        current=lambda: SimpleNamespace(
            owner=SimpleNamespace(id="test"), id="test", key="test", attempt=1
        ),
    ),
    types=SimpleNamespace(ObjectRef=lambda class_, id: SimpleNamespace(class_=class_, id=id)),
    workflows=SimpleNamespace(signal=_none, cancel=_none),
)
