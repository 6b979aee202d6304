from decimal import Decimal

import pytest

from board import Board
from oprc_sdk import CallError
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
