"""Probes of sockets, which run in a task."""

import asyncio
import inspect
import select
import selectors
import socket
import ssl
from dataclasses import dataclass

import httpx
import pg8000.native
import redis
import redis.asyncio

from oprc_sdk import Flow, task, workflow

from .checks import equal, raises

LARGE = bytes(range(256)) * 2048
# More than a run may have at once.
MANY = 40


@dataclass
class Servers:
    """The ports on localhost, and what a client needs for the databases."""

    api: int
    postgres: int
    redis: int
    redis_tls: int
    password: str
    authority: str
    closed: int = 1


@dataclass
class Client:
    @workflow
    async def in_task(self, flow: Flow, name: str, servers: Servers) -> None:
        await flow.task("probe", self.probe, name, servers)

    def in_turn(self, servers: Servers) -> None:
        check_postgres(servers)

    @staticmethod
    @task
    def probe(name: str, servers: Servers) -> None:
        result = CHECKS[name](servers)
        if inspect.iscoroutine(result):
            asyncio.run(result)


def check_postgres(servers):
    verifying = ssl.create_default_context(cadata=servers.authority)
    for context, is_encrypted in [(False, False), (None, True), (verifying, True)]:
        with pg8000.native.Connection(
            "postgres", port=servers.postgres, password=servers.password, ssl_context=context
        ) as database:
            rows = database.run("select ssl from pg_stat_ssl where pid = pg_backend_pid()")
            equal(rows, [[is_encrypted]])
            equal(database.run("select cast(:n as int) * 7", n=6), [[42]])
    with raises(pg8000.native.DatabaseError, "password authentication failed"):
        pg8000.native.Connection("postgres", port=servers.postgres, password="wrong")


def redis_options(servers):
    with_tls = {"port": servers.redis_tls, "ssl": True, "ssl_ca_data": servers.authority}
    return [{"port": servers.redis}, with_tls]


def check_redis(servers):
    for options in redis_options(servers):
        with redis.Redis(password=servers.password, **options) as client:
            assert client.pipeline().set("large", LARGE).getdel("large").execute() == [True, LARGE]


async def check_redis_with_asyncio(servers):
    for options in redis_options(servers):
        async with redis.asyncio.Redis(password=servers.password, **options) as client:
            popped, _ = await asyncio.gather(client.blpop("queue"), client.rpush("queue", LARGE))
            assert popped[1] == LARGE


def check_certificates_are_verified(servers):
    def connect(context, name):
        plain = socket.create_connection(("localhost", servers.redis_tls))
        return context.wrap_socket(plain, server_hostname=name)

    context = ssl.create_default_context(cadata=servers.authority)
    with raises(ssl.SSLCertVerificationError):
        connect(ssl.create_default_context(), "localhost")
    with raises(ssl.SSLCertVerificationError):
        connect(context, "other.example")

    context.check_hostname = False
    with connect(context, None) as connection:
        equal(connection.version(), "TLSv1.3")
        with raises(ssl.SSLError, "binary_form=True"):
            connection.getpeercert().get("subject")

    context.maximum_version = ssl.TLSVersion.TLSv1_2
    with raises(ssl.SSLError, "which the context excludes"):
        connect(context, None)


def check_waiting_for_a_socket(servers):
    with socket.create_connection(("localhost", servers.api)) as connection:
        equal(connection.getpeername(), ("127.0.0.1", servers.api))
        equal(connection.getsockname()[0], "127.0.0.1")
        equal(select.select([connection], [connection], [], 0), ([], [connection], []))
        for timeout, error in [(0, BlockingIOError), (0.01, TimeoutError)]:
            connection.settimeout(timeout)
            with raises(error):
                connection.recv(1)

        connection.settimeout(None)
        connection.sendall(b"GET /echo HTTP/1.0\r\n\r\n")
        connection.shutdown(socket.SHUT_WR)
        with selectors.DefaultSelector() as selector:
            key = selector.register(connection, selectors.EVENT_READ)
            equal(selector.select(), [(key, selectors.EVENT_READ)])
        equal(connection.recv(1, socket.MSG_PEEK), b"H")
        assert connection.recv(1000, socket.MSG_WAITALL).startswith(b"HTTP/1.0 200")
        equal(connection.recv(1), b"")


async def check_failures_to_connect(servers):
    for address, error, text in [
        (("localhost", servers.closed), ConnectionRefusedError, ""),
        (("denied.example", 5432), PermissionError, "[class.allow]"),
        (("127.0.0.1", 2), PermissionError, "[class.allow]"),
    ]:
        with raises(error, text):
            socket.socket().connect(address)
        with raises(error, text):
            await asyncio.open_connection(*address, family=socket.AF_INET)


async def check_socket_and_request_overlap(servers):
    async def with_socket():
        reader, writer = await asyncio.open_connection("localhost", servers.api)
        writer.write(b"GET /meet HTTP/1.0\r\n\r\n")
        return await reader.read()

    async with httpx.AsyncClient() as client:
        url = f"http://127.0.0.1:{servers.api}/meet"
        raw, response = await asyncio.gather(with_socket(), client.get(url))
    equal((raw[-3:], response.content), (b"met", b"met"))


async def check_closed_connections_are_released(servers):
    address = ("localhost", servers.redis_tls)
    context = ssl.create_default_context(cadata=servers.authority)
    kept = []
    for _ in range(MANY):
        plain = socket.create_connection(address)
        blocking = context.wrap_socket(plain, server_hostname="localhost")
        blocking.close()
        _, writer = await asyncio.open_connection(*address, ssl=context)
        writer.close()
        await writer.wait_closed()
        kept += [blocking, writer]


CHECKS = {name: check for name, check in globals().items() if name.startswith("check_")}
