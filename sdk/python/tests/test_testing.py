import json
import os
import tempfile
import threading
import unittest
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import ClassVar
from unittest import mock

from oprc_sdk import CallError
from oprc_sdk.testing import TestServer


class Stock:
    def take_all(self, count: int, note: str) -> int: ...

    def clear(self) -> None: ...


class Handler(BaseHTTPRequestHandler):
    """Answers each request with the next response, or closes the connection."""

    requests: ClassVar[list[tuple[str, str | None, str]]] = []
    responses: ClassVar[list[tuple[int, str] | None]] = []

    def do_GET(self) -> None:
        method = {
            "name": "take-all",
            "signature": "take-all: func(count: u32, note: string) -> u32",
        }
        self.respond(200, json.dumps({"methods": [method]}))

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        self.requests.append((self.path, self.headers["Idempotency-Key"], body))
        response = self.responses.pop(0)
        if response is None:
            self.close_connection = True
            return
        self.respond(*response)

    def respond(self, status: int, text: str) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_: object) -> None: ...


class TestingTest(unittest.TestCase):
    def setUp(self) -> None:
        http = HTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=http.serve_forever, daemon=True).start()
        self.addCleanup(http.server_close)
        self.addCleanup(http.shutdown)
        url = f"http://127.0.0.1:{http.server_port}"
        # takes the place of `oprc`: names the HTTP server, and ends with its standard input
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        program = Path(folder.name, "oprc")
        ready = json.dumps({"url": url, "control": f"{url}/control"})
        program.write_text(f"#!/bin/sh\necho '{ready}'\ncat\n", encoding="utf-8")
        program.chmod(0o700)
        with mock.patch.dict(os.environ, OPRC_BINARY=str(program)):
            self.server = TestServer("project")
        self.addCleanup(self.server.close)
        Handler.requests = []

    def test_call_is_repeated_under_its_key_until_the_server_responds(self) -> None:
        Handler.responses = [None, (503, "{}"), (200, "5")]
        self.assertEqual(self.server.object(Stock, "a/b").take_all(5, "x"), 5)
        first, *others = Handler.requests
        self.assertEqual(others, [first, first])
        path, key, body = first
        self.assertEqual(
            (path, body),
            ("/api/v1/classes/Stock/objects/a%2Fb/invoke/take-all", '{"count":5,"note":"x"}'),
        )
        self.assertTrue(key)

    def test_objects_are_new_by_default(self) -> None:
        Handler.responses = [(200, ""), (200, "")]
        self.assertIsNone(self.server.object(Stock).clear())
        self.server.object(Stock).clear()
        self.assertNotEqual(Handler.requests[0][0], Handler.requests[1][0])

    def test_error_of_a_method_is_in_the_exception(self) -> None:
        Handler.responses = [
            (422, '{"code": "function-error", "detail": "failed", "error": {"left": 3}}')
        ]
        with self.assertRaises(CallError) as raised:
            self.server.functions(Stock).clear()
        self.assertEqual(
            (raised.exception.code, raised.exception.payload), ("function-error", {"left": 3})
        )

    def test_control_api_gets_the_requests_of_the_test(self) -> None:
        Handler.responses = [(200, "{}"), (400, '{"detail": "no such point"}')]
        self.server.advance(timedelta(seconds=1.5))
        with self.assertRaisesRegex(RuntimeError, "no such point"):
            self.server.crash_at("somewhere")
        sent = [(path, body) for path, _, body in Handler.requests]
        self.assertEqual(
            sent, [("/control/advance", '{"ms": 1500}'), ("/control/crash", '{"at": "somewhere"}')]
        )

    def test_missing_program_is_reported(self) -> None:
        with (
            mock.patch.dict(os.environ, OPRC_BINARY="/no/such/oprc"),
            self.assertRaisesRegex(RuntimeError, "add oprc to the PATH"),
        ):
            TestServer(".")


if __name__ == "__main__":
    unittest.main()
