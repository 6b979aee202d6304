import pytest

from oprc_sdk import CallError
from probes.connections import CHECKS, Client


@pytest.mark.parametrize("name", CHECKS)
def test_probe_passes_in_a_task(server, servers, name):
    server.object(Client).in_task(name, servers).result()


def test_error_in_a_turn_says_to_use_a_task(server, servers):
    with pytest.raises(CallError, match="a task"):
        server.object(Client).in_turn(servers)
