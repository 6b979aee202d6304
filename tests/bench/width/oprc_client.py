"""One client of the class Item, with a connection for each interface."""

import json
import subprocess
import sys
from http.client import HTTPConnection
from typing import Any

import grpc

CLASS = "/api/v1/classes/Item"


def protobuf_field(number: int, content: bytes) -> bytes:
    """Encodes a field of a protobuf message that has a length."""
    head, length = [number << 3 | 2], len(content)
    while length > 127:
        head.append(length & 127 | 128)
        length >>= 7
    return bytes([*head, length]) + content


class Oprc:
    """A failed request ends the benchmark."""

    def __init__(self, name: str, program: str, url: str, pids: str) -> None:
        self.name, self.program, self.url = name, program, url
        self.pids = [int(pid) for pid in pids.split(",")]
        address = url.removeprefix("http://")
        self.connection = HTTPConnection(address)
        options = [("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1)]
        channel = grpc.insecure_channel(address, options)
        self.invoke = channel.unary_unary("/oprc.v1.InvocationService/Invoke")

    def cli(self, *arguments: str) -> None:
        command = [self.program, "class", *arguments, "--server", self.url]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)

    def http(self, path: str, body: str | None = None, **headers: str) -> bytes:
        headers |= {"content-type": "application/json"}
        self.connection.request("POST" if body else "GET", path, body and body.encode(), headers)
        response = self.connection.getresponse()
        content = response.read()
        if response.status >= 300:
            sys.exit(f"error: {path}: {response.status} {content.decode()}")
        return content

    def pages(self, path: str, items: int) -> None:
        """Reads this many items of a listing. Large values need several pages."""
        cursor = ""
        while items > 0:
            page = json.loads(self.http(f"{CLASS}/{path}limit={items}{cursor}"))
            items -= len(page["items"])
            if items > 0:
                cursor = f"&cursor={page['next']}"

    def by_rest(self, target: str | None, method: str, payload: str, **headers: str) -> bytes:
        path = f"objects/{target}/invoke" if target else "functions"
        return self.http(f"{CLASS}/{path}/{method}", payload, **headers)

    def by_grpc(self, target: str | None, method: str, payload: str) -> None:
        texts = enumerate(["Item", target, method, payload], 1)
        call = b"".join(protobuf_field(number, text.encode()) for number, text in texts if text)
        self.invoke(protobuf_field(1, call))

    def by_mcp(self, target: str, method: str, payload: str) -> None:
        arguments: dict[str, Any] = {"object_id": target, **json.loads(payload)}
        call = {"name": method, "arguments": arguments}
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call})
        reply = self.http(f"{CLASS}/mcp", body, accept="application/json, text/event-stream")
        if b'"result"' not in reply or b'"isError":true' in reply:
            sys.exit(f"error: {method} over MCP: {reply.decode()}")

    def run_workflow(self, steps: int) -> None:
        call = json.loads(self.by_rest("flows", "workflow", f"[{steps}]", prefer="respond-async"))
        result = json.loads(self.http(f"/api/v1/invocations/{call['id']}?wait=30s"))
        if result["state"] != "done":
            sys.exit(f"error: the workflow has not ended: {result}")
