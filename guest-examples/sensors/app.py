"""Digital twins of temperature sensors, and the alerts of a plant."""

from dataclasses import dataclass, field
from datetime import timedelta
from enum import StrEnum, auto
from typing import Protocol

from oprc_sdk import (
    FieldMap,
    Flow,
    MethodError,
    context,
    external,
    message,
    readonly,
    timer,
    workflow,
)

ABSOLUTE_ZERO = -273.15
READINGS_MAX = 100


class State(StrEnum):
    NEW = auto()
    NORMAL = auto()
    COLD = auto()
    HOT = auto()
    SILENT = auto()


@dataclass
class Analysis:
    mean: float
    trend: float
    """The change from one reading to the next."""


class Workers(Protocol):
    """What analysis.py runs, because numpy has no WebAssembly build."""

    def analyse(self) -> Analysis: ...


workers = external(Workers)


@dataclass
class Sensor:
    """The twin of a sensor. Its id begins with the plant, such as `north:oven`."""

    readings: list[float] = field(default_factory=list)
    analysis: Analysis | None = None
    current: State = State.NEW
    lowest: float = 0.0
    highest: float = 80.0
    silent_after_s: int = 600

    def report(self, celsius: float) -> State:
        """Stores a reading."""
        if not celsius >= ABSOLUTE_ZERO:
            raise MethodError(f"{celsius} is below absolute zero")
        self.readings = [*self.readings, celsius][-READINGS_MAX:]
        return self._assess(celsius)

    def configure(self, lowest: float, highest: float, silent_after_s: int) -> State:
        """Sets the normal range, and the time without a reading after which it counts as silent."""
        if not lowest < highest:
            raise MethodError(f"{lowest} is not below {highest}")
        self.lowest = lowest
        self.highest = highest
        self.silent_after_s = silent_after_s
        return self._assess(self.readings[-1]) if self.readings else self.current

    @workflow
    async def inspect(self, flow: Flow) -> Analysis:
        """Has a worker analyse the readings, and stores the result."""
        self.analysis = await flow.task("analyse", workers.analyse)
        return self.analysis

    def miss(self) -> None:
        """A timer calls it if there was no reading for too long."""
        self._change(State.SILENT)

    @readonly
    def state(self) -> State:
        return self.current

    def _assess(self, celsius: float) -> State:
        # replaces the timer of the last reading
        timer(self, "silence", delay=timedelta(seconds=self.silent_after_s)).miss()
        if celsius < self.lowest:
            self._change(State.COLD)
        elif celsius > self.highest:
            self._change(State.HOT)
        else:
            self._change(State.NORMAL)
        return self.current

    def _change(self, state: State) -> None:
        """Tells the plant about a new state.

        The message is sent if this method succeeds, and arrives exactly once.
        """
        if state == self.current:
            return
        self.current = state
        sensor = context().id or ""
        message(Alerts, sensor.split(":")[0]).update(sensor, state)


@dataclass
class Alerts:
    """The alerts of a plant."""

    sensors: FieldMap[State] = field(default_factory=FieldMap)

    def update(self, sensor: str, state: State) -> None:
        """Stores the state of a sensor, which is an alert unless it is normal."""
        if state == State.NORMAL:
            self.sensors.pop(sensor, None)
        else:
            self.sensors[sensor] = state

    @readonly
    def active(self) -> list[str]:
        """Returns the sensors that need attention, such as `north:oven is hot`."""
        return [f"{sensor} is {state}" for sensor, state in self.sensors.items()]
