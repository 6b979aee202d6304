"""Connects `emit`, `remote`, `context` and `print` to the current run.

A component imports these interfaces from its host. A worker has those that its protocol offers.
"""

import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any, NoReturn

from .. import host, json_text
from .runs import active_run, current_run


@contextmanager
def connected_to_runs() -> Iterator[None]:
    """The calling thread keeps its interfaces, so that it can go on with unit tests."""
    _copy_to_logs("stdout")
    _copy_to_logs("stderr")

    before = host.imports()
    host.use(_ByThread(before))
    try:
        yield
    finally:
        host.use(before)


def _copy_to_logs(name: str) -> None:
    """Changes the stream itself, because handlers of `logging` keep the one that they got."""
    stream = getattr(sys, name)
    write = stream.write

    def write_and_log(text: str) -> Any:
        written = write(text)
        if run := active_run.get():
            run.log(name, text)
        return written

    if getattr(write, "__module__", None) != __name__:
        stream.write = write_and_log


class _ByThread:
    def __init__(self, before: object) -> None:
        self._before = before
        self._owner = threading.current_thread()

    def __getattr__(self, name: str) -> Any:
        is_owner = threading.current_thread() is self._owner
        return getattr(self._before if is_owner else _INTERFACES, name)


class _Offered(SimpleNamespace):
    def __getattr__(self, name: str) -> NoReturn:
        remedies = {
            "config_store": "a worker gets no configuration of its class; read os.environ",
            "http_types": "a worker sends HTTP requests with any library, such as urllib",
        }
        general = "a worker cannot do this; call a method that does it, with remote(...)"
        raise RuntimeError(remedies.get(name, general))


class _Err(Exception):
    """A call has failed. `value.value` is the JSON text of the method's error, or a problem."""

    def __init__(self, reason: object) -> None:
        self.value = SimpleNamespace(value=reason)


def _call(class_name: str, method: str, payload: bytes, **target: str) -> bytes:
    call = {"class": class_name, "method": method, "arguments": json_text.parse(payload), **target}
    reply = current_run().report(call=call)

    failure = reply.get("failure")
    if failure is None:
        return json_text.write(reply.get("value"))
    if failure["code"] == "function-error":
        raise _Err(json_text.write(failure.get("error")).decode())
    raise _Err(SimpleNamespace(**failure))


def _emit(topic: str, payload: bytes) -> None:
    if not _member("task"):
        raise RuntimeError("only a task can emit; list it in `tasks` of [class.external]")
    try:
        tree = json_text.parse(payload)
    except ValueError:
        raise TypeError("the output of a worker is JSON; emit bytes as base64 text") from None
    current_run().publish(topic, tree)


def _member(name: str) -> Any:
    return current_run().document[name]


def _task() -> object:
    task = _member("task")
    owner = task and SimpleNamespace(class_=_member("class"), id=task["object"])
    return task and SimpleNamespace(**{**task, "owner": owner})


def _user() -> object:
    user = _member("user")
    return user and SimpleNamespace(id=user, claims=json_text.write(_member("claims") or {}))


_INTERFACES = _Offered(
    Err=_Err,
    context=_Offered(
        self=lambda: None,
        invocation_id=lambda: _member("invocation"),
        user=_user,
        calling_class=lambda: _member("calling_class"),
        deadline=lambda: max(0, current_run().deadline - time.monotonic()) * 1000,
        headers=lambda: _member("headers"),
    ),
    events=_Offered(emit=_emit),
    objects=_Offered(
        invoke=lambda to, method, payload: _call(to.class_, method, payload, object=to.id),
        call=_call,
    ),
    tasks=_Offered(current=_task),
    types=_Offered(ObjectRef=lambda class_, id: SimpleNamespace(class_=class_, id=id)),
)
