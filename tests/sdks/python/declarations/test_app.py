import json
import os
import subprocess
import sys
import urllib.error
import urllib.request
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest

from app import Line, Result, Shop, Size, Status, Store, TooDear
from oprc_sdk import CallError
from oprc_sdk.testing import TestServer

INNER = Result(
    id=UUID(int=7),
    at=datetime(2026, 12, 24, 18, 0, 0, 1, UTC),
    total=Decimal("12345678901234567890.10"),
    size=Size.NONE,
    status=Status.ON_HOLD,
    days={date(2026, 1, 2)},
    lines={3: Line(Decimal("9.00"))},
    data=b"\xff",
    extra={"wide": 2**70, "pair": (1.0, Decimal("0.10"))},
)
VALUE = replace(INNER, next=INNER)


def rest(oprc: TestServer, path: str, body: str | None = None) -> str:
    request = urllib.request.Request(
        f"{oprc.url}/api/v1/classes/{path}",
        body and body.encode(),
        {"Content-Type": "application/json"},
    )
    return (
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).read().decode()
    )


def test_values_keep_their_types_in_calls_messages_and_timers(oprc: TestServer) -> None:
    assert repr(oprc.object(Shop).pass_on(VALUE)) == repr(VALUE)
    oprc.object(Store, "timed").later(VALUE)
    oprc.advance(timedelta(hours=1))
    for id in ("called", "sent", "timed"):
        assert repr(oprc.object(Store, id).read()) == repr(VALUE)
    assert [oprc.functions(Shop).json(value) for value in (None, {1}, "a")] == [None, {1}, "a"]


def test_function_cannot_use_stored_attributes(oprc: TestServer) -> None:
    with pytest.raises(Exception, match="stored attribute items, but the call names no object"):
        oprc.functions(Shop).add("a")


def test_time_zone_must_have_a_fixed_offset(oprc: TestServer) -> None:
    assert oprc.functions(Shop).json(VALUE.at.astimezone(ZoneInfo("UTC"))) == VALUE.at
    with pytest.raises(Exception, match="Europe/Berlin would become a fixed offset"):
        oprc.functions(Shop).json(VALUE.at.astimezone(ZoneInfo("Europe/Berlin")))


def test_rest_has_the_names_of_the_source(oprc: TestServer) -> None:
    invoke = "Shop/objects/rest/invoke"
    assert (
        rest(oprc, f"{invoke}/double", '{"line": {"unit_price": "4.50"}}')
        == '{"unit_price":9.00,"status":"on_hold"}'
    )
    assert rest(oprc, f"{invoke}/sendMessage", '{"from_": "ann"}') == '"hello ann 2 10"'
    assert rest(oprc, f"{invoke}/sendMessage", '["ann", 1, null]') == '"hello ann 1 None"'
    assert oprc.object(Shop).sendMessage("ann", limit=None) == "hello ann 2 None"


def test_class_has_its_own_methods_with_their_marks_and_docs(oprc: TestServer) -> None:
    methods = {method["name"]: method for method in json.loads(rest(oprc, "Shop"))["methods"]}
    assert (methods["list"]["readonly"], methods["list"]["doc"]) == (True, "Returns the items.")
    assert "read" not in methods


def test_wrong_argument_is_the_mistake_of_the_caller(oprc: TestServer) -> None:
    with pytest.raises(urllib.error.HTTPError) as raised:
        rest(oprc, "Shop/objects/rest/invoke/double", '{"line": {"unit_price": 4, "rebate": 4}}')
    assert raised.value.code == 400 and b"rebate" in raised.value.read()


@pytest.mark.parametrize("patch", [{}, {"avatar": None}, {"name": "Ann"}])
def test_result_has_only_declared_members(oprc: TestServer, patch: dict[str, str | None]) -> None:
    result = rest(oprc, "Shop/functions/patch", json.dumps([patch]))
    assert json.loads(result) == [patch, {"unit_price": 1, "status": "new"}]


def test_uncaught_error_of_a_callee_keeps_its_class_and_payload(oprc: TestServer) -> None:
    shop = oprc.object(Shop)
    with pytest.raises(TooDear) as raised:
        shop.buy(VALUE.total)
    assert raised.value.payload == Line(VALUE.total)
    assert shop.list() == []


def test_undeclared_error_is_a_bug(oprc: TestServer) -> None:
    with pytest.raises(CallError, match=r"does not declare; .* @raises.*\(trap\)"):
        oprc.object(Store).refuse(None)


def test_error_of_an_atomic_method_undoes_its_calls(oprc: TestServer) -> None:
    with pytest.raises(CallError, match="declined") as raised:
        oprc.object(Shop).undone(VALUE)
    assert raised.value.payload == {"reason": "declined", "retry_after": 5}
    assert oprc.object(Store, "undone").read() is None


def test_exception_has_its_message_and_line(oprc: TestServer) -> None:
    with pytest.raises(CallError, match=r"ZeroDivisionError: .* \(app.py:\d+ in größe\)"):
        oprc.object(Shop).größe()
    with pytest.raises(CallError, match=r"does not export Shop\._add.*remove the underscore"):
        oprc.object(Shop).hidden_timer()


def test_trigger_passes_a_change(oprc: TestServer) -> None:
    shop = oprc.object(Shop, "watched")
    assert shop.add("tea", "tea") == {"tea": 2}
    assert shop.list() == ["tea", "tea"]
    oprc.wait_until_idle()
    [change] = [
        change for change in oprc.object(Store, "audit").recorded() if change.object == "watched"
    ]
    assert (change.class_, change.action, change.new) == ("Shop", "create", b'["tea","tea"]')
    assert not change.omitted


def test_trigger_says_that_a_large_value_is_omitted(oprc: TestServer) -> None:
    oprc.object(Shop, "large").add("x" * 600_000)
    oprc.wait_until_idle()
    changes = oprc.object(Store, "audit").recorded()
    assert [(it.new, it.omitted) for it in changes if it.object == "large"] == [(None, True)]


def test_edit_is_built_on_the_same_base_and_is_not_for_production(oprc: TestServer) -> None:
    source = Path("app.py")
    component = Path("target/shop.wasm")
    text = source.read_text(encoding="utf-8")
    try:
        source.write_text(text.replace('"hello"', '"howdy"'), encoding="utf-8")
        build = subprocess.run(
            [sys.executable, "-m", "oprc_sdk.build"],
            env={**os.environ, "OPRC_DEV": "1"},
            capture_output=True,
            text=True,
            check=False,
        )
    finally:
        source.write_text(text, encoding="utf-8")
    assert (build.returncode, build.stderr) == (0, "")
    assert b"howdy" in component.read_bytes()
    deploy = subprocess.run(
        [os.environ.get("OPRC_BINARY", "oprc"), "deploy", "--no-build", "--server", oprc.url],
        capture_output=True,
        text=True,
        check=False,
    )
    assert deploy.returncode != 0 and "development build" in deploy.stderr


def test_secrets_and_settings_are_set_by_the_test(oprc: TestServer) -> None:
    oprc.set_secret(Store, "KEY", "hidden")
    oprc.set_config(Store, "CURRENCY", "EUR")
    assert oprc.object(Store).settings() == ["hidden", "EUR"]
    assert "KEY" in rest(oprc, "Store/secrets")
    with pytest.raises(RuntimeError, match="cannot change the secrets of Store"):
        oprc.set_secret(Store, "no name", "hidden")
