"""What only Python's tasks and workflows have. `../saga.py` has the scenarios of all SDKs."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import date, timedelta
from decimal import Decimal
from enum import StrEnum
from time import sleep

from oprc_sdk import (
    CallError,
    Cancelled,
    Flow,
    MethodError,
    Outcome,
    Step,
    context,
    current_task,
    emit,
    http,
    message,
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
        emit("owner", current_task().owner)
        socket.broadcast("in no event stream")
        emit("state", "sent")
        return parcel

    def begin(self, parcel: Parcel | None) -> None:
        start_task(self.track, key="track", reply=self.tracked)(parcel)

    def tracked(self, outcome: Outcome[Parcel]) -> None:
        try:
            self.log.append(repr(outcome.value))
        except Late as error:
            self.log.append(f"late by {error.payload['days']}")

    def ask(self) -> None:
        message(Jobs, context().id, reply=self.notified, key="ask").notify("unheard")

    def notified(self, outcome: Outcome[None]) -> None:
        self.log.append(f"{outcome.key}: {outcome.value}")

    def notify(self, name: str, parcel: Parcel | None = None) -> None:
        signal(name, parcel)

    def refuse(self) -> None:
        self.log.append("refused")
        raise Late(days=3)

    def note(self, text: str) -> None:
        self.log.append(text)

    def in_set_order(self, letters: str) -> str:
        return "".join(set(letters))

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
    async def loser(self, flow: Flow, how: str) -> None:
        """Ends if the signal `go` is left for the last step."""

        async def listen() -> None:
            await asyncio.gather(flow.signal("go", step="lost"), flow.signal("never"))

        winner = flow.call("winner", self.refuse)
        with suppress(Late):
            match how:
                case "race":
                    await flow.race(listen(), winner)
                case "wait":
                    tasks = [asyncio.create_task(listen()), asyncio.create_task(winner)]
                    await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
                    tasks[1].result()
                case "as_completed":
                    await next(asyncio.as_completed([listen(), winner]))
                case "gather":
                    await asyncio.gather(listen(), winner)
        await flow.signal("go")

    @workflow
    async def until_deadline(self, flow: Flow) -> int:
        async with asyncio.TaskGroup() as group:
            deadline = group.create_task(flow.sleep("deadline", DAY))
            # It loses its race, and the end of the group resumes it.
            await flow.race(group.create_task(flow.signal("end")), flow.call("a", self.note, "a"))
            count = 0
            while await flow.race(deadline, flow.signal("parcel", step=f"parcel {count}")):
                count += 1
        return count

    @workflow
    async def pause(self, flow: Flow) -> None:
        await flow.sleep("pause", DAY)

    @workflow
    async def undoing(self, flow: Flow, how: str) -> None:
        async def undo() -> None:
            with flow.compensate():
                await asyncio.gather(flow.call("slow", self.pause))
            await flow.call("last", self.note, "undone")

        async def book(step: Step[None]) -> None:
            try:
                await step
            except CallError:
                await undo()
                raise

        match how:
            case "finally":
                try:
                    await flow.call("fine", self.notify, "unheard")
                finally:
                    await undo()
                await flow.signal("never")
            case "gather":
                await asyncio.gather(flow.signal("a"), book(flow.signal("b")))
            case "group":
                async with asyncio.TaskGroup() as group:
                    group.create_task(flow.signal("a"))
                    group.create_task(book(flow.signal("b")))
            case "failed group":
                async with asyncio.TaskGroup() as group:
                    group.create_task(book(flow.call("refused", self.refuse)))
                    await flow.signal("never", timeout=DAY / 4)

    @workflow
    async def wrong(self, flow: Flow, how: str) -> None:
        # After its first turn, each mistake pauses a workflow.
        await flow.call("first turn", self.notify, "unheard")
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
            case "timeout":
                with suppress(Exception):
                    await asyncio.wait_for(flow.signal("s"), 1)
            case "dropped":
                flow.sleep("s", DAY)
                await flow.call("early", self.note, "too early")
            case "helper":
                self._mail(flow)
            case "gather":
                asyncio.gather(self._mail(flow))
            case "unchecked":
                await asyncio.wait([asyncio.create_task(flow.call("s", self.refuse))])
            case "captured":
                sizes = []
                flow.step("s", lambda: sizes.append(len(self.log)))
                await flow.signal("go")
            case "escaped":
                escaped = []
                flow.step("s", lambda: escaped.append(self.log))
                escaped[0].append("lost")

    async def _mail(self, flow: Flow) -> None:
        await flow.call("mail", self.note, "mail")
