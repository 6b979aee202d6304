"""Tasks, requests and workflows, for the scenarios that run against all SDKs."""

import asyncio
import urllib.request
from dataclasses import dataclass, field
from datetime import timedelta

from oprc_sdk import (
    CallError,
    Flow,
    MethodError,
    Outcome,
    cancel_task,
    cancel_workflow,
    current_task,
    publish,
    readonly,
    remote,
    request,
    signal,
    start_task,
    task,
    workflow,
)

EDITION = "v1"
MOMENT = timedelta(milliseconds=1)


@task
def work(mode: str) -> str:
    match mode:
        case "ok":
            publish("token", "a")
            publish("token", "b")
            return "done"
        case "refuse":
            raise MethodError("refused")
        case "flaky":
            if current_task().attempt == 1:
                raise RuntimeError("a bug in the first attempt")
            return f"attempt {current_task().attempt}"
    lines = 0
    with urllib.request.urlopen(mode, data=b"") as response:
        for line in response:
            publish("token", line.decode().rstrip("\n"))
            lines += 1
    return str(lines)


@dataclass
class Saga:
    count: int = 0
    log: list[str] = field(default_factory=list)

    def note(self, text: str) -> str:
        if text == "bad":
            raise MethodError("refused")
        self.log.append(text)
        return text

    @readonly
    def notes(self) -> list[str]:
        return self.log

    @readonly
    def total(self) -> int:
        return self.count

    def notify(self, name: str, text: str) -> None:
        signal(name, text)

    def give_up(self) -> None:
        cancel_workflow()

    def begin(self, mode: str) -> None:
        start_task(work, key="job", reply=self.finished)(mode)

    def stop(self) -> None:
        cancel_task("job")

    def ask(self, peer: str, text: str) -> None:
        request(remote(Saga, peer).note, key="ask", reply=self.finished)(text)

    def finished(self, outcome: Outcome[str]) -> None:
        if outcome.error is None:
            self.log.append(f"{outcome.key}:ok:{outcome.value}")
        elif outcome.error.code == "function-error":
            self.log.append(f"{outcome.key}:function-error:{outcome.error.payload}")
        else:
            self.log.append(f"{outcome.key}:{outcome.error.code}")

    @workflow
    async def checkout(self, flow: Flow, peer: str, mode: str, patience: int) -> str:
        other = remote(Saga, peer)
        opened = flow.step("open", self._count)
        await flow.call("reserve", other.note, "reserve")
        try:
            charged = await flow.task("charge", work, mode)
            shipped = await flow.signal("shipped", str, timeout=timedelta(milliseconds=patience))
        except CallError as error:
            await flow.call("release", other.note, "release")
            flow.step("undone", self.log.append, "undone")
            return f"undone:{error.code}"
        flow.step("close", self._count)
        return f"{opened}:{charged}:{shipped}:{EDITION}"

    @workflow
    async def relay(self, flow: Flow, peer: str) -> str:
        await flow.signal("s1")
        flow.set("one", count=self.count + 1, log=[*self.log, EDITION])
        await flow.signal("s2")
        await flow.call("two", remote(Saga, peer).note, EDITION)
        await flow.signal("s3")
        await flow.task("three", work, "ok")
        await flow.signal("s4")
        await flow.sleep("four", MOMENT)
        flow.step("five", self._count)
        return EDITION

    @workflow
    async def fan(self, flow: Flow, peer: str) -> str:
        other = remote(Saga, peer)
        a, b = await asyncio.gather(
            flow.call("a", other.note, "a"), flow.call("b", other.note, "b")
        )
        first = await flow.race(flow.signal("left", str), flow.signal("right", str))
        again = await flow.signal("left", str, step="again")
        return ",".join([a, b, first, again])

    @workflow
    async def wrong(self, flow: Flow, how: str) -> str:
        match how:
            case "twice":
                await flow.sleep("nap", MOMENT)
                await flow.sleep("nap", MOMENT)
            case "loose":
                await flow.sleep("a", MOMENT)
                self.count += 1
                await flow.sleep("b", MOMENT)
            case "uncaught":
                flow.step("mark", self._count)
                await flow.call("bad", self.note, "bad")
            case "own":
                await flow.sleep("a", MOMENT)
                flow.step("mark", self._count)
                raise MethodError("refused")
            case "bug":
                await flow.sleep("a", MOMENT)
                if not EDITION.endswith("2"):
                    raise RuntimeError("a bug in the first edition")
        return "fixed"

    def _count(self) -> int:
        self.count += 1
        return self.count
