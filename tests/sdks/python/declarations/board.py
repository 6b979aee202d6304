from dataclasses import dataclass, field
from decimal import Decimal

from oprc_sdk import count, find, readonly


@dataclass
class Board:
    members: set[str] = field(default_factory=set)
    budget: Decimal = Decimal(0)

    def plan(self, members: set[str], budget: Decimal) -> None:
        self.members = members
        self.budget = budget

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
