"""The Zenoh session of a worker. No other module imports Zenoh.

The session is a client, because a host and a router both forward the messages of their clients to
all hosts. A router forwards nothing for a peer.
"""

import json
import os
import re
import secrets
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

import zenoh

from .certificates import tls_settings
from .requests import NO_REPLY, NO_ROUTE, Reply
from .settings import Settings, SettingsError

_REQUEST_SECONDS = 15
# The hosts notice a frozen worker after this time.
_LINK_LEASE_MS = 4_000
_CONNECT_MS = 3_500


class Connection:
    """One thread opens and closes it, and any thread can `send`.

    A session that has lost its link is replaced, because Zenoh may not repeat its declarations on a
    new link (https://github.com/eclipse-zenoh/zenoh/issues/2806).
    """

    def __init__(self, settings: Settings, on_notice: Callable[[str], None]) -> None:
        """Raises `SettingsError`. `on_notice` gets the id of a host where runs wait."""
        self._settings = settings
        self._config = _zenoh_config(settings)
        self._on_notice = on_notice
        self._session: zenoh.Session | None = None
        self._tokens: dict[str, Any] = {}
        self.worker_id = ""
        self.is_linked = False

    def open(self) -> None:
        """Replaces the session. Raises `ConnectionError` with the likely remedy."""
        self.close()
        try:
            session = zenoh.open(self._config)
        except zenoh.ZError as error:
            reasons = "; ".join(map(_diagnosis, self._settings.endpoints))
            raise ConnectionError(reasons or str(error)) from None

        def on_transport(event: zenoh.TransportEvent) -> None:
            if event.kind == zenoh.SampleKind.DELETE and self._session is session:
                self.is_linked = False

        # The tokens of the old session can disappear later, and must not take the new ones along.
        machine = re.sub(r"[^A-Za-z0-9.-]", "-", socket.gethostname())[:40]
        self.worker_id = f"{machine}-{os.getpid()}-{secrets.token_hex(4)}"
        self._session = session
        self.is_linked = True

        session.info.declare_transport_events_listener(on_transport)
        session.declare_subscriber(
            f"oprc/notices/{self.worker_id}",
            lambda notice: self._on_notice(notice.payload.to_string()),
        )

    def announce(self, capacity: int, names: set[str]) -> None:
        """Holds a token for exactly these names, which have the form `CLASS/NAME`."""
        assert self._session
        for name in self._tokens.keys() - names:
            self._tokens.pop(name).undeclare()
        for name in names - self._tokens.keys():
            key = f"oprc/workers/{self.worker_id}/{capacity}/{name}"
            self._tokens[name] = self._session.liveliness().declare_token(key)

    def send(self, key: str, payload: bytes = b"", options: dict[str, Any] | None = None) -> Reply:
        """Implements `Send`."""
        attachment = options and json.dumps({**options, "key": self._settings.api_key or None})
        # Zenoh raises if the session is closed, or if no process has answered.
        with suppress(zenoh.ZError):
            if session := self._session:
                replies = session.get(
                    key,
                    payload=payload,
                    attachment=attachment or None,
                    timeout=_REQUEST_SECONDS,
                    consolidation=zenoh.ConsolidationMode.NONE,
                    # A host forwards it over the links that also carry its own calls.
                    priority=zenoh.Priority.DATA_LOW,
                )
                return _converted(replies.recv().result)
        return Reply(code=NO_ROUTE, detail="no process on the mesh answers")

    def close(self) -> None:
        session: Any = self._session
        self._session = None
        self.is_linked = False
        if session:
            with suppress(zenoh.ZError):
                session.close()
        self._tokens.clear()


def _converted(result: zenoh.Sample | zenoh.ReplyError) -> Reply:
    payload = result.payload.to_bytes()
    if isinstance(result, zenoh.Sample):
        return Reply(payload, json.loads(result.attachment.to_bytes()) if result.attachment else {})
    if "application/problem+json" not in str(result.encoding):
        return Reply(code=NO_REPLY, detail=f"there was no reply within {_REQUEST_SECONDS} s")

    problem = json.loads(payload)
    detail = "; ".join(filter(None, [problem["detail"], problem.get("hint")]))
    return Reply(code=problem["code"], detail=detail)


def _zenoh_config(settings: Settings) -> zenoh.Config:
    path = settings.zenoh_config
    try:
        config = zenoh.Config.from_file(path) if path else zenoh.Config()
    except zenoh.ZError as error:
        raise SettingsError(f"cannot read OPRC_ZENOH_CONFIG: {error}") from None

    values: dict[str, object] = {
        "mode": "client",
        "listen/endpoints": [],
        "scouting/multicast/enabled": False,
        "transport/link/tx/lease": _LINK_LEASE_MS,
        "transport/shared_memory/enabled": False,
        "transport/unicast/open_timeout": _CONNECT_MS,
    }
    if settings.endpoints:
        values["connect/endpoints"] = settings.endpoints
    if settings.cluster:
        values["namespace"] = settings.cluster
    if settings.mesh_secret:
        values["transport/auth/usrpwd"] = {"user": "oprc", "password": settings.mesh_secret}
        if not any(json.loads(config.get_json("transport/link/tls")).values()):
            values["transport/link/tls"] = tls_settings(settings.mesh_secret)

    for key, value in values.items():
        try:
            config.insert_json5(key, json.dumps(value))
        except zenoh.ZError:
            # Zenoh's own message can contain the secret.
            raise SettingsError(f"Zenoh rejects {key}; check OPRC_JOIN and OPRC_CLUSTER") from None
    return config


def _diagnosis(endpoint: str) -> str:
    """Zenoh does not say why it could not connect."""
    protocol, _, rest = endpoint.partition("/")
    if protocol == "quic":
        return (
            f"{endpoint} completes no handshake: check the address, OPRC_MESH_SECRET_FILE, "
            "and that the server has this name in --mesh-listen or --mesh-name"
        )

    try:
        address = urlsplit(f"//{rest}")
        socket.create_connection((address.hostname, address.port or 0), timeout=1).close()
    except (OSError, ValueError):
        return f"nothing listens on {endpoint}: start oprc with --mesh-listen, or set OPRC_JOIN"
    return f"{endpoint} refuses this worker: check the port and OPRC_MESH_SECRET_FILE"
