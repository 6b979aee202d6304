"""The end of the event loop of an `async` method."""

import asyncio
import unittest
from collections.abc import AsyncIterator

from oprc_sdk.runtime import event_loop


class EventLoopTest(unittest.TestCase):
    def test_prepared_loop_serves_one_call(self) -> None:
        async def method() -> asyncio.AbstractEventLoop:
            return asyncio.get_running_loop()

        event_loop.prepare(1)
        first = event_loop.run(method())
        self.assertTrue(first.is_closed())
        self.assertIsNot(event_loop.run(method()), first)

    def test_remaining_task_is_cancelled(self) -> None:
        async def method() -> asyncio.Task[bool]:
            return asyncio.create_task(asyncio.Event().wait())

        self.assertTrue(event_loop.run(method()).cancelled())

    def test_suspended_generator_is_closed(self) -> None:
        ended = []

        async def numbers() -> AsyncIterator[int]:
            try:
                yield 1
            finally:
                ended.append(True)

        async def method() -> AsyncIterator[int]:
            generator = numbers()
            await anext(generator)
            return generator

        event_loop.run(method())
        self.assertEqual(ended, [True])
