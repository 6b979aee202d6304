"""The class of the comparison `work`. board.rs describes its methods."""

from dataclasses import dataclass, field
from datetime import UTC, datetime

from oprc_sdk import FieldMap, find, readonly


@dataclass
class Card:
    id: str
    title: str
    column: str
    author: str
    created_at: datetime


@dataclass
class View:
    title: str
    cards: list[Card]


@dataclass
class Item:
    text: str
    done: bool
    estimate: float
    labels: list[str]


@dataclass
class Section:
    name: str
    items: list[Item]


@dataclass
class Plan:
    revision: int = 0
    sections: list[Section] = field(default_factory=list)


@dataclass
class Summary:
    id: str
    title: str
    team: str
    visits: int


@dataclass
class Board:
    title: str = "Plans"
    team: str = "none"
    visits: int = 0
    plan: Plan = field(default_factory=Plan)
    cards: FieldMap[Card] = field(default_factory=FieldMap)

    def add_cards(self, count: int) -> None:
        for n in range(count):
            created_at = datetime.fromtimestamp(n, UTC)
            self.cards[f"c{n}"] = Card(f"c{n}", f"{n:x>73}", "todo", "ann", created_at)

    @readonly
    def view(self, nonce: int | None = None) -> View:
        return View(self.title, sorted(self.cards.values(), key=lambda card: card.created_at))

    def move_card(self, id: str) -> None:
        card = self.cards[id]
        card.column = "done" if card.column == "todo" else "todo"

    def save_plan(self, sections: list[Section]) -> None:
        self.visits += 1
        self.plan = Plan(self.visits, sections)

    @readonly
    def boards_of(self, team: str) -> list[Summary]:
        page = find(Board, where={"team": team}, fields=["title", "team", "visits"], limit=50)
        return [Summary(item.id, **item.fields) for item in page.items]
