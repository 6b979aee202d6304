"""One run of a function or task, as in host/src/workers/README.md.

A run is a lease. It is held from the reply to `take` until the host accepts its end, refuses a
request, or stays unreachable. From then on, each use of it raises `RunEnded`.
"""

import functools
import os
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from contextvars import ContextVar
from typing import Any

from .. import json_text
from .requests import NO_ROUTE, RETRY_PAUSE, Send

_HEARTBEAT_SECONDS = 1
# After this time without a request, the host has given the run up.
_SILENCE_SECONDS_MAX = 60
# Without a route, the host sees no token either, and gives the run up after 3 s.
_UNROUTED_REQUESTS_MAX = round(5 / RETRY_PAUSE)
# With more unsent logs and output, the function waits until they are sent.
_UNSENT_BYTES_MAX = 128 << 10
_LINE_CHARACTERS_MAX = 8 << 10


class RunEnded(BaseException):
    """The run was cancelled, has exceeded a limit, or was given to another worker.

    Like `asyncio.CancelledError`, it passes `except Exception`. Clean up in `finally`.
    """


class Lease:
    """Sends the requests of one run to its host."""

    def __init__(self, send: Send, host: str, worker_id: str) -> None:
        self.send = send
        self.id = uuid.uuid4().hex
        self._prefix = f"oprc/runs/{host}/{worker_id}/{self.id}"
        self._last_reply = time.monotonic()
        self._why_ended: str | None = None
        #: whether the function has got `RunEnded`, which it may have caught
        self.has_stopped_function = False

    def request(self, verb: str, payload: bytes = b"") -> Any:
        """Repeats a request until the host answers it. Returns its JSON, or raises `RunEnded`."""
        unrouted = 0
        while True:
            self.check()
            reply = self.send(f"{self._prefix}/{verb}", payload)
            if not reply.code:
                self._last_reply = time.monotonic()
                return json_text.parse(reply.payload)

            unrouted = unrouted + 1 if reply.code == NO_ROUTE else 0
            is_silent = time.monotonic() - self._last_reply > _SILENCE_SECONDS_MAX
            if not reply.is_transient or is_silent or unrouted > _UNROUTED_REQUESTS_MAX:
                self.end(reply.detail)
            else:
                time.sleep(RETRY_PAUSE)

    def end(self, why: str) -> None:
        self._why_ended = self._why_ended or why

    @property
    def is_over(self) -> bool:
        return self._why_ended is not None

    def check(self) -> None:
        """Raises `RunEnded` if the run is known to be over."""
        if self.is_over:
            self.has_stopped_function |= active_run.get() is not None
            raise RunEnded(self._why_ended)


class Run:
    """What a function can do during its run. Any thread can use it."""

    def __init__(self, lease: Lease, document: dict[str, Any]) -> None:
        self.lease = lease
        #: the member `run` of the reply to `take`
        self.document = document
        self.deadline = time.monotonic() + document["timeout_ms"] / 1000
        #: stops the function, if it is `async`
        self.interrupt: Callable[[], object] = lambda: None
        #: the fields that the function has read
        self.read_fields: set[str] = set()
        #: the fields that this attempt itself has set or deleted
        self.replaced_fields: set[str] = set()
        #: what a coroutine has passed to threads, until it is done
        self.thread_work: set[Future[Any]] = set()
        self.has_output = False

        # Held from taking a number for a report until its reply.
        self._reporting = threading.RLock()
        self._reports = 0
        self._wake = threading.Event()

        # Guards the attributes below it.
        self._lock = threading.RLock()
        self._unsent: dict[str, list[object]] = {}
        self._unsent_bytes = 0
        self._partial_lines = {"stdout": "", "stderr": ""}
        self._updates = Counter[str]()

    @functools.cached_property
    def identity(self) -> bytes:
        """What all attempts of this task or call have in common, and no other has."""
        document = self.document
        if task := document["task"]:
            return json_text.write([task["id"]])

        # A client chooses the invocation id, and can use it for different calls.
        call = [document[name] for name in ("class", "function", "user", "arguments")]
        return json_text.write([document["invocation"] or self.lease.id, *call])

    def keep_alive(self) -> None:
        """Sends heartbeats, logs and output until the run is over. It needs a thread of its own."""
        with suppress(RunEnded):
            while True:
                self._wake.wait(_HEARTBEAT_SECONDS)
                self._wake.clear()
                # A nested call can take long, and must not keep the heartbeats back.
                if self._unsent and self._reporting.acquire(blocking=False):
                    try:
                        self.report()
                    finally:
                        self._reporting.release()
                else:
                    self.lease.request("heartbeat")
        self.interrupt()

    def log(self, stream: str, text: str) -> None:
        """Adds printed text. It never raises, because code that cleans up prints too."""
        if self.lease.is_over:
            return

        with self._lock:
            *lines, rest = (self._partial_lines[stream] + text).split("\n")
            self._partial_lines[stream] = rest[:_LINE_CHARACTERS_MAX]

        with suppress(RunEnded):
            for line in lines:
                self._add("logs", {"stream": stream, "text": shortened(line)})

    def publish(self, topic: str, payload: Any) -> None:
        """Adds a piece of a task's output."""
        self.has_output = True
        self._add("output", {"topic": topic, "payload": payload})
        self._wake.set()

    def report(self, **members: object) -> Any:
        """Sends the unsent logs and output with these members. Returns the reply."""
        with self._reporting:
            with self._lock:
                members |= self._unsent
                self._unsent = {}
                self._unsent_bytes = 0

            self._reports += 1
            return self.lease.request("report", json_text.write({"seq": self._reports, **members}))

    def finish(self, end: dict[str, Any]) -> None:
        """Reports the outcome. Raises `RunEnded` if the host no longer wants it."""
        try:
            for stream, rest in self._partial_lines.items():
                if rest:
                    self.log(stream, "\n")
            self.report(end=end)
        finally:
            self.lease.end("its function has returned")
            self._wake.set()

    def count_update(self, field: str) -> int:
        """Returns how many updates of a field the run has begun, with this one."""
        with self._lock:
            self._updates[field] += 1
            return self._updates[field]

    def _add(self, member: str, item: object) -> None:
        self.lease.check()
        with self._lock:
            self._unsent.setdefault(member, []).append(item)
            self._unsent_bytes += len(json_text.write(item))

        if self._unsent_bytes > _UNSENT_BYTES_MAX:
            self.report()


def shortened(text: str) -> str:
    """Returns the beginning of a text, without lone surrogates, which the host cannot parse."""
    return text[:_LINE_CHARACTERS_MAX].encode(errors="backslashreplace").decode()


active_run: ContextVar[Run | None] = ContextVar("active_run", default=None)

if hasattr(os, "register_at_fork"):
    # A child of `multiprocessing` lacks the threads of the session.
    os.register_at_fork(after_in_child=lambda: active_run.set(None))


def current_run() -> Run:
    run = active_run.get()
    if run is None:
        raise RuntimeError(
            "only a function that a worker runs can do this; in a thread of your own, "
            "use asyncio.to_thread or contextvars.copy_context().run"
        )
    return run


def check_cancelled() -> None:
    """Raises `RunEnded` if the result of this run is no longer wanted.

    Python cannot stop a thread, so call it in a long loop. It sends no request. Outside of a run,
    as in a unit test, it does nothing.
    """
    if run := active_run.get():
        run.lease.check()
