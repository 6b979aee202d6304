"""A method that drops asynchronous work fails, and stores nothing."""

import asyncio
import contextlib
import logging
import os
import unittest
import warnings
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any
from unittest.mock import patch

from oprc_sdk.methods import Method
from oprc_sdk.runtime import call_stack, unawaited
from oprc_sdk.runtime.event_loop import EventLoop
from oprc_sdk.state import StateModel

from .memory_fields import MemoryFields

# A package that leaves a task behind, like the reader of a connection.
package: dict[str, Any] = {"asyncio": asyncio}
exec("def connect(): return asyncio.create_task(asyncio.Event().wait())", package)


async def fail() -> None:
    raise ValueError("sold out")


async def forever() -> None:
    await asyncio.Event().wait()


def fail_at_once() -> None:
    raise ValueError("sold out")


async def lose_race() -> None:
    tasks = [asyncio.create_task(forever()), asyncio.create_task(asyncio.sleep(0))]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)


async def take_first() -> None:
    await next(iter(asyncio.as_completed([forever(), asyncio.sleep(0)])))


async def handle_failures() -> None:
    with contextlib.suppress(ValueError):
        await asyncio.gather(fail(), forever(), fail())
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(forever(), 0)
    with contextlib.suppress(ExceptionGroup):
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())
            group.create_task(forever())


async def drop_task() -> None:
    asyncio.ensure_future(forever()).add_done_callback(id)


@dataclass
class Stock:
    orders: int = 0

    async def order(self, case: str) -> None:
        self.orders += 1
        started = STARTED.get(case, AWAITED.get(case))
        assert started
        await started() if case in AWAITED else started()
        for _ in range(5):
            await asyncio.sleep(0)

    def order_blocking(self) -> None:
        self.orders += 1
        asyncio.run(drop_task())


STARTED: dict[str, Callable[[], Any]] = {
    "coroutine": fail,
    "failed task": lambda: asyncio.create_task(fail()),
    "failed gather": lambda: asyncio.gather(fail()),
    "failed callback": lambda: asyncio.get_running_loop().call_soon(fail_at_once),
    "unfinished task": lambda: asyncio.create_task(forever()),
    "unfinished gather": lambda: asyncio.gather(forever()),
    "unfinished callback": lambda: asyncio.get_running_loop().call_later(3600, fail_at_once),
    "finished task": lambda: asyncio.create_task(asyncio.sleep(0)),
    "cancelled task": lambda: asyncio.create_task(forever()).cancel(),
    "task of a package": package["connect"],
}
AWAITED: dict[str, Callable[[], Any]] = {
    "race": lose_race,
    "first": take_first,
    "handled": handle_failures,
}


class UnawaitedTest(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(patch.object(call_stack, "_PREFIX", os.path.dirname(__file__) + os.sep))
        self.enterContext(patch.object(warnings, "_warn_unawaited_coroutine", lambda _: None))
        self.enterContext(patch.object(logging.getLogger("asyncio"), "disabled", True))
        unawaited.watch_coroutines()

    def assert_fails(self, name: str, args: tuple[str, ...], error: str) -> None:
        fields = MemoryFields()
        with self.assertRaisesRegex(RuntimeError, error):
            Method(MODEL, name, str).run(fields, args)
        self.assertEqual(fields.written, [])

    def test_dropped_work_fails_the_method(self) -> None:
        for case, error in {
            "coroutine": r"fail\(\) \(test_unawaited.py:\d+\) was never awaited",
            "failed task": r"fail\(\) \(test_unawaited.py:\d+\) has failed.*sold out",
            "failed gather": "has failed, and nothing has awaited it.*sold out",
            "failed callback": "has failed, and nothing has awaited it.*sold out",
            "unfinished task": "has returned before the asyncio task forever",
            "unfinished gather": "has returned before the asyncio task forever",
            "unfinished callback": "has returned before its callback fail_at_once",
        }.items():
            with self.subTest(case):
                self.assert_fails("order", (case,), error)

    def test_task_that_asyncio_run_cancels_fails_the_method(self) -> None:
        # Only in a component does `asyncio.run` get the loop of the SDK.
        with patch("asyncio.events.new_event_loop", EventLoop):
            self.assert_fails("order_blocking", (), "has returned before the asyncio task forever")

    def test_work_that_has_ended_or_was_given_up_commits(self) -> None:
        for case in ["finished task", "cancelled task", "task of a package", *AWAITED]:
            with self.subTest(case):
                fields = MemoryFields()
                Method(MODEL, "order", str).run(fields, (case,))
                self.assertEqual(fields.texts(), {"orders": "1"})


MODEL = StateModel(Stock)
