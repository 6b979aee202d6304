"""Calls a server through the clients that `oprc class client` generated for the guests `types` and
`counter`.

The arguments are the server's URL and the names of the two client classes.
"""

import sys

import counter_client
import types_client

url, types_name, counter_name = sys.argv[1:]
client = getattr(types_client, types_name)(url)
person = {
    "first-name": "Ada",
    "age": None,
    "home": {"x": 1, "y": -1},
    "picture": b"\0\xff",
    "tags": ["a", ""],
}
values = {
    "echo_bool": [True, False],
    "echo_u64": [2**64 - 1],
    "echo_s64": [-(2**63)],
    "echo_f32": [0.5],
    "echo_f64": [-1.25],
    "echo_char": ["🦀"],
    "echo_string": ["größe\n"],
    "echo_bytes": [b"", bytes(range(256))],
    "echo_lists": [[["a", "b"], []]],
    "echo_byte_lists": [[b"", b"\xff"]],
    "echo_option": [None, 7],
    "echo_option_option": [None, {"some": None}, {"some": 7}],
    "echo_tuple": [(1, "a", True)],
    "echo_results": [[{"ok": 1}, {"err": "dark-green"}]],
    "echo_people": [[person]],
    "echo_shape": ["nothing", {"circle": 1.5}, {"polygon": [{"x": 1, "y": 2}]}, {"label": None}],
    "echo_colour": ["dark-green"],
    "echo_rights": [["read", "run-as-other"]],
}


def failure(method, *arguments):
    """Returns the error of a call that must fail."""
    try:
        result = method(*arguments)
    except (types_client.CallError, counter_client.CallError) as error:
        return error
    raise AssertionError(f"the call returned {result!r}")


for target in (client.functions(), client.object("alice")):
    for method, cases in values.items():
        for value in cases:
            result = getattr(target, method)(value)
            assert result == value, (method, value, result)
    assert target.greet("Ada") == "Ada"
    assert target.keyword(type=5) == 5
    assert target.nothing() is None
    assert target.checked_bytes(False) == b"\x01\x02\xfe"
    error = failure(target.checked_bytes, True)
    assert (error.code, error.error, error.may_have_taken_effect) == (
        "function-error",
        b"\0\xff",
        False,
    ), error
    assert failure(target.checked_point, True).error == {"x": -1, "y": 1}
    error = failure(target.echo_u8, 256)
    assert error.code == "invalid" and "u8" in error.detail, error

counters = getattr(counter_client, counter_name)(
    f"http://127.0.0.1:1,{url}"
)  # the first server is dead
once = counters.object("a", idempotency_key="order-4711")
assert [once.increment(5), once.increment(5)] == [5, 5]
assert [counters.object("a").increment(5), counters.object("a").increment(5)] == [10, 15]
assert counters.object("a").value() == 15
error = failure(
    getattr(counter_client, counter_name)("http://127.0.0.1:1", timeout=0.3).object("a").value
)
assert (error.code, error.may_have_taken_effect) == ("unreachable", False), error
print("all calls succeeded")
