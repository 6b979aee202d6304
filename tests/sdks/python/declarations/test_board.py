from contextlib import closing
from datetime import date
from decimal import Decimal
from http.client import HTTPConnection

import pytest

from board import Board, Budget, Linked, Stage, Total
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


def test_queries_have_alternatives_filters_offsets_includes_and_aggregates(
    oprc: TestServer,
) -> None:
    ids = ["f1", "f2", "f3", "f4"]
    budgets = {id: Decimal(f"1.00000000000000000{id[1]}") for id in ids}
    for id, members in zip(ids, [{"fay", "gus"}, {"gus"}, {"fay"}, {"fay"}], strict=True):
        oprc.object(Board, id).plan(members, budgets[id])
    oprc.object(Board, "f3").rename("hidden")
    board = oprc.object(Board, "f1")

    assert board.feed({"fay", "gus"}, 1) == (3, ["f2", "f1"])
    assert board.with_slugs(["hidden", "unused"]) == ["f3"]

    f2, f3, f4 = (Budget(id=id, budget=budgets[id]) for id in ids[1:])
    assert board.link("f1", "none", []) == Linked(Stage.DRAFT, None, [])
    assert board.link("f1", "f2", ["f4", "none", "f3"]) == Linked(Stage.DRAFT, f2, [f4, f3])
    assert board.parent_budget("f1") == budgets["f2"]

    due = date(2027, 1, 1)
    assert board.finish(ids, due) == [
        (Stage.DRAFT, 3, Decimal("3.000000000000000009"), Decimal("1.1"), None),
        (Stage.FINAL, 1, budgets["f1"], Decimal("1.1"), due),
    ]
    assert board.largest_total(ids) == [Total("fay", 3, Decimal("3.000000000000000008"))]


def test_missing_index_of_a_count_has_the_hint_for_its_page(oprc: TestServer) -> None:
    with pytest.raises(CallError, match=r'fields = \["due", "-?budget"\]') as raised:
        oprc.object(Board).count_due(date(2027, 1, 1))
    assert raised.value.code == "missing-index"


def test_impossible_id_names_no_object_and_a_call_of_it_can_be_caught(oprc: TestServer) -> None:
    board, functions = oprc.object(Board, "known"), oprc.functions(Board)
    board.plan(set(), Decimal(7))
    assert board.look_up("known") == (True, Budget(id="known", budget=Decimal(7)))
    assert board.look_up("unknown") == (False, None)
    assert functions.try_reach("known") == "ok"

    for id in ("", "a" * 3000, "a\0b"):
        assert board.look_up(id) == (False, None)
        assert functions.try_reach(id) == "invalid"
        with pytest.raises(CallError) as in_function:
            functions.reach(id)
        with pytest.raises(CallError) as in_method:
            board.rename_other(id, "x")
        assert in_function.value.code == in_method.value.code == "invalid"
