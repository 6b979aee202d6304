"""How a worker reaches its cluster, from the variables that the processes of oprc read too."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

# Where a host, a router and `oprc dev` listen by default.
_DEFAULT_ENDPOINT = "tcp/127.0.0.1:7447"
_ENDPOINT = re.compile(r"(tcp|quic)/[^/]+:\d{1,5}([?#].*)?")


class SettingsError(ValueError):
    """A setting is wrong, so another attempt to connect would not help."""


@dataclass(frozen=True)
class Settings:
    """An empty text is a setting that is absent."""

    endpoints: list[str]
    cluster: str
    zenoh_config: str
    mesh_secret: str = field(repr=False)
    api_key: str = field(repr=False)


def read_settings(variables: Mapping[str, str]) -> Settings:
    """Raises `SettingsError`, whose message names the variable."""
    zenoh_config = variables.get("OPRC_ZENOH_CONFIG", "")
    mesh_secret = _secret(variables, "OPRC_MESH_SECRET")
    join = variables.get("OPRC_JOIN") or ("" if zenoh_config else _DEFAULT_ENDPOINT)
    endpoints = join.replace(",", " ").split()

    for endpoint in endpoints:
        if not _ENDPOINT.fullmatch(endpoint):
            raise SettingsError(
                f"OPRC_JOIN has {endpoint}, which is no mesh endpoint; "
                "use the --mesh-listen of a host or router, such as quic/10.0.0.1:7447"
            )
        if endpoint.startswith("quic/") and not (mesh_secret or zenoh_config):
            raise SettingsError(f"{endpoint} needs the mesh secret; set OPRC_MESH_SECRET_FILE")

    cluster = variables.get("OPRC_CLUSTER", "")
    return Settings(endpoints, cluster, zenoh_config, mesh_secret, _secret(variables, "OPRC_KEY"))


def _secret(variables: Mapping[str, str], name: str) -> str:
    path = variables.get(f"{name}_FILE")
    try:
        text = Path(path).read_text(encoding="utf-8-sig") if path else variables.get(name, "")
    except (OSError, UnicodeError) as error:
        raise SettingsError(f"cannot read {name}_FILE: {error}") from None
    return text.strip()
