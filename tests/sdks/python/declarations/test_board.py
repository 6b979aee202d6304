from contextlib import closing
from decimal import Decimal
from http.client import HTTPConnection

import pytest

from board import Board
from oprc_sdk import CallError, UniqueViolation
from oprc_sdk.testing import TestServer


def test_queries_take_values_and_are_checked_against_the_state(oprc: TestServer) -> None:
    low, middle, high = (Decimal(f"1.00000000000000000{digit}") for digit in "123")
    for budget in (low, middle, high):
        oprc.object(Board).plan({"ann", "bob"}, budget)
    board = oprc.object(Board)
    board.plan({"bob"}, high)

    assert board.budgets_of("ann", low) == [high, middle]
    assert board.count_with("members", "ann") == 3
    assert board.search("BO án") == [3, 3]
    with pytest.raises(CallError, match='no field "member"'):
        board.count_with("member", "ann")


def test_query_sees_own_writes_and_returns_all_matches(oprc: TestServer) -> None:
    assert oprc.object(Board).join("eve", 70_000) == (1, [70_000])
    for _ in range(100):
        oprc.object(Board).plan({"eve"}, Decimal(1))

    board = oprc.object(Board)
    total, lengths = board.join("eve", 1)
    assert (total, len(lengths)) == (102, 102)
    assert board.page_sizes("eve", 40) == [40, 40, 22]
    with pytest.raises(CallError, match="limit") as raised:
        board.page_sizes("eve", 0)
    assert raised.value.code == "invalid"


def test_found_object_has_the_exact_default_of_a_missing_field(oprc: TestServer) -> None:
    board = oprc.object(Board, "sparse")
    board.rename("sparse")
    with closing(HTTPConnection(oprc.url.removeprefix("http://"))) as connection:
        connection.request("DELETE", "/api/v1/classes/Board/objects/sparse/fields/fee")
        assert connection.getresponse().status < 300
    assert board.fee_of("sparse") == "1.10"


def test_method_can_handle_the_violation_of_a_unique_index(oprc: TestServer) -> None:
    board = oprc.object(Board)
    assert board.rename_other("first", "roadmap")
    assert not board.rename_other("second", "roadmap")
    with pytest.raises(UniqueViolation, match="by-slug"):
        board.rename("roadmap")
