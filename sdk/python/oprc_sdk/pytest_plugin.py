"""The pytest fixture `oprc`.

A project enables it in `conftest.py`: `pytest_plugins = ["oprc_sdk.pytest_plugin"]`.
"""

from collections.abc import Iterator

import pytest

from .testing import TestServer


@pytest.fixture(scope="session")
def oprc(pytestconfig: pytest.Config) -> Iterator[TestServer]:
    """A server with the classes of this project. All tests share it, and its clock."""
    with TestServer(pytestconfig.rootpath) as server:
        yield server
