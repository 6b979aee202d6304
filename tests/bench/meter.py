"""Measures the processor time of servers, for the benchmarks in Python."""

import ctypes
import sys
import time

# A server is idle if it uses less than this part of a processor.
IDLE = 0.05
IDLE_SECONDS_MAX = 60


def processor_seconds(*pids: int) -> float:
    """Returns the time that all threads of the processes have used, in user and kernel mode."""
    total = 0.0
    for pid in pids:
        clock = ctypes.c_int()
        if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
            sys.exit(f"error: process {pid} has ended")
        total += time.clock_gettime(clock.value)
    return total


def wait_until_idle(*pids: int, period: float = 1) -> None:
    """Waits for the work that follows writes, such as compactions. `period` is in seconds."""
    for _ in range(round(IDLE_SECONDS_MAX / period)):
        before = processor_seconds(*pids)
        time.sleep(period)
        if processor_seconds(*pids) - before < IDLE * period * len(pids):
            return
    print("warning: a server is still busy, which adds to its times", file=sys.stderr)
