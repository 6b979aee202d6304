"""Tests of a class with a real server. Its data is in memory, and tests move its clock.

The program `oprc` must be in the virtual environment or in the `PATH`, or the environment variable
`OPRC_BINARY` names it. The module `pytest_plugin` provides a server as the fixture `oprc`.
"""

import base64
import http.client
import json
import os
import re
import shutil
import subprocess
import sysconfig
import time
import urllib.parse
import uuid
from collections.abc import Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any, Self, TypeVar, cast

from . import json_text
from .calls import Call, Methods
from .errors import CallError, call_error
from .http import Response, encoded_request, encoded_target, joined_headers
from .names import letters
from .outcomes import returned_error

__all__ = ["Event", "TestClient", "TestServer"]

T = TypeVar("T")

# Time for which a call is repeated while the server starts again, in seconds.
_RETRY_TIME = 30.0
_RETRY_PAUSE = 0.02
# Time for which a test waits for an event or the end of a workflow, in seconds.
_WAIT_TIME = 30
# HTTP status of a call that the server cannot run yet, because it recovers from a crash.
_UNAVAILABLE = 503


@dataclass(frozen=True)
class Event:
    """What a method or a task has emitted."""

    topic: str
    payload: Any
    """Plain JSON, or `{"$base64": ...}` for other bytes."""
    task: str | None = None
    """The key of the task."""
    attempt: int | None = None
    """The number of the task's run, from 1."""


class TestClient:
    """Calls a `TestServer`. `TestServer.as_user` returns one that does so as a user."""

    __test__ = False  # for pytest

    def __init__(self, server: "TestServer", credentials: dict[str, str]) -> None:
        self._server = server
        self._credentials = credentials

    def object(self, cls: type[T], id: str | None = None) -> T:
        """Returns an object of a class; by default a new one with an id of its own.

        Its methods raise `CallError` if they fail: with the code `function-error` and the error in
        `payload` if the method has raised a `MethodError`. The text of the `CallError` has this
        error, or the message of any other exception. Calling a workflow returns a `Workflow` at
        once.
        """
        name = cls.__name__
        id = str(uuid.uuid4()) if id is None else id
        path = f"classes/{name}/objects/{urllib.parse.quote(id, safe='')}"
        return self._methods(cls, f"{name}/{id}.", f"{path}/invoke", path)

    def functions(self, cls: type[T]) -> T:
        """Returns the functions of a class, which run without an object."""
        return self._methods(cls, f"{cls.__name__}.", f"classes/{cls.__name__}/functions")

    def request(
        self,
        cls: type,
        method: str,
        path: str,
        *,
        headers: Mapping[str, str] | None = None,
        data: bytes | str | None = None,
        json: Any = None,
    ) -> Response:
        """Sends a request to the HTTP handler of a class, like `oprc_sdk.http.request`.

        `path` is that of a route, with any query: `oprc.request(Shop, "GET", "/items?page=2")`.
        """
        fields, body = encoded_request(method, headers, data, json)
        target = f"/api/v1/classes/{cls.__name__}/http{encoded_target(path)}"
        address = urllib.parse.urlsplit(self._server.url).netloc
        with closing(http.client.HTTPConnection(address)) as connection:
            connection.request(method.upper(), target, body, self._credentials | fields)
            response = connection.getresponse()
            return Response(response.status, response.read(), joined_headers(response.getheaders()))

    def _methods(self, cls: type[T], target: str, path: str, object_path: str | None = None) -> T:
        def send(call: Call) -> Any:
            callee = target + call.name
            is_workflow = self._server._method(cls.__name__, call.method).get("workflow", False)
            status, body = self._send(
                callee, f"{path}/{call.method}", call.payload, is_async=is_workflow
            )
            if status >= 300:
                raise self._server._error(callee, json_text.parse(body))
            return (
                _Workflow(self, call, callee, json.loads(body)["id"])
                if is_workflow
                else call.result(body)
            )

        return cast(T, Methods(cls, send, object_path))

    def _send(
        self, target: str, path: str, payload: bytes | None, is_async: bool = False
    ) -> tuple[int, bytes]:
        """Sends a call, or without `payload` a GET, until the server can answer it.

        The idempotency key makes a call take effect once.
        """
        headers = {"Accept": "application/json", "Idempotency-Key": str(uuid.uuid4())}
        headers |= self._credentials
        if is_async:
            headers["Prefer"] = "respond-async"
        end = time.monotonic() + _RETRY_TIME
        while True:
            try:
                status, body = _request(f"{self._server.url}/api/v1/{path}", payload, headers)
                if status != _UNAVAILABLE or time.monotonic() >= end:
                    return status, body
            except (OSError, http.client.HTTPException) as error:
                if time.monotonic() >= end:
                    raise RuntimeError(f"{target}: the test server does not respond") from error
            time.sleep(_RETRY_PAUSE)


class TestServer(TestClient):
    """A server with the classes of one or more projects: directories with an `oprc.toml`.

    The projects are built first if they have changed. The server ends with the tests, or with
    `close`. Its own calls have no user, and may do anything.
    """

    def __init__(self, *projects: str | Path) -> None:
        super().__init__(self, {})
        program = (
            os.environ.get("OPRC_BINARY")
            or shutil.which("oprc", path=sysconfig.get_path("scripts"))
            or "oprc"
        )
        command = [program, "test-server", *map(str, projects)]
        try:
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        except OSError as error:
            raise RuntimeError(
                f"cannot start {program}: add oprc to the PATH, or set OPRC_BINARY"
            ) from error
        assert self._process.stdout
        line = self._process.stdout.readline()
        if not line:
            self.close()
            raise RuntimeError("oprc test-server did not start; its messages say why")
        ready = json.loads(line)
        self._classes: dict[str, dict[str, dict[str, Any]]] = {}
        self.url: str = ready["url"]
        """The address of its gateway."""
        self.mesh: str | None = ready.get("mesh")
        """The endpoint on which workers join. None unless a manifest has `[class.external]`."""
        self._control_url: str = ready["control"]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def as_user(self, user: str | Mapping[str, Any]) -> TestClient:
        """Returns a client of a signed-in user, to whom the rules of production apply.

        It reaches only public methods, and only if `authorize` agrees. `user` is an id such as
        `"ann"`, or claims such as `{"sub": "ann", "email": "ann@example.com"}`.
        """
        claims = {"sub": user} if isinstance(user, str) else dict(user)
        if not isinstance(claims.get("sub"), str):
            raise TypeError('the claims of a user need its id: {"sub": "ann"}')
        return TestClient(self, {"Authorization": f"Bearer {_unsecured_jwt(claims)}"})

    def as_visitor(self) -> TestClient:
        """Returns a client without a token, to which the rules of production apply."""
        return TestClient(self, {"Authorization": "Bearer dev."})

    def events(self, target: Any) -> Iterator[Event]:
        """Yields the events of a result of `object`, from its first one.

        Raises `TimeoutError` if the next does not come.

        It has no end, so take what you expect: `next(events)`, or `itertools.islice(events, 3)`.
        """
        path = target._oprc_object
        with closing(
            http.client.HTTPConnection(urllib.parse.urlsplit(self.url).netloc, timeout=_WAIT_TIME)
        ) as connection:
            connection.request("GET", f"/api/v1/{path}/events?since=oldest")
            response = connection.getresponse()
            if response.status != 200:
                raise RuntimeError(f"the events of {path}: {response.read().decode()}")
            end = time.monotonic() + _WAIT_TIME
            for line in response:
                document = (
                    json.loads(line.removeprefix(b"data:")) if line.startswith(b"data:") else {}
                )
                task = document.get("task") or {}
                for one in document.get("emitted", ()):
                    yield Event(one["topic"], one["payload"], task.get("key"), task.get("attempt"))
                    end = time.monotonic() + _WAIT_TIME
                # An idle stream has comments, so the timeout of the connection does not end it.
                if time.monotonic() >= end:
                    raise TimeoutError(f"{path} has had no further event for {_WAIT_TIME} seconds")
        raise RuntimeError(
            f"the server has ended the events of {path}; after a restart, call `events` again"
        )

    def advance(self, time: timedelta) -> None:
        """Advances the clock, and waits until the messages, timers and schedules that are due have
        run.
        """
        self._control("advance", {"ms": round(time.total_seconds() * 1000)})

    def wait_until_idle(self) -> None:
        """Waits until no message, timer or schedule is due, no task runs and all workflows wait."""
        self._control("wait-until-idle", {})

    def set_secret(self, cls: type, name: str, value: str) -> None:
        """Sets a secret of a class, which `config(name)` returns in each later call.

        Tests that share the server also share it.
        """
        self._configure(cls, "secrets", {name: value})

    def set_config(self, cls: type, name: str, value: str) -> None:
        """Like `set_secret`, for a setting. It replaces the default of the manifest."""
        self._configure(cls, "config", {name: value})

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

    def _configure(self, cls: type, kind: str, values: dict[str, str]) -> None:
        url = f"{self.url}/api/v1/classes/{cls.__name__}/{kind}"
        status, result = _request(url, json.dumps(values).encode(), {}, "PATCH")
        if status >= 300:
            raise RuntimeError(f"cannot change the {kind} of {cls.__name__}: {result.decode()}")

    def _control(self, path: str, body: dict[str, Any]) -> None:
        status, result = _request(f"{self._control_url}/{path}", json.dumps(body).encode(), {})
        if status != 200:
            raise RuntimeError(f"{path}: {result.decode()}")

    def _error(self, callee: str, problem: dict[str, Any]) -> CallError:
        if problem["code"] == "function-error":
            return returned_error(callee, problem.get("error"))

        error = call_error(callee, problem["code"], problem["detail"])
        stack = problem.get("backtrace") or self._logged(callee, problem.get("invocation_id"))
        for note in filter(None, (problem.get("hint"), stack)):
            error.add_note(note)
        return error

    def _logged(self, callee: str, invocation: str | None) -> str:
        """Returns the exception of a failed call. The error that a user gets has only its id."""
        if invocation is None:
            return ""
        class_name = re.split("[/.]", callee)[0]
        _, body = self._send(callee, f"classes/{class_name}/logs", None)
        return "\n".join(
            f"{line['line']}\n{line.get('backtrace', '')}"
            for line in json.loads(body).get("items", ())
            if (line["stream"], line["invocation"]) == ("host", invocation)
        )

    def _method(self, class_name: str, name: str) -> dict[str, Any]:
        """Returns the document of a method; an empty one if the class has none with this name."""
        if class_name not in self._classes:
            _, body = self._send(class_name, f"classes/{class_name}", None)
            methods = json.loads(body).get("methods", [])
            self._classes[class_name] = {letters(method["name"]): method for method in methods}
        return self._classes[class_name].get(letters(name), {})


class _Workflow:
    """Implements `oprc_sdk.Workflow` by the routes of asynchronous calls."""

    def __init__(self, client: TestClient, call: Call, callee: str, id: str) -> None:
        self._client = client
        self._call = call
        self._callee = callee
        self.id = id

    def result(self) -> Any:
        body = self._document(f"?wait={_WAIT_TIME}s")
        document = json_text.parse(body)
        problem = document.get("problem")
        if document["state"] == "paused":
            raise RuntimeError(f"{self._callee} is paused: {problem['detail']}")
        if document["state"] not in ("done", "failed"):
            reason = (
                f"its last attempt failed: {problem['detail']}"
                if problem
                else "send its signal, or advance the clock"
            )
            raise TimeoutError(f"{self._callee} has not ended in {_WAIT_TIME} seconds; {reason}")
        if problem:
            raise self._client._server._error(self._callee, problem)
        return self._call.result(json_text.write(document.get("result")))

    def state(self) -> str:
        return cast(str, json.loads(self._document(""))["state"])

    def cancel(self) -> None:
        self._document("/cancel", b"")

    def _document(self, suffix: str, payload: bytes | None = None) -> bytes:
        status, body = self._client._send(self._callee, f"invocations/{self.id}{suffix}", payload)
        if status >= 300:
            raise self._client._server._error(self._callee, json.loads(body))
        return body


def _unsecured_jwt(claims: dict[str, Any]) -> str:
    """Returns a token without a signature (RFC 7519, section 6)."""
    parts = [json.dumps(part).encode() for part in ({"alg": "none"}, claims)]
    return "".join(base64.urlsafe_b64encode(part).decode().rstrip("=") + "." for part in parts)


def _request(
    url: str, body: bytes | None, headers: dict[str, str], method: str = "POST"
) -> tuple[int, bytes]:
    """Sends JSON, never through a proxy. Returns the status and the body of the response."""
    parts = urllib.parse.urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc)
    try:
        connection.request(
            "GET" if body is None else method,
            url.partition(parts.netloc)[2],
            body,
            {"Content-Type": "application/json", **headers},
        )
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()
