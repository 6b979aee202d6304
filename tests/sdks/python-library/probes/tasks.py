import asyncio
import time

from .checks import equal, raises


async def check_tasks_run_by_their_timers(_):
    order = []

    async def note(seconds):
        await asyncio.sleep(seconds)
        order.append(seconds)

    start = time.monotonic()
    await asyncio.gather(note(0.3), note(0))
    equal(order, [0, 0.3])
    assert time.monotonic() - start >= 0.3
    with raises(TimeoutError):
        await asyncio.wait_for(asyncio.sleep(1000), 0.01)
    equal(await asyncio.to_thread(pow, 2, 3), 8)
    equal(await asyncio.to_thread(asyncio.run, asyncio.sleep(0, "own loop")), "own loop")
    asyncio.create_task(asyncio.sleep(1000)).cancel()
    await next(iter(asyncio.as_completed([asyncio.sleep(1000), asyncio.sleep(0)])))


def check_own_loop_and_deadlock(_):
    equal(asyncio.run(asyncio.sleep(0.001, "woken")), "woken")
    with raises(RuntimeError, "deadlock"):
        asyncio.run(asyncio.Event().wait())


async def fail_in_task(_):
    async def look_up():
        return {}["ann"]

    async with asyncio.TaskGroup() as group:
        group.create_task(look_up())


async def forget_task(_):
    asyncio.create_task(asyncio.sleep(1000))  # noqa: RUF006 (the mistake that the call must name)


async def forget_failure(_):
    asyncio.gather(fail_in_task(_))
    await asyncio.sleep(0.01)


async def forget_coroutine(_):
    fail_in_task(_)
