from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any, TypedDict

from oprc_sdk import (
    CallError,
    Column,
    Included,
    Query,
    UniqueViolation,
    aggregate,
    count,
    exists,
    find,
    find_by_id,
    readonly,
    remote,
)


class Stage(Enum):
    DRAFT = "draft"
    FINAL = "final"


class Budget(TypedDict):
    id: str
    budget: Decimal


@dataclass
class Linked:
    stage: Stage
    parent: Annotated[Budget | None, Included("Board")]
    others: Annotated[list[Budget], Included("Board", by="related")]


@dataclass
class Total:
    member: Annotated[str, Column("members")]
    boards: Annotated[int, Column("count()")]
    budget: Annotated[Decimal, Column("sum(budget)")]


@dataclass
class Board:
    members: set[str] = field(default_factory=set)
    budget: Decimal = Decimal(0)
    slug: str | None = None
    fee: Decimal = Decimal("1.10")
    notes: str = ""
    stage: Stage = Stage.DRAFT
    due: date | None = None
    parent: str | None = None
    related: list[str] = field(default_factory=list)

    def plan(self, members: set[str], budget: Decimal) -> None:
        self.members = members
        self.budget = budget

    def rename(self, slug: str) -> None:
        self.slug = slug

    def rename_other(self, id: str, slug: str) -> bool:
        try:
            remote(Board, id).rename(slug)
        except UniqueViolation:
            return False
        return True

    def join(self, user: str, notes_length: int) -> tuple[int, list[int]]:
        """Returns the number of the user's boards, and the length of the notes of each one."""
        self.members.add(user)
        where = {"members": {"has": user}}
        total = count(Board, where=where, snapshot=True)
        self.notes = "x" * notes_length
        page = find(Board, where=where, order={"budget": "asc"}, fields=["notes"])
        return total, [len(board.fields["notes"]) for board in page.items]

    @readonly
    def page_sizes(self, user: str, limit: int) -> list[int]:
        where = {"members": {"has": user}}
        pages = [find(Board, where=where, order={"budget": "asc"}, limit=limit)]
        while after := pages[-1].next:
            pages.append(
                find(Board, where=where, order={"budget": "asc"}, limit=limit, after=after)
            )
        return [len(page.items) for page in pages]

    @readonly
    def fee_of(self, slug: str) -> str:
        return str(find(Board, where={"slug": slug}, fields=["fee"]).items[0].fields["fee"])

    @readonly
    def budgets_of(self, user: str, above: Decimal) -> list[Decimal]:
        where = {"members": {"has": user}, "budget": {"gt": above}}
        page = find(Board, where=where, order={"budget": "desc"}, fields=["budget"])
        return [board.fields["budget"] for board in page.items]

    @readonly
    def count_with(self, key: str, element: str) -> int:
        return count(Board, where={key: {"has": element}}, scan=True)

    @readonly
    def search(self, text: str) -> list[int]:
        where = {"members": {"search": text}}
        return [len(find(Board, where=where).items), count(Board, where=where)]

    @readonly
    def feed(self, users: set[str], offset: int) -> tuple[int, list[str]]:
        query: Query = {
            "where": {"members": {"has_any": users}},
            "filter": {"$or": [{"slug": None}, {"$not": {"slug": {"in": ["hidden"]}}}]},
            "order": {"budget": "desc"},
            "offset": offset,
            "limit": 2,
        }
        return count(Board, **query), [board.id for board in find(Board, **query).items]

    @readonly
    def with_slugs(self, slugs: list[str]) -> list[str]:
        return [board.id for board in find(Board, where={"slug": {"in": slugs}}).items]

    @readonly
    def count_due(self, due: date) -> int:
        return count(Board, where={"due": due}, order={"budget": "desc"})

    def link(self, id: str, parent: str, related: list[str]) -> Linked | None:
        """Stores the references, and returns what a query of this board includes."""
        self.parent = parent
        self.related = related
        return find_by_id(Board, id, row=Linked)

    @readonly
    def parent_budget(self, id: str) -> Any:
        [board] = find(
            Board, ids=[id], include={"parent": {"class": Board, "fields": ["budget"]}}
        ).items
        parent = board.included["parent"]
        return parent and parent.fields["budget"]

    @readonly
    def look_up(self, id: str) -> tuple[bool, Budget | None]:
        return exists(Board, id), find_by_id(Board, id, row=Budget)

    def finish(self, ids: list[str], due: date) -> list[tuple[Stage, int, Any, Any, Any]]:
        """Changes this board first, so that the groups have an uncommitted write."""
        self.stage = Stage.FINAL
        self.due = due
        groups = aggregate(
            Board, ids=ids, group_by=["stage"], sum=["budget"], avg=["fee"], max=["due"]
        )
        return [
            (it.key["stage"], it.count, it.sum["budget"], it.avg["fee"], it.max["due"])
            for it in groups
        ]

    @readonly
    def largest_total(self, ids: list[str]) -> list[Total]:
        order = {"sum(budget)": "desc"}
        return aggregate(Board, ids=ids, row=Total, group_order=order, group_limit=1)

    @staticmethod
    def reach(id: str) -> None:
        remote(Board, id).look_up(id)

    @staticmethod
    def try_reach(id: str) -> str:
        try:
            Board.reach(id)
        except CallError as error:
            return error.code
        return "ok"
