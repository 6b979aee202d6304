"""A class with end users. Its rule is inherited and `async`."""

import asyncio
from dataclasses import dataclass, field
from datetime import timedelta

from oprc_sdk import (
    Access,
    FieldMap,
    Flow,
    MethodError,
    Outcome,
    VisitorAccess,
    context,
    delete_object,
    functions,
    message,
    public,
    readonly,
    remote,
    socket,
    timer,
    workflow,
)


@dataclass
class ForMembers:
    members: list[str] = field(default_factory=list)

    async def authorize(self, access: Access) -> bool:
        await asyncio.sleep(0)
        match access.user.id:
            case "mutating":
                self.members.append("mutating")
            case "truthy":
                return self.members
            case "raising":
                raise MethodError(self.members)

        if access.method == "found_club":
            return not self.members
        return access.user.id in self.members


@dataclass
class Club(ForMembers):
    motto: str = "none"
    notes: FieldMap[list[str]] = field(default_factory=FieldMap)

    @public
    def found_club(self) -> None:
        self.members = [context().user.id]
        self.motto = "onwards"
        self.notes["log"] = []

    @public
    @readonly
    def view(self) -> tuple[list[str], dict[str, list[str]]]:
        return self.members, dict(self.notes)

    @public
    @readonly
    def online(self) -> list[socket.Connection]:
        return socket.connections()

    @public
    def plan(self) -> None:
        timer(self, "meeting", delay=timedelta(hours=1))._send("timer")

    def _send(self, text: str) -> None:
        self.notes["log"].append(text)
        message(Club, context().id, reply=self._answered).internal()

    def _answered(self, outcome: Outcome[str]) -> None:
        self.notes["log"].append(outcome.value)

    def internal(self) -> str:
        return self.motto

    @public
    def dissolve(self, erase: bool) -> str:
        self.members.append("before")
        delete_object(erase=erase)
        functions(Club).for_services()
        self.notes["log"].append("after")
        self.notes["new"] = []
        return self.motto

    @public
    @workflow
    async def wind_up(self, flow: Flow) -> str:
        await flow.call("notice", self._send, "step")
        await flow.sleep("period", timedelta(hours=1))
        flow.step("delete", self._delete)
        return self.motto

    def _delete(self) -> None:
        self.motto = "farewell"
        delete_object()

    @staticmethod
    @public
    def email() -> str:
        return context().user.claims["email"]

    @staticmethod
    def for_services() -> None: ...

    @staticmethod
    @public(visitors=True)
    def peek(id: str) -> list[str]:
        return remote(Club, id, as_caller=True).view()[0]

    @staticmethod
    @public
    def glance(id: str) -> list[str]:
        return remote(Club, id).view()[0]


@dataclass
class Poster:
    def authorize(self, access: VisitorAccess) -> bool:
        return context().id != "draft" or access.user is not None

    @public(visitors=True)
    @readonly
    def read(self) -> str:
        return "tonight"

    @public
    def sign(self) -> None: ...
