"""Reads and writes state through a gateway, with the keys of gateway/src/zenoh_api/README.md.

A gateway knows nothing of runs, so each write has three steps:

1. It reads the field with the object's ETag.
2. It sends a heartbeat, which fails if the run is over.
3. It writes, on the condition that the ETag still holds.

So even a write that is delayed for long applies only to the state that the object had while the run
held its lease.

`set` and `delete` are idempotent, so each attempt makes them. An update has the same idempotency
key in all attempts, unless its attempt has replaced the field, and so erased the earlier updates.
Only a write that takes effect uses up its key, so `idempotency-mismatch` means that it was made.
"""

import hashlib
import json
import random
import time
import uuid
from collections.abc import Callable
from typing import Any, Generic, TypeVar, overload
from urllib.parse import quote

from .. import json_text
from ..codec import passing
from ..errors import CallError, ValueMismatch
from ..field_map import text_of, value_of
from ..values import codec_of
from .requests import NO_ROUTE, RETRY_PAUSE, Reply
from .runs import Run, current_run

T = TypeVar("T")
D = TypeVar("D")

_CONFLICTS_MAX = 100
# Enough for an election, or for the restart of a gateway.
_RETRIES_MAX = 100
_TIMEOUT_MS = 10_000
# No object meets this condition, so such a write only asks whether its key is used up.
_NEVER = {"if-match": "*", "if-none-match": "*"}
_NO_DEFAULT: Any = object()

_REMEDIES = {
    NO_ROUTE: "; fields need a gateway that has a link to the endpoint in OPRC_JOIN",
    "unauthenticated": "; give the worker an API key in OPRC_KEY_FILE",
    "version-mismatch": "; the object changes too often, so call a method of it instead",
}


class Field(Generic[T]):
    """A field of an object, such as an attribute of a class in Python or TypeScript.

    ```python
    Field("Sensor", "roof", "analyses", int).update(lambda count: count + 1, default=0)
    ```

    Each write is a turn of its own, which stands if the function fails later. None is made after
    the run has ended, and an update counts once even if its task runs again. The methods raise
    `CallError`.
    """

    @overload
    def __init__(self, class_name: str, id: str, name: str, kind: type[T]) -> None: ...
    @overload
    def __init__(
        self: "Field[Any]", class_name: str, id: str, name: str, kind: object = Any
    ) -> None: ...
    def __init__(self, class_name: str, id: str, name: str, kind: object = Any) -> None:
        """`kind` is the type that the class declares for the field."""
        if not (class_name and id and name):
            raise ValueError("a field needs a class, an id and a name that are not empty")

        self._class_name = quote(class_name, safe="")
        self._name = name
        self._title = f"the field {name} of {class_name}/{id}"
        self._codec = codec_of(kind)
        self._class_key = f"oprc/api/{self._class_name}"
        self._listing = f"objects/{quote(id, safe='')}/fields"
        self._path = f"{self._listing}/{quote(name, safe='')}"

    @overload
    def get(self) -> T: ...
    @overload
    def get(self, default: D) -> T | D: ...
    def get(self, default: Any = _NO_DEFAULT) -> Any:
        """Returns the value. Without `default`, a missing field has the code `not-found`."""
        run = current_run()
        run.read_fields.add(self._title)

        reply = self._request(run, self._path, expected=("not-found",))
        return self._value(reply, default)

    def set(self, value: T) -> None:
        """Stores a value that does not depend on the present one."""
        if self._title in current_run().read_fields:
            raise RuntimeError(
                f"get and then set of {self._title} could lose a concurrent write, "
                "or be applied twice; use update(lambda old: new)"
            )

        self._replace("put", self._text(value))

    def update(self, change: Callable[[T], T], default: T = _NO_DEFAULT) -> None:
        """Stores `change(value)`, or `change(default)` if the field is missing.

        If the object changes meanwhile, `change` runs again. So it should only compute.
        """
        default_text = None if default is _NO_DEFAULT else self._text(default)

        def changed(read: Reply) -> bytes:
            # `change` may modify its argument, so each call gets a new copy of the default.
            found = Reply(default_text) if read.code and default_text else read
            return self._text(change(self._value(found, _NO_DEFAULT)))

        self._write("put", self._key_of_update(current_run()), changed)

    def delete(self) -> None:
        """Deletes the field, if it exists."""
        self._replace("delete", b"")

    def _replace(self, verb: str, payload: bytes) -> None:
        self._write(verb, uuid.uuid4().hex, lambda _: payload)
        current_run().replaced_fields.add(self._title)

    def _key_of_update(self, run: Run) -> str:
        if self._title in run.replaced_fields:
            return uuid.uuid4().hex

        field = f"{self._class_key}/{self._path}"
        digest = hashlib.sha256(run.identity + field.encode())
        return f"{digest.hexdigest()}-{run.count_update(field)}"

    def _write(self, verb: str, key: str, payload_for: Callable[[Reply], bytes]) -> None:
        run = current_run()
        if not run.document["may_write"]:
            raise RuntimeError(
                f"cannot write {self._title}, because a method waits for this function; "
                "return the value, or make the function a task"
            )

        path = f"{verb}/{self._path}"
        expected = ("version-mismatch", "idempotency-mismatch")

        def send(payload: bytes, condition: dict[str, str]) -> Reply:
            options = {"idempotency-key": key, **condition}
            return self._request(run, path, payload, options, expected, is_write=True)

        for conflicts in range(_CONFLICTS_MAX):
            read, condition = self._read_with_condition(run)
            try:
                payload = payload_for(read)
            except Exception:
                # It may have failed on the result of its own earlier attempt.
                if send(b"null", _NEVER).code == "idempotency-mismatch":
                    return
                raise

            if verb == "delete" and read.code:
                return
            written = send(payload, condition)
            if written.code != "version-mismatch":
                return
            time.sleep(random.SystemRandom().uniform(0, 0.005 * conflicts))
        raise self._error(written)

    def _read_with_condition(self, run: Run) -> tuple[Reply, dict[str, str]]:
        """Returns the field, and the options of a write that fails if its object has changed."""
        while True:
            read = self._request(run, self._path, expected=("not-found",))
            if not read.code:
                return read, {"if-match": read.metadata["etag"]}

            options = {"prefix": self._name, "limit": 1}
            page = self._request(run, self._listing, options=options, expected=("not-found",))
            if page.code:
                return read, {"if-none-match": "*"}
            if all(item["key"] != self._name for item in json.loads(page.payload)["items"]):
                return read, {"if-match": page.metadata["etag"]}

    def _request(
        self,
        run: Run,
        path: str,
        payload: bytes = b"",
        options: dict[str, Any] | None = None,
        expected: tuple[str, ...] = (),
        is_write: bool = False,
    ) -> Reply:
        """Repeats a request while it may succeed. Raises for a code that is not `expected`."""
        options = {
            "timeout-ms": _TIMEOUT_MS,
            "traceparent": run.document["headers"].get("traceparent"),
            **(options or {}),
        }

        for _ in range(_RETRIES_MAX):
            run.lease.check()
            if is_write:
                run.lease.request("heartbeat")

            reply = run.lease.send(f"{self._class_key}/{path}", payload, options)
            if reply.code == "not-found":
                # A missing class has the same code, and must not count as a missing field.
                declared = run.lease.send(f"oprc/declared/{self._class_name}")
                if declared.code == "not-found":
                    raise self._error(reply)
            if not reply.code or reply.code in expected:
                return reply
            if not reply.is_transient and reply.code not in ("no-quorum", "deadline"):
                break
            time.sleep(RETRY_PAUSE)
        raise self._error(reply)

    def _value(self, read: Reply, default: Any) -> Any:
        if not read.code:
            return value_of(self._name, self._codec, read.payload)
        if default is _NO_DEFAULT:
            raise CallError(self._title, read.code, "it does not exist; pass a `default`")
        return default

    def _text(self, value: Any) -> bytes:
        try:
            return text_of(self._name, self._codec, value)
        except ValueMismatch as mismatch:
            # A value such as numpy's `float32` becomes one of the declared type first.
            try:
                tree = json_text.parse(json_text.write(passing(self._codec.encode, value)))
            except ValueMismatch:
                raise mismatch from None
        return text_of(self._name, self._codec, passing(self._codec.decode, tree))

    def _error(self, reply: Reply) -> CallError:
        return CallError(self._title, reply.code, reply.detail + _REMEDIES.get(reply.code, ""))
