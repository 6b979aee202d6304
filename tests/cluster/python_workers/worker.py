"""The worker of the tests beside it. Its arguments: a class, its own name, and the hold file."""

import asyncio
import logging
import sys
import time
from pathlib import Path

import numpy
from numpy.typing import NDArray
from pydantic import BaseModel, PositiveFloat

from oprc_sdk import MethodError, context, current_task, emit, remote
from oprc_sdk.worker import Field, Worker, check_cancelled

CLASS, NAME, HOLD_FILE = sys.argv[1:]

logging.basicConfig(format="%(message)s")
worker = Worker(capacity=4)
serve = worker.serve(CLASS)


class Web:
    def add(self, by: int) -> None: ...


Web.__name__ = CLASS


class Scale(BaseModel):
    factor: PositiveFloat


def hold() -> None:
    """Keeps the run for as long as the test wants."""
    if Path(HOLD_FILE).exists():
        logging.warning("holding")
    while Path(HOLD_FILE).exists():
        time.sleep(0.02)


@serve
def repeat_text(text: str) -> str:
    return text


@serve
def who() -> list[str | None]:
    hold()
    return [NAME, context().user.id if context().has_user else None]


@serve
def summarise(id: str) -> float:
    mean = Field(CLASS, id, "readings", NDArray[numpy.float32]).get().mean()
    Field(CLASS, id, "mean", float).set(mean)
    Field(CLASS, id, "runs", int).update(lambda runs: runs + 1, default=0)
    Field(CLASS, id, "stale").delete()
    return mean


@serve
async def scaled(values: NDArray[numpy.int64], scale: Scale) -> dict[str, object]:
    await asyncio.sleep(0)
    if not values.size:
        raise MethodError("no values")
    return {"values": values * scale.factor, "second": values[1], "scale": scale}


@serve
def flaky() -> int:
    """Its first attempt fails after all its effects."""

    def spend(balance: int) -> int:
        if balance < 7:
            raise MethodError("not enough")
        return balance - 7

    task = current_task()
    Field(CLASS, task.owner, "balance", int).update(spend, default=10)
    remote(Web, task.owner).add(numpy.int32(5))
    emit("attempt", task.attempt)
    logging.warning("logged in attempt %d", task.attempt)
    assert task.attempt > 1
    return task.attempt


@serve
def endless() -> None:
    try:
        logging.warning("has begun")
        while True:
            check_cancelled()
            time.sleep(0.02)
    finally:
        logging.warning("has cleaned up")


@serve
async def endless_wait() -> None:
    try:
        logging.warning("has begun")
        await asyncio.Event().wait()
    finally:
        logging.warning("has cleaned up")


@serve
def work() -> str:
    task = current_task()
    Field(CLASS, task.owner, "runs", int).update(lambda runs: runs + 1, default=0)
    hold()

    stamp = f"{NAME} {task.attempt}"
    Field(CLASS, task.owner, "stamp", str).set(stamp)
    return stamp


@serve
def encode() -> int:
    logging.warning("encoding")
    hold()
    logging.warning("encoded")
    return current_task().attempt


@serve
def misspelled() -> None:
    pass


worker.run()
