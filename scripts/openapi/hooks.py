"""Extensions of schemathesis for this product; see scripts/openapi-check."""

import schemathesis
from hypothesis import strategies as st

# generates binary bodies
for media_type in ("application/wasm", "application/octet-stream"):
    schemathesis.openapi.media_type(media_type, st.binary(max_size=64))

# Functions that can fail on valid input: the result has no JSON form, memory runs out, or the
# counter overflows.
FALLIBLE_FUNCTIONS = ("/infinity", "/not-a-number", "/join", "/pad", "/increment")
FUNCTION_ERRORS = ("trap", "memory-limit", "cpu-limit", "wall-limit")


@schemathesis.check
def no_server_error(ctx, response, case):
    """Rejects responses with status 5xx, except for short timeouts of the request, unknown hosts
    and errors of the function itself.
    """
    if response.status_code < 500:
        return
    code = response.json().get("code")
    timeout = int((case.headers or {}).get("X-Request-Timeout-Ms", 10_000))
    if code == "deadline" and timeout < 2_000:
        return
    if code == "unavailable" and case.path.endswith(
        "/cluster/archive"
    ):  # of a host with a random id
        return
    if code in FUNCTION_ERRORS and case.path.endswith(FALLIBLE_FUNCTIONS):
        return
    raise AssertionError(f"{response.status_code} {code}: {response.text}")
