import urllib.error
import urllib.request
from collections.abc import Callable
from datetime import timedelta
from uuid import uuid4

import pytest

from app import Shop
from club import Club, Poster
from oprc_sdk import CallError
from oprc_sdk.testing import TestServer


@pytest.fixture
def id(oprc: TestServer) -> str:
    """The id of a club whose only member is Ann."""
    id = str(uuid4())
    oprc.as_user("ann").object(Club, id).found_club()
    return id


def assert_denied(call: Callable[[], object]) -> CallError:
    with pytest.raises(CallError) as raised:
        call()
    assert raised.value.code == "denied"
    return raised.value


def assert_deleted(oprc: TestServer, id: str) -> None:
    with pytest.raises(urllib.error.HTTPError, match="404"):
        urllib.request.urlopen(f"{oprc.url}/api/v1/classes/Club/objects/{id}")


@pytest.mark.parametrize("user", ["bob", "mutating", "truthy", "raising"])
def test_only_true_without_a_change_admits(oprc: TestServer, id: str, user: str) -> None:
    club = oprc.as_user(user).object(Club, id)
    for call in (club.found_club, club.view, club.plan, lambda: club.wind_up().result()):
        assert "'ann'" not in str(assert_denied(call))
    assert oprc.as_user("ann").object(Club, id).view() == (["ann"], {"log": []})


def test_member_reaches_only_what_is_marked_for_users(oprc: TestServer, id: str) -> None:
    ann = oprc.as_user({"sub": "ann", "email": "ann@example.com"})
    assert ann.object(Club, id).online() == []
    assert ann.functions(Club).email() == "ann@example.com"
    assert_denied(ann.object(Club, id).internal)
    assert_denied(ann.functions(Club).for_services)


def test_visitor_reaches_what_is_marked_if_the_rule_agrees(oprc: TestServer) -> None:
    visitor = oprc.as_visitor()
    assert visitor.object(Poster, "a").read() == "tonight"
    assert_denied(visitor.object(Poster, "draft").read)
    with pytest.raises(CallError, match="unauthenticated"):
        visitor.object(Poster, "a").sign()


def test_function_calls_an_object_with_the_rights_of_its_caller(oprc: TestServer, id: str) -> None:
    assert oprc.as_user("ann").functions(Club).peek(id) == ["ann"]
    assert_denied(lambda: oprc.as_user("bob").functions(Club).peek(id))


def test_authorize_decides_about_a_nested_call_for_a_user(oprc: TestServer, id: str) -> None:
    assert oprc.as_user("ann").functions(Club).glance(id) == ["ann"]
    assert_denied(lambda: oprc.as_user("bob").functions(Club).glance(id))


def test_rule_does_not_serve_the_other_classes_of_its_component(oprc: TestServer) -> None:
    assert "authorize" in str(assert_denied(oprc.as_user("ann").object(Shop).add))


def test_call_without_a_user_names_the_remedy(oprc: TestServer) -> None:
    with pytest.raises(CallError, match="as_user"):
        oprc.object(Club).found_club()


def test_exception_is_hidden_from_the_user_but_not_from_the_test(oprc: TestServer) -> None:
    with pytest.raises(CallError) as raised:
        oprc.as_user("ann").functions(Club).email()
    assert "KeyError" not in str(raised.value)
    assert "KeyError: 'email'" in raised.value.__notes__[-1]


def test_private_methods_take_timers_and_replies_but_no_calls(oprc: TestServer, id: str) -> None:
    club = oprc.as_user("ann").object(Club, id)
    club.plan()
    oprc.advance(timedelta(hours=1))
    assert_denied(lambda: oprc.object(Club, id)._send("forged"))
    assert club.view() == (["ann"], {"log": ["timer", "onwards"]})


@pytest.mark.parametrize("erase", [False, True])
def test_nothing_is_written_back_after_a_deletion(oprc: TestServer, id: str, erase: bool) -> None:
    assert oprc.as_user("ann").object(Club, id).dissolve(erase) == "onwards"
    assert_deleted(oprc, id)


def test_step_of_a_workflow_deletes_its_object(oprc: TestServer, id: str) -> None:
    winding_up = oprc.as_user("ann").object(Club, id).wind_up()
    oprc.wait_until_idle()
    oprc.advance(timedelta(hours=1))
    assert winding_up.result() == "none"
    oprc.wait_until_idle()
    assert_deleted(oprc, id)
