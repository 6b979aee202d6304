"""Keeps a worker on the mesh, and announces those of its functions that the manifests declare."""

import json
import threading

from ..names import letters
from .connection import Connection
from .slots import Functions, say

_CHECK_SECONDS = 1


class Membership:
    """A server can start after its workers, and a deployment can come later still. So no obstacle
    ends a worker: it says what it waits for, and checks again.
    """

    def __init__(self, connection: Connection, functions: Functions, capacity: int) -> None:
        self._connection = connection
        self._functions = functions
        self._capacity = capacity
        #: the external names of each class, as a host has last reported them
        self._declared: dict[str, list[str]] = {class_name: [] for class_name, _ in functions}
        #: what the last check has found
        self.status: list[str] = []
        #: set once all functions are announced
        self.is_complete = threading.Event()

    def maintain(self, stop: threading.Event) -> None:
        """Checks until `stop` is set, and prints each change."""
        try:
            while not stop.is_set():
                status = self._check()
                for line in status:
                    if line not in self.status:
                        say(line)
                self.status = status
                stop.wait(_CHECK_SECONDS)
        finally:
            self._connection.close()

    def _check(self) -> list[str]:
        if not self._connection.is_linked:
            try:
                self._connection.open()
            except ConnectionError as error:
                return [f"waiting: {error}"]

        obstacles = {class_name: self._refresh(class_name) for class_name in self._declared}
        status = [f"waiting: {text}" for text in dict.fromkeys(obstacles.values()) if text]

        names: set[str] = set()
        for (class_name, wanted), function in self._functions.items():
            declared = self._declared[class_name]
            found = {f"{class_name}/{name}" for name in declared if letters(name) == wanted}
            names |= found
            if not found and not obstacles[class_name]:
                status.append(
                    f"waiting: {class_name} does not declare {function.name}; add it to "
                    f"[class.external] in oprc.toml (it has {', '.join(declared) or 'nothing'})"
                )

        self._connection.announce(self._capacity, names)
        if not status:
            self.is_complete.set()
        if names:
            served = ", ".join(sorted(names)).replace("/", ".")
            status.append(f"serving {served} as {self._connection.worker_id}")
        return status

    def _refresh(self, class_name: str) -> str | None:
        """Asks a host what a class declares. Returns the obstacle, if there is one."""
        reply = self._connection.send(f"oprc/declared/{class_name}")
        if reply.is_transient:
            return "no host answers; if that lasts, check that OPRC_CLUSTER is their --cluster"
        if reply.code:
            self._declared[class_name] = []
            return f"the class {class_name} is not deployed"

        self._declared[class_name] = json.loads(reply.payload)["names"]
        return None
