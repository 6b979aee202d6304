"""The HTTP server that the probes call."""

import gzip
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Api(ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        # only two requests that are open at the same time pass it
        self.meeting = threading.Barrier(2, timeout=20)
        self.note = b""
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        match self.path:
            case "/echo":
                self.respond(
                    200,
                    json.dumps(
                        {"body": self.body().decode(), "cookie": self.headers["Cookie"]}
                    ).encode(),
                )
            case "/login":
                self.respond(302, b"", {"Location": "/echo", "Set-Cookie": "user=ann"})
            case "/gzip":
                self.respond(
                    200,
                    gzip.compress("Schöne Grüße aus Köln".encode()),
                    {"Content-Encoding": "gzip"},
                )
            case "/meet":
                self.server.meeting.wait()
                self.respond(200, b"met")
            case "/stream":
                self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\nfirst\n")
                self.server.meeting.wait()
                self.wfile.write(b"second\n")
            case "/broken":
                self.wfile.write(
                    b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n"
                )
            case "/silent":
                self.rfile.read()
            case "/bucket/note" if self.headers["Authorization"].startswith(
                "AWS4-HMAC-SHA256 Credential=ann/"
            ):
                previous = self.server.note
                self.server.note = self.body()
                self.respond(200, previous)
            case _:
                self.respond(404, b"")

    do_POST = do_PUT = do_GET

    def body(self):
        if not self.headers["Transfer-Encoding"]:
            return self.rfile.read(int(self.headers["Content-Length"] or 0))
        return b"".join(iter(lambda: self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2], b""))

    def respond(self, status, body, headers=None):
        self.send_response_only(status)
        for name, value in {"Content-Length": len(body), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)
