"""The parts of a worker that need no mesh. tests/cluster/python_workers has those that do."""

import asyncio
import contextvars
import json
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import date
from pathlib import Path
from unittest import mock

from oprc_sdk import MethodError, config, current_task, emit
from oprc_sdk.worker import Field, Worker
from oprc_sdk.worker.functions import Function
from oprc_sdk.worker.interfaces import connected_to_runs
from oprc_sdk.worker.requests import NO_REPLY, NO_ROUTE, Reply
from oprc_sdk.worker.runs import Lease, Run, RunEnded, active_run
from oprc_sdk.worker.settings import SettingsError, read_settings

ACCEPTED = Reply(b"{}")
COUNT = Field("Sensor", "roof", "count", int)


def new_run(send=None, **members):
    document = {
        "class": "Sensor",
        "arguments": [],
        "headers": {},
        "timeout_ms": 5000,
        "may_write": True,
        "task": {"id": "t", "object": "roof", "key": "k", "attempt": 1},
    }
    return Run(Lease(send, "host", "worker"), document | members)


def end_of(function, send=None, **members):
    run = new_run(send, **members)
    context = contextvars.Context()
    context.run(active_run.set, run)
    with connected_to_runs(), ThreadPoolExecutor() as slot:
        return slot.submit(context.run, Function(function).run, run, None).result()


def crash_of(function, send=None, **members):
    return end_of(function, send, **members)["crash"]["message"]


def read(value, etag):
    return Reply(json.dumps(value).encode(), {"etag": etag})


class StoredField:
    """Answers like a gateway for one field, which no one else writes."""

    def __init__(self):
        self.value = b""
        self.used_keys = set()

    def __call__(self, key, payload=b"", options=None):
        if options is None:
            return ACCEPTED
        if "idempotency-key" not in options:
            return Reply(self.value, {"etag": "etag"}, "" if self.value else "not-found")
        if options["idempotency-key"] in self.used_keys:
            return Reply(code="idempotency-mismatch")

        self.used_keys.add(options["idempotency-key"])
        self.value = payload
        return ACCEPTED


class FunctionTest(unittest.TestCase):
    def test_arguments_are_bound_by_position_or_by_any_spelling(self):
        def year(first_day: date, *later: int) -> int:
            return first_day.year + sum(later)

        self.assertEqual(end_of(year, arguments=["2026-01-01", 1, 2]), {"value": 2029})
        self.assertEqual(end_of(year, arguments={"first-day": "2026-01-01"}), {"value": 2026})
        for arguments, text in [
            ([], "missing a required argument"),
            ([5], "the argument first_day: expected date, found 5"),
            ({"firstDay": "2026-01-01", "first_day": "2026-01-01"}, "given twice"),
        ]:
            self.assertIn(text, end_of(year, arguments=arguments)["invalid"])

    def test_wrong_result_is_a_bug(self):
        def count() -> int:
            return "many"

        self.assertIn("the result of count: expected integer", crash_of(count))

    def test_crash_names_the_line_of_the_worker_and_not_of_a_library(self):
        def parse():
            json.loads("")

        line = parse.__code__.co_firstlineno + 1
        self.assertRegex(crash_of(parse), rf"^JSONDecodeError: .*test_worker.py:{line} in parse\)$")

    def test_own_error_does_not_hide_a_bug_beside_it(self):
        def both():
            raise ExceptionGroup("", [MethodError("no"), KeyError("bug")])

        self.assertEqual(crash_of(both), "KeyError: 'bug'")

    def test_type_without_json_is_refused_at_the_start(self):
        def load(file: Path) -> None: ...

        with self.assertRaisesRegex(TypeError, "the argument file of load"):
            Worker().serve("Sensor")(load)

    def test_what_a_worker_lacks_names_its_remedy(self):
        def in_own_thread():
            with ThreadPoolExecutor() as pool:
                pool.submit(current_task).result()

        def in_thread_of_run():
            return asyncio.run(asyncio.to_thread(current_task)).owner

        self.assertIn("os.environ", crash_of(lambda: config("URL")))
        self.assertIn("only a task", crash_of(lambda: emit("a", 1), task=None))
        self.assertIn("to_thread", crash_of(in_own_thread))
        self.assertEqual(end_of(in_thread_of_run), {"value": "roof"})


@mock.patch("time.sleep", lambda _: None)
class RunTest(unittest.TestCase):
    def test_report_without_a_reply_is_repeated_unchanged(self):
        send = mock.Mock(side_effect=[Reply(code=NO_REPLY), ACCEPTED])
        run = new_run(send)
        run.log("stdout", "one\ntw")
        run.log("stdout", "o")
        run.finish({"value": 1})

        first, second = send.call_args_list
        self.assertEqual(first, second)
        logs = json.loads(first.args[1])["logs"]
        self.assertEqual([line["text"] for line in logs], ["one", "two"])

    def test_run_of_a_lost_host_ends(self):
        with self.assertRaises(RunEnded):
            new_run(lambda *_: Reply(code=NO_ROUTE)).finish({"value": 1})

    def test_write_that_was_delayed_past_the_lease_is_not_repeated(self):
        lost = Reply(code="not-found", detail="the run is over")
        replies = [read(1, "old"), ACCEPTED, Reply(code="version-mismatch"), read(2, "new"), lost]
        send = mock.Mock(side_effect=replies)

        self.assertIn("the run is over", crash_of(lambda: COUNT.set(5), send))
        writes = [call.args[2] for call in send.call_args_list if "/put/" in call.args[0]]
        self.assertEqual([options["if-match"] for options in writes], ["old"])

    def test_each_update_has_its_own_key_in_all_attempts(self):
        def twice():
            for _ in range(2):
                COUNT.update(lambda count: count + 1)

        def keys(stored):
            send = mock.Mock(return_value=read(stored, "etag"))
            end_of(twice, send)
            writes = [call.args[2] for call in send.call_args_list if "/put/" in call.args[0]]
            return {options["idempotency-key"] for options in writes}

        self.assertEqual(len(keys(1)), 2)
        self.assertEqual(keys(1), keys(3))

    def test_write_that_a_later_attempt_erases_is_made_again(self):
        def recount():
            COUNT.delete()
            COUNT.update(lambda count: count + 7, default=0)

        def progress():
            COUNT.set(next(stamps))
            COUNT.set(7)

        stamps = iter(range(3))
        for task in (recount, progress):
            field = StoredField()
            for _ in range(3):
                self.assertEqual(end_of(task, field), {"value": None})
                self.assertEqual(field.value, b"7")

    def test_last_attempt_decides_the_value(self):
        field = StoredField()
        for value in (1, 2, 1):
            end_of(lambda value: COUNT.set(value), field, arguments=[value])
            self.assertEqual(json.loads(field.value), value)

    def test_default_stands_for_a_missing_field_but_not_for_a_missing_class(self):
        no_class = mock.Mock(return_value=Reply(code="not-found", detail="not deployed"))
        self.assertIn("not deployed", crash_of(lambda: COUNT.get(0), no_class))
        self.assertEqual(end_of(lambda: COUNT.get(0), StoredField()), {"value": 0})
        self.assertIn("pass a `default`", crash_of(lambda: COUNT.get(), StoredField()))

    def test_unsafe_writes_are_refused(self):
        send = mock.Mock(return_value=read(1, "etag"))
        self.assertIn("use update", crash_of(lambda: COUNT.set(COUNT.get() + 1), send))
        self.assertIn("a method waits", crash_of(lambda: COUNT.set(1), send, may_write=False))


class SettingsTest(unittest.TestCase):
    def test_errors_name_the_variable(self):
        for variables, text in [
            ({"OPRC_JOIN": "http://localhost:8080"}, "OPRC_JOIN has http"),
            ({"OPRC_JOIN": "tcp/a:1,quic/b:1"}, "quic/b:1 needs .* OPRC_MESH_SECRET_FILE"),
            ({"OPRC_KEY_FILE": "/missing"}, "cannot read OPRC_KEY_FILE"),
        ]:
            with self.assertRaisesRegex(SettingsError, text):
                read_settings(variables)

    def test_modules_of_components_do_not_import_the_worker(self):
        code = "import sys, oprc_sdk.methods; assert 'oprc_sdk.worker' not in sys.modules"
        subprocess.run([sys.executable, "-Bc", code], cwd=Path(__file__).parents[1], check=True)
