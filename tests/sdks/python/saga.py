"""Tasks, replies and workflows, for the scenarios that run against all SDKs."""

import asyncio
import itertools
import random
import urllib.request
import uuid
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Protocol

from oprc_sdk import (
    CallError,
    Flow,
    MethodError,
    Outcome,
    Step,
    cancel_task,
    cancel_workflow,
    config,
    context,
    current_task,
    emit,
    external,
    message,
    readonly,
    remote,
    signal,
    start_task,
    task,
    workflow,
)

EDITION = "v1"
MOMENT = timedelta(milliseconds=1)
DAY_MS = 86_400_000
IS_NEW = EDITION.endswith("2")


class Workers(Protocol):
    def shout_now(self, text: str, times: int) -> str: ...
    def shout_later(self, text: str, times: int) -> str: ...


workers = external(Workers)


@task
def work(mode: str) -> str:
    match mode:
        case "ok":
            emit("token", "a")
            emit("token", "b")
            return "done"
        case "refuse":
            raise MethodError("refused")
        case "flaky":
            fail_in_first_attempt()
            return f"attempt {current_task().attempt}"
        case "bug":
            if not IS_NEW:
                raise RuntimeError("a bug in the first edition")
            return "fixed"
        case "id":
            emit("token", current_task().id)
            fail_in_first_attempt()
            return current_task().id
    if mode.startswith("pay "):
        return pay(mode.removeprefix("pay "))
    if mode.startswith("ask "):
        return ask(mode.removeprefix("ask "))
    lines = 0
    with urllib.request.urlopen(mode, data=b"") as response:
        for line in response:
            emit("token", line.decode().rstrip("\n"))
            lines += 1
    return str(lines)


def ask(url: str) -> str:
    with urllib.request.urlopen(url, data=b"") as response:
        if response.read().startswith(b"no"):
            raise MethodError("refused")
    return "agreed"


def pay(url: str) -> str:
    for person in ("ann", "bob") if current_task().attempt == 1 else ("bob", "ann"):
        with urllib.request.urlopen(f"{url}/{person}", data=b"") as response:
            response.read()
    fail_in_first_attempt()
    return "paid"


def fail_in_first_attempt() -> None:
    if current_task().attempt == 1:
        raise RuntimeError("a bug in the first attempt")


def stamp() -> str:
    return f"{round(datetime.now(UTC).timestamp() * 1000)} {random.random()} {uuid.uuid4()}"


def old_quote() -> int:
    return 1


def new_quote() -> str:
    return "one"


async def first_by_asyncio(*steps: Step[str]) -> str:
    tasks = [asyncio.create_task(step) for step in steps]
    done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    return done.pop().result()


@dataclass
class Saga:
    count: int = 0
    log: list[str] = field(default_factory=list)
    ballast: list[str] = field(default_factory=list)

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
        message(Saga, peer, reply=self.finished, key="ask").note(text)

    def begin_external(self, text: str) -> None:
        start_task(workers.shout_later, key="job", reply=self.finished)(text, 2)

    def call_external(self, text: str) -> str:
        return workers.shout_now(text, times=2)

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
            flow.step("undone", self.note, "undone")
            return f"undone:{error.code}"
        flow.step("close", self._count)
        return f"{opened}:{charged}:{shipped}:{EDITION}"

    @workflow
    async def relay(self, flow: Flow, peer: str) -> str:
        await flow.signal("s1")
        flow.step("one", lambda: (self._count(), self.note(EDITION)))
        await flow.signal("s2")
        text = flow.step("edition", lambda: EDITION)
        await flow.call("two", remote(Saga, peer).note, text)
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
                if not IS_NEW:
                    raise RuntimeError("a bug in the first edition")
                return "fixed"
            case "read":
                count = self.count  # the stale read
                await flow.sleep("a", MOMENT * count)
            case "config":
                config("LIMIT")
                await flow.sleep("a", MOMENT)
            case "unawaited":
                flow.task("mail", work, "ok")
            case "forgotten":
                asyncio.create_task(flow.task("mail", work, "refuse"))  # noqa: RUF006 (the mistake)
                await flow.signal("go")
            case "abandoned":
                flow.signal("never").abandon()
                return "abandoned"
            case "misfit":
                await flow.signal("go", int)
        return "unnoticed"

    @workflow
    async def limited(self, flow: Flow, mode: str, attempts: int, timeout: int) -> str:
        charge = flow.task("charge", work, mode)
        return await charge.limit(attempts=attempts, timeout=timedelta(milliseconds=timeout))

    @workflow
    async def outsourced(self, flow: Flow, text: str) -> str:
        return await flow.task("shout", workers.shout_later, text, 2)

    @workflow
    async def replayed(self, flow: Flow, peer: str) -> str:
        before = stamp()
        print("before the wait")
        first = ",".join([before, flow.step("inside", stamp), stamp()])
        await flow.call("first", remote(Saga, peer).note, first)

        await flow.signal("go")
        print("after the wait")
        second = stamp()
        await flow.call("second", remote(Saga, peer).note, second)
        return f"{first},{second}"

    @workflow
    async def changed(self, flow: Flow, peer: str, how: str) -> str:
        note = remote(Saga, peer).note
        match how:
            case "arguments":
                await flow.call("charge", note, EDITION)
            case "shape":
                try:
                    flow.step("quote", new_quote if IS_NEW else old_quote)
                except BaseException:
                    return "caught"
            case "unknown" if IS_NEW:
                await flow.call("pay", note, "charge")
            case "renamed" if IS_NEW:
                flow.renamed("charge", "pay")
                await flow.call("pay", note, "charge")
            case "removed" if IS_NEW:
                flow.removed("charge")
            case "patched":
                if IS_NEW and flow.patched("audit"):
                    await flow.call("audit", note, "audit")
            case _:
                await flow.call("charge", note, "charge")
        await flow.signal("go")
        return EDITION

    @workflow
    async def rounds(self, flow: Flow, how: str, left: int) -> str:
        await flow.signal("go")
        for index in range(2):
            job = await flow.signal("job", str, step=f"take {index}")
            flow.step(f"do {index}", self.note, job)
        if left == 1:
            return flow.id
        if how == "new":
            flow.continue_as_new(how, left - 1)
        message(Saga, context().id).rounds(how, left - 1)
        return "handed over"

    @workflow
    async def approval(self, flow: Flow, how: str) -> str:
        race = first_by_asyncio if how == "native" else flow.race
        reused = flow.signal("approve", str) if how == "reused" else None
        for index in itertools.count():
            approve = reused or flow.signal("approve", str, step=f"approve {index}")
            # A reminder has no text.
            if text := await race(approve, flow.signal("remind", str, step=f"remind {index}")):
                break
            await flow.signal("resume", step=f"resume {index}")
        return f"{index}:{text}"

    @workflow
    async def parent(self, flow: Flow, peer: str) -> str:
        try:
            return await flow.call("child", remote(Saga, peer).checkout, context().id, "ok", DAY_MS)
        except CallError as error:
            return f"child:{error.code}"

    @workflow
    async def refund(self, flow: Flow, url: str, how: str) -> str:
        async def undo() -> None:
            await flow.task("refund", work, url)

        if how == "explicit":
            with flow.compensate():
                await undo()
        else:
            try:
                await flow.task("charge", work, "refuse")
            except CallError:
                await undo()
        flow.step("refunded", self.note, "refunded")
        await flow.signal("never")
        return "unnoticed"

    @workflow
    async def order(self, flow: Flow, url: str, how: str) -> str:
        trail = []

        async def run(name: str, is_interruptible: bool = False) -> None:
            step = flow.task(name, work, f"ask {url}")
            await (step.interruptible() if is_interruptible else step)
            trail.append(name)

        try:
            await run("card")
        except CallError:
            await run("fallback")
        try:
            if how == "waits":
                await flow.signal("packed")
            await run("ship", how == "interruptible")
        except CallError as error:
            trail.append(error.code)
            await run("refund")
            with flow.compensate():
                await flow.sleep("veto", MOMENT)
            await run("release")
        finally:
            await run("unlock")
        return ",".join(trail)

    @workflow
    async def siblings(self, flow: Flow) -> str:
        try:
            await asyncio.gather(flow.task("a", work, "refuse"), flow.signal("never"))
        except CallError as error:
            return error.code
        return "unnoticed"

    @workflow
    async def long(self, flow: Flow, steps: int, size: int) -> str:
        def advance() -> str:
            self.count += 1
            return "x" * size

        flow.set("fill", ballast=["x" * 100] * 1000)
        total = sum(len(flow.step(str(index), advance)) for index in range(steps))
        await flow.signal("go")
        return str(total)

    @workflow
    async def row(self, flow: Flow, tasks: int, rounds: int) -> str:
        for index in range(tasks):
            await flow.task(f"task {index}", work, "ok")
        counts = []
        for index in range(rounds):
            await flow.signal("go", step=f"go {index}")
            counts.append(str(flow.step(f"count {index}", self._count)))
        return ",".join(counts)

    @workflow
    async def grind(self, flow: Flow, pages: int, rounds: int) -> str:
        for index in range(16):
            flow.step(f"step {index}", self._count)
        for index in range(pages):
            await flow.sleep(f"page {index}", timedelta(milliseconds=1))
            for _ in range(rounds):
                pass
        while IS_NEW:
            pass
        return await flow.signal("go", str)

    def _count(self) -> int:
        self.count += 1
        return self.count
