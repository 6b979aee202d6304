"""Stands for a payment service, at the address in oprc.toml. It declines the amount 13.00."""

import json
import tomllib
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import TCPServer
from urllib.parse import urlsplit


class Payments(TCPServer):
    allow_reuse_address = True

    def __init__(self) -> None:
        manifest = tomllib.loads(Path(__file__).with_name("oprc.toml").read_text(encoding="utf-8"))
        super().__init__(
            ("127.0.0.1", urlsplit(manifest["class"][0]["config"]["PAYMENTS"]).port), Handler
        )
        #: the order and the amount for each idempotency key
        self.charges: dict[str, tuple[str, str]] = {}
        self.refunded: set[str] = set()
        #: so many of the next requests take effect, but get an error
        self.failures = 0

    def paid(self, order: str) -> list[str]:
        """A refund also covers a charge that arrives after it."""
        return [
            amount
            for owner, amount in self.charges.values()
            if owner == order and order not in self.refunded
        ]


class Handler(BaseHTTPRequestHandler):
    server: Payments

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        key = self.headers["Idempotency-Key"]
        status = HTTPStatus.OK
        if self.path == "/refund":
            self.server.refunded.add(body["order"])
        elif body["amount"] == "13.00":
            status = HTTPStatus.PAYMENT_REQUIRED
        else:
            self.server.charges[key] = body["order"], body["amount"]
        if self.server.failures:
            self.server.failures -= 1
            status = HTTPStatus.SERVICE_UNAVAILABLE
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(json.dumps({"id": key}).encode())


if __name__ == "__main__":
    with Payments() as service:
        print("listening", flush=True)
        service.serve_forever()
