"""A server of ASGI 3 for one request, with the protocols HTTP 2.4 and Lifespan 2.0."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any, TypeVar, cast
from urllib.parse import unquote

from ..exchange import Operation
from .event_loop import Waitable, ready
from .incoming import Request, Response

# How often an application that waits for `http.disconnect` looks whether its client has left.
_POLL_SECONDS = 0.1

T = TypeVar("T")
Message = dict[str, Any]
App = Callable[
    [Message, Callable[[], Awaitable[Message]], Callable[[Message], Awaitable[None]]],
    Awaitable[None],
]


def serve(app: App, request: Request, response: Response) -> None:
    """Starts the application, passes it the request, and shuts it down."""

    async def run() -> None:
        channel = _Channel(request, response)
        async with _lifespan(app) as state:
            await app(_scope(request, state), channel.receive, channel.send)

    asyncio.run(run())


def _scope(request: Request, state: Message) -> Message:
    path = request.base_path + request.path
    return {
        "type": "http",
        "asgi": {"version": "3.0", "spec_version": "2.4"},
        "http_version": "1.1",
        "method": request.method,
        "scheme": request.scheme,
        "root_path": request.base_path,
        "path": unquote(path),
        "raw_path": path.encode(),
        "query_string": request.query.encode(),
        "headers": [(name.encode(), value) for name, value in request.headers],
        "client": (request.client, 0),
        "server": (request.host, request.port),
        "state": {**state},
        "extensions": {},
    }


class _Channel:
    """The messages of a request. Several tasks of the application may use it at once."""

    def __init__(self, request: Request, response: Response) -> None:
        self._request = request
        self._response = response
        self._receiving = asyncio.Lock()
        self._sending = asyncio.Lock()
        self._ended = asyncio.Event()

    async def receive(self) -> Message:
        async with self._receiving:
            if self._request.has_more:
                with suppress(ConnectionResetError):
                    body = await _finish(self._request, self._request.read())
                    has_more = self._request.has_more
                    return {"type": "http.request", "body": body, "more_body": has_more}
                self._ended.set()

        while not (self._ended.is_set() or self._request.has_client_left()):
            with suppress(TimeoutError):
                await asyncio.wait_for(self._ended.wait(), _POLL_SECONDS)
        return {"type": "http.disconnect"}

    async def send(self, message: Message) -> None:
        response = self._response
        async with self._sending:
            match message["type"]:
                case "http.response.start":
                    given = message.get("headers", ())
                    headers = [(name.decode("latin-1"), bytes(value)) for name, value in given]
                    response.begin(message["status"], headers)
                case "http.response.body":
                    await _finish(response, response.write(message.get("body", b"")))
                    if not message.get("more_body"):
                        response.finish()
                        self._ended.set()
                case other:
                    raise RuntimeError(f"a handler cannot send the ASGI message {other}")


async def _finish(source: Waitable, operation: Operation[T]) -> T:
    while True:
        try:
            next(operation)
        except StopIteration as end:
            return cast(T, end.value)
        await ready(source)


@asynccontextmanager
async def _lifespan(app: App) -> AsyncIterator[Message]:
    """Runs a block between the startup and the shutdown, with the state that the startup has left.

    An application that ends or raises without a reply to the startup has no lifespan.
    """
    state: Message = {}
    scope = {"type": "lifespan", "asgi": {"version": "3.0", "spec_version": "2.0"}, "state": state}
    events: asyncio.Queue[Message] = asyncio.Queue()
    replies: asyncio.Queue[Message | None] = asyncio.Queue()

    async def send(message: Message) -> None:
        if not message["type"].startswith("lifespan."):
            raise RuntimeError(f"{message['type']} is no message of a lifespan")
        replies.put_nowait(message)

    async def run() -> Exception | None:
        try:
            await app(scope, events.get, send)
        except Exception as error:
            return error
        finally:
            replies.put_nowait(None)
        return None

    async def announce(event: str) -> bool:
        """Returns whether the application has replied. Raises its exception if it has failed."""
        events.put_nowait({"type": event})
        reply = await replies.get()
        if reply and reply["type"].endswith(".failed"):
            raised = task.result() if task.done() else None
            raise raised or RuntimeError(f"{reply['type']}: {reply.get('message', '')}")
        return reply is not None

    task = asyncio.create_task(run())
    has_lifespan = await announce("lifespan.startup")
    try:
        yield state
    finally:
        if has_lifespan:
            await announce("lifespan.shutdown")
