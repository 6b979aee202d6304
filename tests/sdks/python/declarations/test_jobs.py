from datetime import date
from decimal import Decimal
from itertools import islice

import pytest

from jobs import DAY, Jobs, Late, Parcel, Speed
from oprc_sdk import CallError
from oprc_sdk.testing import Event, TestServer

PARCEL = Parcel(date(2026, 12, 24), Decimal("12345678901234567890.10"))


def test_replies_have_their_types(oprc: TestServer) -> None:
    jobs = oprc.object(Jobs, "ann")
    for parcel in (PARCEL, None):
        jobs.begin(parcel)
        oprc.wait_until_idle()
    jobs.ask()
    oprc.wait_until_idle()
    assert jobs.logged() == [repr(PARCEL), "late by 2", "ask: None"]
    assert list(islice(oprc.events(jobs), 2)) == [
        Event("owner", "ann", "track", 1),
        Event("state", "sent", "track", 1),
    ]


def test_replayed_steps_have_their_types(oprc: TestServer) -> None:
    jobs = oprc.object(Jobs)
    typed = jobs.typed()
    jobs.notify("parcel", PARCEL)
    assert typed.result() == repr([{Speed.FAST: (PARCEL, {PARCEL.due})}, PARCEL, b"\xff"])
    assert [jobs.echo(data).result() for data in (b"\xff", b"12", b"")] == [b"\xff", b"12", b""]


def test_replayed_errors_have_their_classes(oprc: TestServer) -> None:
    jobs = oprc.object(Jobs)
    errors = jobs.errors()
    oprc.wait_until_idle()
    oprc.advance(DAY)
    errors.cancel()
    assert errors.result() == ["{'days': 3}", "Late", "Late", "StepTimeout", "Cancelled"]
    assert jobs.logged() == ["refused"]


def test_failure_in_a_task_group_abandons_its_steps_and_ends_the_workflow(oprc: TestServer) -> None:
    jobs = oprc.object(Jobs)
    group = jobs.group()
    oprc.wait_until_idle()
    jobs.notify("go")
    with pytest.raises(Late):
        group.result()
    assert jobs.logged() == ["finally"]


def test_replay_keeps_the_order_in_which_steps_have_ended(oprc: TestServer) -> None:
    jobs = oprc.object(Jobs)
    arrivals = jobs.arrivals()
    for name in "cab":
        jobs.notify(name)
        oprc.wait_until_idle()
    assert arrivals.result() == ["c", "a", "b"]


def test_set_has_the_same_order_in_each_build(oprc: TestServer) -> None:
    assert oprc.object(Jobs).in_set_order("abcdefghij") == "acbedgfihj"


@pytest.mark.parametrize("how", ["race", "wait", "as_completed", "gather"])
def test_helper_that_has_lost_takes_no_signal(oprc: TestServer, how: str) -> None:
    jobs = oprc.object(Jobs)
    loser = jobs.loser(how)
    oprc.wait_until_idle()
    jobs.notify("go")
    assert loser.result() is None


def test_task_that_has_lost_goes_on_when_it_is_awaited_again(oprc: TestServer) -> None:
    jobs = oprc.object(Jobs)
    counting = jobs.until_deadline()
    for _ in range(2):
        jobs.notify("parcel", PARCEL)
    oprc.wait_until_idle()
    oprc.advance(DAY)
    jobs.notify("end")
    assert counting.result() == 2


@pytest.mark.parametrize("how", ["finally", "gather", "group", "failed group"])
def test_cancelled_workflow_finishes_its_compensation(oprc: TestServer, how: str) -> None:
    jobs = oprc.object(Jobs)
    undoing = jobs.undoing(how)
    oprc.wait_until_idle()
    undoing.cancel()
    for _ in range(2):
        oprc.wait_until_idle()
        oprc.advance(DAY / 2)
    with pytest.raises(CallError):
        undoing.result()
    assert jobs.logged() == ["undone"]


@pytest.mark.parametrize(
    ("how", "message"),
    [
        ("timer", "wait with flow.sleep"),
        ("sleep", "wait with flow.sleep"),
        ("http", "HTTP requests in flow.task"),
        ("direct", "Jobs.echo is a workflow"),
        ("async", "the step s: .* cannot be async"),
        ("value", "the step s: .* cannot be recorded"),
        ("caught", r"the step s: ZeroDivisionError.*jobs.py:\d+"),
        ("signal", "`s`.* expected Parcel, found None"),
        ("timeout", r"flow.race .*jobs.py:\d+"),
        ("dropped", r"`s` \(jobs.py:\d+\) was never awaited"),
        ("helper", r"Jobs._mail.*jobs.py:\d+.* never awaited"),
        ("gather", r"Jobs._mail.*jobs.py:\d+.* never awaited"),
        ("unchecked", "`s`.* has failed, and was never awaited"),
        ("captured", "`s`.* has changed the variable sizes"),
        ("escaped", "shares its value with the field log"),
    ],
)
def test_mistake_in_a_workflow_is_named(oprc: TestServer, how: str, message: str) -> None:
    jobs = oprc.object(Jobs)
    with pytest.raises(RuntimeError, match=f"is paused: .*{message}"):
        jobs.wrong(how).result()
    assert jobs.logged() == []
