from dataclasses import dataclass, field

from oprc_sdk import FieldMap


@dataclass
class Member:
    name: str
    email: str | None = "ann@example.com"


@dataclass
class Node:
    next: "Node | int | None"


@dataclass
class Team:
    members: FieldMap[Member] = field(default_factory=FieldMap)
    notes: FieldMap[str] = field(default_factory=FieldMap)
    total: int = 0
    body: Node | int = 0
    motto: str = ""

    def join(self, name: str) -> None:
        self.members[name] = Member(name)

    def save(self, body: Node) -> None:
        self.body = body

    def load(self) -> Node | int:
        return self.body

    def hoard(self, mib: int) -> int:
        return len([bytearray(1 << 20) for _ in range(mib)])
