import pytest

from app import COUNT_MAX, MyClass
from oprc_sdk import CallError, MethodError
from oprc_sdk.testing import TestServer


def test_counts_are_added() -> None:
    object = MyClass()
    assert object.increment(2) == 2
    assert object.increment(3) == 5
    assert object.value() == 5


def test_overflow_is_an_error() -> None:
    object = MyClass(count=COUNT_MAX)
    with pytest.raises(MethodError, match="too large"):
        object.increment(1)


def test_count_is_kept_when_the_server_restarts(oprc: TestServer) -> None:
    object = oprc.object(MyClass)
    assert object.increment(5) == 5
    oprc.restart()
    assert object.value() == 5


def test_user_reaches_only_her_own_counter(oprc: TestServer) -> None:
    alice = oprc.as_user("alice")
    assert alice.object(MyClass, "alice").increment(1) == 1
    with pytest.raises(CallError, match="denied"):
        alice.object(MyClass, "bob").value()
