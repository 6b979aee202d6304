"""Sends the requests of httpcore, and so of httpx, over `wasi:http`."""

import asyncio
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import httpcore

from ..exchange import MAX_CONCURRENT_REQUESTS, Exchange, Headers, RequestError, origin_of
from .event_loop import finish
from .http_client import check_context

_Pool = httpcore.ConnectionPool | httpcore.AsyncConnectionPool

_RETRY_SECONDS = 0.5


def adapt(module: Any) -> None:
    """Replaces the connections of both pools."""
    module.ConnectionPool.handle_request = _send
    module.AsyncConnectionPool.handle_async_request = _send_async
    module.AsyncConnectionPool.aclose = _close_pool


def _send(pool: httpcore.ConnectionPool, request: Any) -> httpcore.Response:
    attempt = 0
    while True:
        try:
            with _errors(), ExitStack() as cleanup:
                exchange = _begin(pool, request, cleanup)
                for part in request.stream:
                    exchange.run(exchange.write(part), _timeout(request, "write"))
                head = exchange.run(exchange.response(), _timeout(request, "read"))
                return _response(
                    *head, _Body(exchange, _timeout(request, "read"), cleanup.pop_all())
                )
        except (httpcore.ConnectError, httpcore.ConnectTimeout):
            if not _can_retry(pool, request, attempt):
                raise
        time.sleep(attempt * _RETRY_SECONDS)
        attempt += 1


async def _send_async(pool: httpcore.AsyncConnectionPool, request: Any) -> httpcore.Response:
    attempt = 0
    while True:
        try:
            with _errors(), ExitStack() as cleanup:
                await _take_slot(pool, request, cleanup)
                exchange = _begin(pool, request, cleanup)
                async for part in request.stream:
                    await finish(exchange, exchange.write(part), _timeout(request, "write"))
                head = await finish(exchange, exchange.response(), _timeout(request, "read"))
                return _response(
                    *head, _Body(exchange, _timeout(request, "read"), cleanup.pop_all())
                )
        except (httpcore.ConnectError, httpcore.ConnectTimeout):
            if not _can_retry(pool, request, attempt):
                raise
        await asyncio.sleep(attempt * _RETRY_SECONDS)
        attempt += 1


async def _close_pool(_: Any) -> None:
    """The pool has no connections, and each response releases its own request."""


async def _take_slot(
    pool: httpcore.AsyncConnectionPool, request: httpcore.Request, cleanup: ExitStack
) -> None:
    """Waits while the pool has as many requests as it or the host allows.

    A pool can outlive a loop, but a semaphore cannot.
    """
    pools = vars(asyncio.get_running_loop()).setdefault("http_slots", {})
    slots = pools.setdefault(
        pool, asyncio.Semaphore(min(pool._max_connections, MAX_CONCURRENT_REQUESTS))
    )
    try:
        await asyncio.wait_for(slots.acquire(), _timeout(request, "pool"))
    except TimeoutError:
        raise httpcore.PoolTimeout("too many responses are open") from None
    cleanup.callback(slots.release)


def _begin(pool: _Pool, request: httpcore.Request, cleanup: ExitStack) -> Exchange:
    url = request.url
    if url.scheme not in (b"http", b"https"):
        raise httpcore.UnsupportedProtocol("a URL must begin with http:// or https://")
    if any(getattr(pool, name, None) for name in ("_proxy", "_proxy_url", "_uds")):
        raise httpcore.ProxyError("a class cannot use a proxy or a Unix socket")
    if url.scheme == b"https":
        check_context(pool._ssl_context)
    origin = origin_of(url.scheme.decode(), url.host.decode(), url.port)
    exchange = Exchange(
        origin,
        request.method.decode(),
        url.target.decode(),
        [(name.decode(), value) for name, value in request.headers],
    )
    cleanup.callback(exchange.close)
    return exchange


def _can_retry(pool: _Pool, request: httpcore.Request, attempt: int) -> bool:
    # The host reports a failure to connect after it has taken the body, which an iterator does not
    # give again.
    return attempt < pool._retries and type(request.stream).__name__ == "ByteStream"


def _timeout(request: httpcore.Request, kind: str) -> float | None:
    timeouts: dict[str, float | None] = request.extensions.get("timeout", {})
    return timeouts.get(kind)


def _response(status: int, headers: Headers, body: "_Body") -> httpcore.Response:
    return httpcore.Response(
        status, headers=headers, content=body, extensions={"http_version": b"HTTP/1.1"}
    )


class _Body:
    def __init__(self, exchange: Exchange, timeout: float | None, cleanup: ExitStack) -> None:
        self._exchange = exchange
        self._timeout = timeout
        self._cleanup = cleanup

    def __iter__(self) -> Iterator[bytes]:
        with _errors(), self._cleanup:
            while part := self._exchange.run(self._exchange.read(), self._timeout):
                yield part

    async def __aiter__(self) -> AsyncIterator[bytes]:
        with _errors(), self._cleanup:
            while part := await finish(self._exchange, self._exchange.read(), self._timeout):
                yield part

    def close(self) -> None:
        self._cleanup.close()

    async def aclose(self) -> None:
        self.close()


@contextmanager
def _errors() -> Iterator[None]:
    try:
        yield
    except RequestError as error:
        timeout, other = (
            (httpcore.ConnectTimeout, httpcore.ConnectError)
            if error.is_unsent
            else (httpcore.ReadTimeout, httpcore.ReadError)
        )
        raise (timeout if isinstance(error, TimeoutError) else other)(str(error)) from None
