"""Sends the requests of aiohttp over `wasi:http`, with a transport of asyncio that translates
HTTP/1.1 like `http_client`.
"""

import asyncio
from contextlib import closing
from typing import Any

from ..exchange import MAX_CONCURRENT_REQUESTS, Exchange, RequestError, origin_of
from .event_loop import finish
from .http_client import check_context, chunk, parse_request_head, response_head


def adapt(aiohttp: Any) -> None:
    """Replaces the connections of `aiohttp.TCPConnector`."""
    initialize = aiohttp.TCPConnector.__init__

    def within_limit(self: Any, *, limit: int = 0, **options: Any) -> None:
        initialize(
            self, limit=min(limit or MAX_CONCURRENT_REQUESTS, MAX_CONCURRENT_REQUESTS), **options
        )

    async def connect(self: Any, request: Any, *_: Any) -> Any:
        if request.proxy or self._get_fingerprint(request):
            raise aiohttp.ClientConnectionError(
                "a class cannot use a proxy, or check the certificate of a server itself"
            )
        check_context(self._get_ssl_context(request))
        protocol = self._factory()

        def fail(error: Exception) -> None:
            if isinstance(error, RequestError) and error.is_unsent:
                protocol.set_exception(
                    aiohttp.ClientConnectorError(request.connection_key, OSError(None, str(error)))
                )
            protocol.connection_lost(error)

        origin = origin_of(
            "https" if request.is_ssl() else "http", request.url.raw_host, request.url.port
        )
        protocol.connection_made(_Transport(origin, protocol, fail))
        return protocol

    aiohttp.TCPConnector.__init__ = within_limit
    aiohttp.TCPConnector._create_connection = connect


class _Transport(asyncio.Transport):
    """A task forwards one request after the other, until the protocol closes the transport or a
    request fails.
    """

    def __init__(self, origin: str, protocol: Any, fail: Any) -> None:
        super().__init__()
        self._origin = origin
        self._protocol = protocol
        self._fail = fail
        self._written = asyncio.StreamReader()
        self._may_read = asyncio.Event()
        self._may_read.set()
        self._task = asyncio.create_task(self._forward_requests())
        self._task.add_done_callback(self._end)

    def write(self, data: Any) -> None:
        self._written.feed_data(data)

    def get_write_buffer_size(self) -> int:
        return 0

    def pause_reading(self) -> None:
        self._may_read.clear()

    def resume_reading(self) -> None:
        self._may_read.set()

    def is_closing(self) -> bool:
        return self._task.done() or self._task.cancelling() > 0

    def close(self) -> None:
        self._task.cancel()

    abort = close

    def _end(self, task: asyncio.Task[None]) -> None:
        if task.cancelled():
            self._protocol.connection_lost(None)
        else:
            self._fail(task.exception())

    async def _forward_requests(self) -> None:
        while True:
            method, target, headers = parse_request_head(
                (await self._written.readuntil(b"\r\n\r\n"))[:-4]
            )
            with closing(Exchange(self._origin, method, target, headers)) as exchange:
                await self._send_body(exchange, dict(headers))
                await self._receive(exchange, method)

    async def _send_body(self, exchange: Exchange, headers: dict[str, bytes]) -> None:
        if "expect" in headers:
            self._protocol.data_received(b"HTTP/1.1 100 Continue\r\n\r\n")
        if "transfer-encoding" in headers:
            while part := (
                await self._written.readexactly(int(await self._written.readline(), 16) + 2)
            )[:-2]:
                await finish(exchange, exchange.write(part), None)
            return
        unsent = int(headers.get("content-length", 0))
        while part := await self._written.read(unsent):
            await finish(exchange, exchange.write(part), None)
            unsent -= len(part)

    async def _receive(self, exchange: Exchange, method: str) -> None:
        head, is_chunked = await finish(exchange, response_head(exchange, method), None)
        self._protocol.data_received(head)
        while await self._may_read.wait() and (
            part := await finish(exchange, exchange.read(), None)
        ):
            self._protocol.data_received(chunk(part) if is_chunked else part)
        if is_chunked:
            self._protocol.data_received(chunk(b""))
