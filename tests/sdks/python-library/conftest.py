"""One server has the classes of all tests. The environment names the running databases."""

import os
import shutil
import subprocess
import sys

import pytest

from api import Api
from oprc_sdk.testing import TestServer
from probes.connections import Servers
from sources import HERE, ROOT

COMPONENT = "target/app.wasm"
LIBRARY_MANIFEST = """
[class]
name = "Probe"
component = "{component}"
limits.wall_ms = 30000
allow.http = ["{api}"]
"""
NETWORK_MANIFEST = """
[[class]]
name = "Client"
component = "{component}"
messages.attempts = 1
allow.http = ["{api}"]
allow.tcp = {tcp}

[[class]]
name = "Web"
limits.wall_ms = 30000
limits.upload_mib = 8

[[class]]
name = "Plain"
"""


@pytest.fixture(scope="session")
def api():
    return Api()


@pytest.fixture(scope="session")
def servers(api):
    return Servers(
        api=api.server_port,
        postgres=int(os.environ["POSTGRES_PORT"]),
        redis=int(os.environ["REDIS_PORT"]),
        redis_tls=int(os.environ["REDIS_TLS_PORT"]),
        password=os.environ["DATABASE_PASSWORD"],
        authority=os.environ["DATABASE_AUTHORITY"],
    )


@pytest.fixture(scope="session")
def server(tmp_path_factory, api, servers):
    ports = (servers.api, servers.postgres, servers.redis, servers.redis_tls, servers.closed)
    tcp = [f"localhost:{port}" for port in ports]

    def project(app, manifest):
        folder = tmp_path_factory.mktemp("project")
        shutil.copytree(HERE, folder, dirs_exist_ok=True)
        shutil.copytree(ROOT / "sdk/python/oprc_sdk", folder / "oprc_sdk")
        shutil.copy(HERE / app, folder / "app.py")

        # The ports change with each run, so the build gets a manifest without them.
        file = folder / "oprc.toml"
        file.write_text(manifest.format(component=COMPONENT, api="", tcp=[]))
        build = [sys.executable, "-m", "oprc_sdk.build"]
        subprocess.run([HERE.parent / "build-once", COMPONENT, *build], cwd=folder, check=True)
        file.write_text(manifest.format(component=COMPONENT, api=api.url, tcp=tcp))
        return folder

    library = project("app.py", LIBRARY_MANIFEST)
    network = project("network_app.py", NETWORK_MANIFEST)
    with TestServer(library, network) as server:
        yield server
