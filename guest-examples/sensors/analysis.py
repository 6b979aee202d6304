"""A worker: an ordinary Python process, which runs the task `analyse` of the sensors with numpy."""

import numpy

from app import Analysis
from oprc_sdk import MethodError, current_task
from oprc_sdk.worker import Field, Worker

worker = Worker()


@worker.serve("Sensor")
def analyse() -> Analysis:
    """Fits a line to the readings of the sensor that has started the task."""
    readings = Field("Sensor", current_task().owner, "readings", list[float]).get([])
    if len(readings) < 2:
        raise MethodError("an analysis needs two readings")

    trend, _ = numpy.polyfit(range(len(readings)), readings, deg=1)
    return Analysis(mean=round(float(numpy.mean(readings)), 2), trend=round(trend, 2))


if __name__ == "__main__":
    worker.run()
