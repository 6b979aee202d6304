"""Runs the probes in one component, with the default limits for memory and processor time."""

import inspect
import json
import random
from importlib import metadata

import httpx
import pytest

from app import PROBES
from sources import ROOT, place

PACKAGES = [
    "boto3",
    "urllib3",
    "requests",
    "cryptography",
    "python-dateutil",
    "pyyaml",
    "pydantic",
    "pygments",
    "click",
    "httpx",
]


@pytest.fixture(scope="module")
def call(server, api):
    with httpx.Client(base_url=server.url, timeout=60, trust_env=False) as client:

        def call(name):
            """Returns the result of a probe as text, or the problem."""
            method = "run-async" if inspect.iscoroutinefunction(PROBES[name]) else "run"
            return client.post(
                f"/api/v1/classes/Probe/objects/{name}/invoke/{method}", json=[name, api.url]
            ).json()

        yield call


@pytest.mark.parametrize("name", [name for name in PROBES if name.startswith("check_")])
def test_probe_passes(call, name):
    result = call(name)
    assert result == "None", json.dumps(result)


def test_random_values_differ_in_each_call_unless_seeded(call):
    seeded, *others = zip(
        json.loads(call("random_values")), json.loads(call("random_values")), strict=True
    )
    assert set(seeded) == {random.Random(1).random()}
    assert [pair for pair in others if pair[0] == pair[1]] == []


def test_exception_of_a_library_names_the_line_of_the_project(call):
    problem = call("log_and_fail")
    assert problem["code"] == "trap"
    assert problem["detail"].startswith("JSONDecodeError: Expecting property name")
    assert problem["detail"].endswith(
        f"({place('probes/library.py', 'json.loads', 'log_and_fail')})"
    )
    assert "json/decoder.py" in str(problem["backtrace"])
    assert "INFO:shop:paid 3" in str(problem["output"])


def test_exception_of_a_task_names_its_line(call):
    assert (
        call("fail_in_task")["detail"]
        == f"KeyError: 'ann' ({place('probes/tasks.py', 'return {}', 'look_up')})"
    )


def test_work_that_nothing_awaits_fails_the_call(call):
    assert "has returned before the asyncio task sleep()" in call("forget_task")["detail"]
    assert "has failed, and nothing has awaited it" in call("forget_failure")["detail"]
    assert "fail_in_task() (probes/tasks.py:" in call("forget_coroutine")["detail"]


def test_guide_has_the_results_of_the_popular_packages(call):
    table = "| package | version | tried | result |\n| --- | --- | --- | --- |\n"
    for package in PACKAGES:
        name = "use_" + package.replace("-", "_")
        result = call(name)
        shown = "works" if result == "None" else result
        table += f"| {package} | {metadata.version(package)} | {PROBES[name].__doc__} | {shown} |\n"
    assert table + "\n" in (ROOT / "docs/build/python-packages.md").read_text(), (
        f"the guide must have this table:\n{table}"
    )
    assert table.count("| works |") >= 8
