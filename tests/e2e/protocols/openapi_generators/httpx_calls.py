"""Calls each method with the clients of openapi-python-client. The argument is the server's URL."""

import importlib
import json
import re
import sys
from pathlib import Path
from typing import Any

from sdk_httpx import models as sdk
from sdk_httpx.api.methods import invoke_echo_line, invoke_first_line
from wit_httpx import Client, models
from wit_httpx.api.functions import call_add
from wit_httpx.api.methods import (
    invoke_check,
    invoke_close_period,
    invoke_describe,
    invoke_echo_integer,
    invoke_echo_signed,
    invoke_echo_usage,
    read_describe,
)

client = Client(sys.argv[1])


def as_json(value: Any) -> Any:
    if isinstance(value, list):
        return [as_json(item) for item in value]
    return value.to_dict() if hasattr(value, "to_dict") else value


def values_come_back(package: str, method: str, values: list[Any]) -> None:
    words = re.split("[-_]", method)
    module = importlib.import_module(f"{package}.api.methods.invoke_{'_'.join(words)}")
    name = "".join(map(str.title, words)) + "Arguments"
    arguments = getattr(importlib.import_module(f"{package}.models"), name)
    for value in values:
        response = module.sync_detailed(
            "o", client=client, body=arguments.from_dict({"value": value})
        )
        assert response.status_code == 200, (method, value, response)
        assert as_json(response.parsed) == value, (method, value, response)


for document, methods in json.loads(Path("values.json").read_bytes()).items():
    for method, values in methods.items():
        values_come_back(f"{document}_httpx", method, values)

largest = models.EchoIntegerArguments(2**64 - 1)
assert invoke_echo_integer.sync("o", client=client, body=largest) == 2**64 - 1
smallest = models.EchoSignedArguments(-(2**63))
assert invoke_echo_signed.sync("o", client=client, body=smallest) == -(2**63)

assert invoke_close_period.sync_detailed("o", client=client).status_code == 204
assert call_add.sync(client=client, body=models.AddArguments(left=2, right=-5)) == -3

green = models.Colour.DARK_GREEN
job = read_describe.sync("o", client=client, colour=green, sizes=[1, 2], note="5")
assert job == models.Job(cpu_ms=3, note="5"), job
posted = invoke_describe.sync("o", client=client, body=models.DescribeArguments(green, [4]))
assert posted == models.Job(cpu_ms=4, note=None), posted

# A result is an argument of the same type.
usage = models.UsageBatchJob(batch_job=job)
assert invoke_echo_usage.sync("o", client=client, body=models.EchoUsageArguments(usage)) == usage
line = invoke_first_line.sync("o", client=client)
assert line == sdk.Line(article="nail", unit_count=3), line
assert invoke_echo_line.sync("o", client=client, body=sdk.EchoLineArguments(line)) == line

assert invoke_check.sync("o", client=client, body=models.CheckArguments(0)) is green
problem = invoke_check.sync("o", client=client, body=models.CheckArguments(7))
assert isinstance(problem, models.Problem), problem
assert models.Refusal.from_dict(problem.error) == models.Refusal(reason_code=7)

print("all calls succeeded")
