"""Calls each method with the clients of OpenAPI Generator. The argument is the server's URL."""

import json
import re
import sys
from pathlib import Path
from types import ModuleType
from typing import Any

import sdk_pydantic as sdk
import wit_pydantic as wit


def client_of(package: ModuleType) -> Any:
    return package.ApiClient(package.Configuration(host=sys.argv[1]))


def values_come_back(package: ModuleType, method: str, values: list[Any]) -> None:
    client = client_of(package)
    words = re.split("[-_]", method)
    call = getattr(package.MethodsApi(client), f"invoke_{'_'.join(words)}")
    arguments = getattr(package, "".join(map(str.title, words)) + "Arguments")
    for value in values:
        body = {f"{'_'.join(words)}_arguments": arguments.from_dict({"value": value})}
        result = call("o", **body)
        assert client.sanitize_for_serialization(result) == value, (method, value, result)


for document, methods in json.loads(Path("values.json").read_bytes()).items():
    for method, values in methods.items():
        values_come_back({"wit": wit, "sdk": sdk}[document], method, values)

api = wit.MethodsApi(client_of(wit))
assert api.invoke_echo_integer("o", wit.EchoIntegerArguments(value=2**64 - 1)) == 2**64 - 1
assert api.invoke_echo_signed("o", wit.EchoSignedArguments(value=-(2**63))) == -(2**63)

assert api.invoke_close_period_with_http_info("o").status_code == 204
assert wit.FunctionsApi(client_of(wit)).call_add(wit.AddArguments(left=2, right=-5)) == -3

green = wit.Colour("dark-green")
job = api.read_describe("o", colour=green, sizes=[1, 2], note="5")
assert job == wit.Job(cpu_ms=3, note="5"), job
posted = api.invoke_describe("o", wit.DescribeArguments(colour=green, sizes=[4]))
assert posted == wit.Job(cpu_ms=4, note=None), posted

# A result is an argument of the same type.
usage = wit.Usage(wit.UsageBatchJob(batch_job=job))
echoed = api.invoke_echo_usage("o", wit.EchoUsageArguments(value=usage))
assert echoed.actual_instance == usage.actual_instance, echoed
sdk_api = sdk.MethodsApi(client_of(sdk))
line = sdk_api.invoke_first_line("o")
assert (line.article, line.unit_count) == ("nail", 3), line
assert sdk_api.invoke_echo_line("o", sdk.EchoLineArguments(value=line)) == line

assert api.invoke_check("o", wit.CheckArguments(reason=0)) is green
try:
    api.invoke_check("o", wit.CheckArguments(reason=7))
except wit.ApiException as failure:
    assert wit.Refusal.from_dict(failure.data.error) == wit.Refusal(reason_code=7)
else:
    raise AssertionError("the call has succeeded")

print("all calls succeeded")
