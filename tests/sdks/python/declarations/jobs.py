"""What only Python's tasks and workflows have. `../saga.py` has the scenarios of all SDKs."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import date, timedelta
from decimal import Decimal
from enum import StrEnum
from time import sleep

from oprc_sdk import (
    Cancelled,
    Flow,
    MethodError,
    Outcome,
    current_task,
    http,
    publish,
    request,
    signal,
    socket,
    start_task,
    task,
    workflow,
)

DAY = timedelta(days=1)


class Speed(StrEnum):
    FAST = "fast"


@dataclass
class Parcel:
    due: date
    price: Decimal
    speed: Speed = Speed.FAST


class Late(MethodError):
    def __init__(self, *, days: int) -> None:
        super().__init__({"days": days})


@dataclass
class Jobs:
    log: list[str] = field(default_factory=list)

    @staticmethod
    @task
    async def track(parcel: Parcel | None) -> Parcel:
        if parcel is None:
            raise Late(days=2)
        await asyncio.sleep(0.001)
        publish("owner", current_task().owner)
        socket.broadcast('"sent"')
        return parcel

    def begin(self, parcel: Parcel | None) -> None:
        start_task(self.track, key="track", reply=self.tracked)(parcel)

    def tracked(self, outcome: Outcome[Parcel]) -> None:
        try:
            self.log.append(repr(outcome.value))
        except Late as error:
            self.log.append(f"late by {error.payload['days']}")

    def ask(self) -> None:
        request(self.notify, key="ask", reply=self.notified)("unheard")

    def notified(self, outcome: Outcome[None]) -> None:
        self.log.append(f"{outcome.key}: {outcome.value}")

    def notify(self, name: str, parcel: Parcel | None = None) -> None:
        signal(name, parcel)

    def refuse(self) -> None:
        self.log.append("refused")
        raise Late(days=3)

    def logged(self) -> list[str]:
        return self.log

    @workflow
    async def echo(self, flow: Flow, data: bytes = b"\xff") -> bytes:
        return data

    @workflow
    async def typed(self, flow: Flow) -> str:
        parcel = await flow.signal("parcel", Parcel)
        stepped = flow.step("step", lambda: {parcel.speed: (parcel, {parcel.due})})
        return repr(
            [
                stepped,
                await flow.task("task", self.track, parcel),
                await flow.call("workflow", self.echo),
            ]
        )

    @workflow
    async def errors(self, flow: Flow) -> list[str]:
        caught = []
        try:
            flow.step("step", self.refuse)
        except Late as error:
            caught.append(str(error.payload))
        for step in (
            lambda: flow.call("call", self.refuse),
            lambda: flow.task("task", self.track, None),
            lambda: flow.signal("signal", timeout=DAY),
            lambda: flow.sleep("sleep", 9 * DAY),
        ):
            try:
                await step()
            except (Late, TimeoutError, Cancelled) as error:
                caught.append(type(error).__name__)
        return caught

    @workflow
    async def group(self, flow: Flow) -> None:
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(flow.signal("go", step="abandoned"))
                group.create_task(flow.call("call", self.refuse))
        finally:
            await flow.signal("go")
            self.log.append("finally")

    @workflow
    async def arrivals(self, flow: Flow) -> list[str]:
        order: list[str] = []
        waiting = {asyncio.create_task(flow.signal(name), name=name) for name in "abc"}
        while waiting:
            done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            order += [one.get_name() for one in done]
        return order

    @workflow
    async def wrong(self, flow: Flow, how: str) -> None:
        match how:
            case "timer":
                await asyncio.sleep(0.001)
            case "sleep":
                sleep(0.001)  # noqa: ASYNC251 (the workflow must refuse it)
            case "http":
                http.get("http://127.0.0.1:1")
            case "direct":
                self.echo()
            case "async":
                await flow.step("s", asyncio.sleep, 0)
            case "value":
                flow.step("s", object)
            case "caught":
                with suppress(ZeroDivisionError):
                    flow.step("s", lambda: 1 / 0)
            case "signal":
                await flow.call("send", self.notify, "s")
                await flow.signal("s", Parcel)
