from dataclasses import dataclass, field
from typing import Any

from oprc_sdk import FieldMap


@dataclass
class Member:
    name: str


@dataclass
class Team:
    STATE_VERSION = 2

    @staticmethod
    def upgrade_state(_from_version: int, state: FieldMap[Any]) -> None:
        for key, member in state.range(prefix="members/"):
            state[key.replace("members", "people")] = member
            del state[key]
        if "total" in state:
            state["amount"] = state.get("totl", 0)
            del state["total"]
        for key in state.starting_with("notes/"):
            state["amount"] = state.get(key.removeprefix("notes/"), 0)
            del state[key]

    people: FieldMap[Member] = field(default_factory=FieldMap)
    amount: int = 0

    def size(self) -> int:
        return len(self.people)
