"""Makes the same payment at each gateway; see mcp_clients.rs.

The client checks results against their schemas.
"""

import asyncio
import sys

import httpx2
from mcp import Client
from mcp.client.streamable_http import streamable_http_client


async def pay(token: str, url: str) -> None:
    http = httpx2.AsyncClient(
        headers={"authorization": f"Bearer {token}"}, timeout=60, trust_env=False
    )
    async with http, Client(streamable_http_client(url, http_client=http)) as client:
        assert client.protocol_version == "2026-07-28", client.protocol_version
        tools = (await client.list_tools()).tools
        assert [(tool.name, tool.annotations.read_only_hint) for tool in tools] == [
            ("balance", True),
            ("withdraw", False),
        ], tools
        paid = await client.call_tool("withdraw", {"amount": 30, "idempotency_key": "rent"})
        assert paid.structured_content == {"result": 70}, paid
        refused = await client.call_tool("withdraw", {"amount": 71})
        assert refused.is_error and "overdraft" in refused.content[0].text, refused
        balance = await client.call_tool("balance")
        assert balance.structured_content == {"result": 70}, balance


for gateway in sys.argv[2:]:
    asyncio.run(pay(sys.argv[1], gateway))
