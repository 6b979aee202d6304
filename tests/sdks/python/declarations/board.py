from dataclasses import dataclass, field
from decimal import Decimal

from oprc_sdk import UniqueViolation, count, find, readonly, remote


@dataclass
class Board:
    members: set[str] = field(default_factory=set)
    budget: Decimal = Decimal(0)
    slug: str | None = None
    fee: Decimal = Decimal("1.10")
    notes: str = ""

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
