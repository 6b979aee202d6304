"""Tests of a class with a real server. Its data is in memory, and tests move its clock.

The program `oprc` must be in the `PATH`, or the environment variable `OPRC_BINARY` names it. The module `pytest_plugin`
provides a server as the fixture `oprc`.
"""

import http.client
import json
import os
import subprocess
import time
import urllib.parse
import uuid
from datetime import timedelta
from pathlib import Path
from typing import Any, Self, TypeVar, cast

from .calls import Call, Methods
from .errors import CallError
from .names import letters

T = TypeVar("T")

# Time for which a call is repeated while the server starts again, in seconds.
_RETRY_TIME = 30.0
_RETRY_PAUSE = 0.02
# HTTP status of a call that the server cannot run yet, because it recovers from a crash.
_UNAVAILABLE = 503


class TestServer:
    """A server with the classes of one or more projects: directories with an `oprc.toml`.

    The projects are built first if they have changed. The server ends with the tests, or with `close`.
    """

    __test__ = False  # for pytest

    def __init__(self, *projects: str | Path) -> None:
        program = os.environ.get("OPRC_BINARY", "oprc")
        command = [program, "test-server", *map(str, projects)]
        try:
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        except OSError as error:
            raise RuntimeError(f"cannot start {program}: add oprc to the PATH, or set OPRC_BINARY") from error
        assert self._process.stdout
        line = self._process.stdout.readline()
        if not line:
            self.close()
            raise RuntimeError("oprc test-server did not start; its messages say why")
        ready = json.loads(line)
        self._signatures: dict[str, dict[str, str]] = {}
        self.url: str = ready["url"]
        self._control_url: str = ready["control"]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def object(self, cls: type[T], id: str | None = None) -> T:
        """Returns an object of a class; by default a new one with an id of its own.

        Its methods raise `CallError` if they fail: with the code `function-error` and the error in `payload` if the method
        has raised a `MethodError`. The text of the `CallError` has this error, or the message of any other exception.
        """
        name = cls.__name__
        id = str(uuid.uuid4()) if id is None else id
        return self._methods(cls, f"{name}/{id}.", f"{name}/objects/{urllib.parse.quote(id, safe='')}/invoke")

    def functions(self, cls: type[T]) -> T:
        """Returns the functions of a class, which run without an object."""
        return self._methods(cls, f"{cls.__name__}.", f"{cls.__name__}/functions")

    def advance(self, time: timedelta) -> None:
        """Advances the clock, and waits until the messages, timers and schedules that are due have run."""
        self._control("advance", {"ms": round(time.total_seconds() * 1000)})

    def wait_until_idle(self) -> None:
        """Waits until no message, timer or schedule is due."""
        self._control("wait-until-idle", {})

    def restart(self) -> None:
        """Kills the server and starts it again. The objects keep their state."""
        self._control("restart", {})

    def crash_at(self, point: str) -> None:
        """Lets the server crash when it reaches a point for the next time, such as `after-turn`.

        It starts again by itself.
        """
        self._control("crash", {"at": point})

    def close(self) -> None:
        """Ends the server."""
        for pipe in (self._process.stdin, self._process.stdout):
            if pipe:
                pipe.close()
        self._process.wait()

    def _control(self, path: str, body: dict[str, Any]) -> None:
        status, result = _request(f"{self._control_url}/{path}", json.dumps(body).encode(), {})
        if status != 200:
            raise RuntimeError(f"{path}: {result.decode()}")

    def _methods(self, cls: type[T], target: str, path: str) -> T:
        def send(call: Call) -> Any:
            status, body = self._send(target + call.method, f"{path}/{call.method}", call.payload)
            if status < 300:
                return call.result(body, is_json=True)
            problem = json.loads(body)
            if problem["code"] == "function-error":
                raise call.failure(target + call.method, problem.get("error"))
            error = CallError(target + call.method, problem["code"], problem["detail"])
            if backtrace := problem.get("backtrace"):
                error.add_note(str(backtrace))
            raise error

        return cast(T, Methods(cls, lambda name: self._signature(cls.__name__, name), send))

    def _signature(self, class_name: str, name: str) -> str | None:
        if class_name not in self._signatures:
            methods = json.loads(self._send(class_name, class_name, None)[1]).get("methods", [])
            self._signatures[class_name] = {letters(method["name"]): method["signature"] for method in methods}
        return self._signatures[class_name].get(letters(name))

    def _send(self, target: str, path: str, payload: bytes | None) -> tuple[int, bytes]:
        """Sends a call, or without `payload` a GET, until the server can answer it. The idempotency key makes a call take effect once."""
        headers = {"Accept": "application/json", "Idempotency-Key": str(uuid.uuid4())}
        end = time.monotonic() + _RETRY_TIME
        while True:
            try:
                status, body = _request(f"{self.url}/api/v1/classes/{path}", payload, headers)
                if status != _UNAVAILABLE or time.monotonic() >= end:
                    return status, body
            except (OSError, http.client.HTTPException) as error:
                if time.monotonic() >= end:
                    raise RuntimeError(f"{target}: the test server does not respond") from error
            time.sleep(_RETRY_PAUSE)


def _request(url: str, body: bytes | None, headers: dict[str, str]) -> tuple[int, bytes]:
    """Sends JSON, never through a proxy. Returns the status and the body of the response."""
    parts = urllib.parse.urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc)
    try:
        connection.request("GET" if body is None else "POST", parts.path, body, {"Content-Type": "application/json", **headers})
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()
