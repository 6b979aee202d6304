import asyncio
import gc
import json
import ssl
import urllib.error
import urllib.request

import httpx
import requests

from oprc_sdk import http

from .checks import equal, raises

DENIED = "https://denied.example"
LARGE = "0123456789" * 20_000


def check_urllib(api):
    with urllib.request.urlopen(f"{api}/echo", b"a=1") as response:
        equal((response.status, json.load(response)["body"]), (200, "a=1"))
    with raises(urllib.error.HTTPError, "404: Not Found"):
        urllib.request.urlopen(f"{api}/missing")
    with raises(urllib.error.URLError, f"{DENIED}: HTTP-request-denied"):
        urllib.request.urlopen(DENIED)


def check_large_and_streamed_uploads(api):
    parts = [b"a\r\n", LARGE.encode()]
    equal(http.post(f"{api}/echo", data=LARGE).json()["body"], LARGE)
    equal(httpx.post(f"{api}/echo", content=iter(parts)).json()["body"], "a\r\n" + LARGE)
    equal(requests.post(f"{api}/echo", data=iter(parts)).json()["body"], "a\r\n" + LARGE)


def check_parts_arrive_before_the_end(api):
    def expect_both(lines):
        equal(next(lines), "first")
        http.get(f"{api}/meet")
        equal(list(lines), ["second"])

    with httpx.stream("GET", f"{api}/stream") as response:
        expect_both(response.iter_lines())
    expect_both(line.decode() for line in requests.get(f"{api}/stream", stream=True).iter_lines())
    expect_both(line.decode().strip() for line in urllib.request.urlopen(f"{api}/stream"))


def check_errors_have_the_types_of_the_client(api):
    for client, denied, broken in [
        (httpx, httpx.ConnectError, httpx.ReadError),
        (requests, requests.ConnectionError, requests.RequestException),
    ]:
        with raises(denied, f"{DENIED}: HTTP-request-denied"):
            client.get(DENIED)
        with raises(client.ReadTimeout):
            client.get(f"{api}/silent", timeout=0.05)
        with raises(broken):
            client.get(f"{api}/broken")


def check_settings_that_the_host_would_ignore_are_errors(api):
    context = ssl.create_default_context(cafile=__file__)
    with raises(ssl.SSLError, "certificates that it trusts"):
        httpx.get(DENIED, verify=context)
    with raises(urllib.error.URLError, "certificates that it trusts"):
        urllib.request.urlopen(DENIED, context=context)
    with raises(requests.exceptions.SSLError, "certificates that it trusts"):
        requests.get(DENIED, verify=__file__)
    with raises(requests.exceptions.SSLError, "client certificates"):
        requests.get(DENIED, cert=__file__)
    with raises(httpx.ProxyError):
        httpx.get(api, proxy=api)
    with raises(requests.ConnectionError, "cannot use a proxy"):
        requests.get(api, proxies={"http": api})
    with raises(httpx.TransportError, "invalid-header"):
        httpx.get(api, headers={"Host": "other.example"})


def check_abandoned_requests_are_released(api):
    with raises(ZeroDivisionError):
        httpx.post(f"{api}/silent", content=(bytes(1 // size) for size in (1, 0)))
    client = httpx.Client()
    client.send(client.build_request("GET", f"{api}/echo"), stream=True)
    gc.collect(1)
    for _ in range(40):
        equal(urllib.request.urlopen(f"{api}/echo").status, 200)


async def check_async_requests_overlap(api):
    async with httpx.AsyncClient(base_url=api) as client:
        equal(
            [
                response.text
                for response in await asyncio.gather(client.get("/meet"), client.get("/meet"))
            ],
            ["met", "met"],
        )
        async with client.stream("GET", "/stream") as response:
            lines = response.aiter_lines()
            equal(await anext(lines), "first")
            await client.get("/meet")
            equal([line async for line in lines], ["second"])
        with raises(httpx.ReadTimeout):
            await client.get("/silent", timeout=0.05)
        with raises(TimeoutError):
            await asyncio.wait_for(client.get("/silent"), 0.05)


async def check_requests_beyond_the_limit_of_the_host_wait(api):
    async with httpx.AsyncClient(base_url=api) as client:
        responses = await asyncio.gather(
            *(client.post("/echo", json=number) for number in range(40))
        )
    equal([int(response.json()["body"]) for response in responses], list(range(40)))


async def check_aiohttp(api):
    import aiohttp

    async def parts():
        yield b"a\r\n"
        yield LARGE.encode()

    async with aiohttp.ClientSession() as session:
        for body, text in [(b"a=1", "a=1"), (parts(), "a\r\n" + LARGE)]:
            async with session.post(f"{api}/echo", data=body) as response:
                equal(json.loads(await response.read())["body"], text)
        async with session.get(f"{api}/stream") as response:
            equal(await response.content.readline(), b"first\n")
            await (await session.get(f"{api}/meet")).read()
            equal(await response.content.read(), b"second\n")
        with raises(aiohttp.ClientConnectorError, "HTTP-request-denied"):
            await session.get(DENIED)
        with raises(OSError, "certificates that it trusts"):
            await session.get(DENIED, ssl=ssl.create_default_context(cafile=__file__))
        with raises(TimeoutError):
            await session.get(f"{api}/silent", timeout=aiohttp.ClientTimeout(0.05))
        with raises(aiohttp.ClientPayloadError):
            await (await session.get(f"{api}/broken")).read()
