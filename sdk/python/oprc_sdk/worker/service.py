"""The functions of a worker, and its start and stop."""

import os
import re
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, TypeVar

from ..names import letters
from .functions import Function
from .interfaces import connected_to_runs
from .runs import Lease
from .settings import SettingsError, read_settings
from .slots import Slots, say, started

if TYPE_CHECKING:
    from .membership import Membership

F = TypeVar("F", bound=Callable[..., Any])

_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
# How long a test waits for its worker.
_START_SECONDS = 30


class Worker:
    """Serves external functions and tasks."""

    def __init__(self, *, capacity: int = 8) -> None:
        """`capacity` is the number of runs at once. Use 1 for code that is not thread-safe."""
        if not isinstance(capacity, int) or capacity < 1:
            raise ValueError("the capacity of a worker is an integer of at least 1")
        self._capacity = capacity
        self._functions: dict[tuple[str, str], Function] = {}

    def serve(self, class_name: str) -> Callable[[F], F]:
        """Marks a function whose name is in `[class.external]` of this class.

        The manifest says whether it is a function or a task. It may be `async`. Its annotations
        check and convert its arguments and its result, and can also be arrays of numpy and models
        of pydantic 2. The function itself stays as it is, so a unit test can call it.
        """
        if not isinstance(class_name, str) or not re.fullmatch(r"[\w-]+", class_name):
            raise TypeError('name the class of the function: @worker.serve("Sensor")')

        def register(function: F) -> F:
            key = (class_name, letters(function.__name__))
            if key in self._functions:
                raise TypeError(f"the worker serves {class_name}.{function.__name__} already")
            self._functions[key] = Function(function)
            return function

        return register

    def run(self) -> None:
        """Serves until SIGTERM or Ctrl-C, and then finishes the runs that have begun.

        A second signal ends the process at once. So does a wrong setting. While the cluster cannot
        be reached, the worker prints why, and keeps trying.

        | variable | meaning |
        | --- | --- |
        | `OPRC_JOIN` | endpoints of hosts or routers; by default `tcp/127.0.0.1:7447` |
        | `OPRC_CLUSTER` | the name of the cluster, if it has one |
        | `OPRC_MESH_SECRET_FILE` or `OPRC_MESH_SECRET` | the mesh secret |
        | `OPRC_KEY_FILE` or `OPRC_KEY` | the API key for `Field`, if the gateways need one |
        | `OPRC_ZENOH_CONFIG` | a Zenoh configuration, for your own certificates |
        """
        for number in _STOP_SIGNALS:
            signal.signal(number, _restore_signals)
        if hasattr(os, "register_at_fork"):
            # `multiprocessing` ends its children with SIGTERM.
            os.register_at_fork(after_in_child=_restore_signals)

        try:
            with self._serving(os.environ):
                # A handler cannot set an event: it may have interrupted the holder of its lock.
                while signal.getsignal(signal.SIGTERM) != signal.SIG_DFL:
                    time.sleep(0.1)
                say("stopping after the present runs; a second signal stops at once")
        except SettingsError as error:
            sys.exit(f"error: {error}")

    @contextmanager
    def running(self, *, join: str | None = None) -> Iterator[None]:
        """Serves in the background during a block: `with worker.running(join=oprc.mesh):`.

        `join` replaces `OPRC_JOIN`. The block begins when all functions are announced. Raises
        `TimeoutError` with the obstacle if that takes 30 seconds.
        """
        variables = {**os.environ, "OPRC_JOIN": join} if join else os.environ
        with self._serving(variables) as membership:
            if not membership.is_complete.wait(_START_SECONDS):
                raise TimeoutError("\n".join(membership.status))
            yield

    @contextmanager
    def _serving(self, variables: Mapping[str, str]) -> Iterator["Membership"]:
        if not self._functions:
            raise SettingsError('the worker has no function; mark one with @worker.serve("CLASS")')
        settings = read_settings(variables)

        # Unit tests of the functions work without the packages that these modules need.
        try:
            from .connection import Connection
            from .membership import Membership
        except ModuleNotFoundError as error:
            remedy = "pip install 'eclipse-zenoh~=1.10.2' cryptography"
            raise SettingsError(f"a worker needs the module {error.name}; {remedy}") from None

        functions = dict(self._functions)
        slots = Slots(functions, self._capacity)
        connection = Connection(settings, slots.notice)
        membership = Membership(connection, functions, self._capacity)

        def new_lease(host: str) -> Lease:
            return Lease(connection.send, host, connection.worker_id)

        stop = threading.Event()
        maintainer = started(lambda: membership.maintain(stop))
        try:
            with connected_to_runs(), slots.serving(new_lease):
                yield membership
        finally:
            stop.set()
            maintainer.join()


def _restore_signals(*_: object) -> None:
    for number in _STOP_SIGNALS:
        signal.signal(number, signal.SIG_DFL)
