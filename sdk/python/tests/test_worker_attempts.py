"""A worker gets the next attempt of a job after its host has lost the earlier one."""

import asyncio
import json
import queue
import threading
import time
import unittest
from contextlib import contextmanager, suppress
from unittest import mock

from oprc_sdk import current_task, emit
from oprc_sdk.worker import check_cancelled
from oprc_sdk.worker.functions import Function
from oprc_sdk.worker.interfaces import connected_to_runs
from oprc_sdk.worker.requests import Reply
from oprc_sdk.worker.runs import Lease, RunEnded, active_run
from oprc_sdk.worker.slots import Slots

PATIENCE_SECONDS = 30


def wait_until(condition):
    end = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < end, "the condition does not come true"
        time.sleep(0.005)


class Host:
    """Gives out attempts, and knows only the lease of the last one."""

    def __init__(self, slots):
        self.slots = slots
        self.leases = []
        self.logs = []
        self.ends = queue.Queue()
        self._offered = None
        self._holder = None

    def offer(self, attempt, task="t", timeout_ms=3_600_000):
        """Forgets the present run, as a restart does, and has the worker take another."""
        self.forget()
        self._offered = {
            "class": "Film",
            "function": "encode",
            "arguments": [],
            "invocation": "call",
            "user": None,
            "timeout_ms": timeout_ms,
            "task": task and {"id": task, "object": "o", "key": "k", "attempt": attempt},
        }
        self.slots.notice("host")
        wait_until(lambda: self._holder)

    def forget(self):
        self._holder = None
        wait_until(lambda: all(lease.is_over for lease in self.leases))

    def new_lease(self, host):
        self.leases.append(Lease(self._answer, host, "worker"))
        return self.leases[-1]

    def next_end(self):
        return self.ends.get(timeout=PATIENCE_SECONDS)

    def _answer(self, key, payload=b""):
        run, verb = key.split("/")[-2:]
        if verb == "take":
            assert json.loads(payload) == {"protocol": 1}
            self._holder = run
            return Reply(json.dumps({"run": self._offered}).encode())
        if run != self._holder:
            return Reply(code="not-found", detail="the run is over")

        report = json.loads(payload or "{}")
        self.logs += [line["text"] for line in report.get("logs", [])]
        if "end" in report:
            self.ends.put(report["end"])
        return Reply(b"{}")


class AttemptsTest(unittest.TestCase):
    def setUp(self):
        self.enterContext(mock.patch("oprc_sdk.worker.runs._HEARTBEAT_SECONDS", 0.01))
        self.enterContext(mock.patch("oprc_sdk.worker.attempts._CHECK_SECONDS", 0.01))
        self.enterContext(mock.patch("oprc_sdk.worker.slots.say"))

    def work(self):
        """Lasts until the test releases it. Returns how many times it has begun."""
        released = self.released
        self.steps.append("begins")
        released.wait(PATIENCE_SECONDS)
        self.steps.append("ends")
        return self.steps.count("begins")

    @contextmanager
    def first_attempt(self, function, capacity=2, **members):
        self.steps = []
        self.released = threading.Event()
        slots = Slots({("Film", "encode"): Function(function)}, capacity)
        host = Host(slots)
        with connected_to_runs(), slots.serving(host.new_lease):
            try:
                host.offer(1, **members)
                wait_until(lambda: self.steps)
                yield host
            finally:
                self.released.set()

    def end_of_next_attempt(self, host, attempt=2, **members):
        host.offer(attempt, **members)
        wait_until(lambda: any("earlier attempt" in line for line in host.logs))
        self.assertEqual(self.steps, ["begins"])
        self.released.set()
        return host.next_end()

    def assert_runs_again(self, host, **members):
        self.assertEqual(self.end_of_next_attempt(host, **members), {"value": 2})
        self.assertEqual(self.steps, ["begins", "ends", "begins", "ends"])

    def test_refusal_of_the_protocol_is_printed_once(self):
        takes = []

        def refuse(key, payload=b""):
            takes.append(key)
            return Reply(code="invalid", detail="it speaks version 2")

        slots = Slots({}, 1)
        with (
            mock.patch("oprc_sdk.worker.slots.say") as say,
            slots.serving(lambda host: Lease(refuse, host, "worker")),
        ):
            for count in (1, 2):
                slots.notice("h")
                wait_until(lambda count=count: len(takes) == count)
        say.assert_called_once_with("cannot take a run from the host h: it speaks version 2")

    def test_next_attempt_reports_the_value_of_the_running_one(self):
        def encode():
            count = self.work()
            active_run.get().log("stdout", "printing after the loss does not disturb it\n")
            return count

        with self.first_attempt(encode) as host:
            self.assertEqual(self.end_of_next_attempt(host), {"value": 1})

    def test_value_waits_for_the_next_attempt(self):
        with self.first_attempt(self.work, capacity=1) as host:
            host.forget()
            self.released.set()
            host.offer(2)
            self.assertEqual(host.next_end(), {"value": 1})

    def test_only_as_many_values_as_slots_are_kept(self):
        with self.first_attempt(self.work, capacity=1) as host:
            host.forget()
            first, self.released = self.released, threading.Event()
            first.set()
            host.offer(1, task="other")
            host.forget()
            self.released.set()
            host.offer(2)
            self.assertEqual(host.next_end(), {"value": 3})

    def test_other_task_does_not_wait(self):
        with self.first_attempt(self.work) as host:
            host.offer(1, task="other")
            wait_until(lambda: self.steps == ["begins", "begins"])

    def test_waiting_attempt_that_is_lost_frees_its_slot(self):
        with self.first_attempt(self.work) as host:
            host.offer(2)
            self.assert_runs_again(host, attempt=3)

    def test_call_of_a_function_runs_again(self):
        with self.first_attempt(self.work, task=None) as host:
            self.assert_runs_again(host, task=None)

    def test_task_runs_again_after_an_attempt_elsewhere(self):
        with self.first_attempt(self.work) as host:
            self.assert_runs_again(host, attempt=3)

    def test_task_runs_again_after_its_time_limit(self):
        with self.first_attempt(self.work, timeout_ms=0) as host:
            self.assert_runs_again(host)

    def test_task_runs_again_after_output_a_failure_or_a_caught_stop(self):
        def with_output():
            emit("progress", 0)
            return self.work()

        def failing():
            count = self.work()
            assert current_task().attempt > 1
            return count

        def catching():
            count = self.work()
            with suppress(RunEnded):
                check_cancelled()
            return count

        async def in_thread():
            return await asyncio.to_thread(self.work)

        async def catching_in_thread():
            with suppress(asyncio.CancelledError):
                return await in_thread()

        for function in (with_output, failing, catching, in_thread, catching_in_thread):
            with self.subTest(function.__name__), self.first_attempt(function) as host:
                self.assert_runs_again(host)
