"""The judge of the registry: no id is lost or given twice, no read is stale, and nothing deleted returns.

Each schema has a subject of its own, and passes through the stages in their order.
"""

from dataclasses import dataclass
from enum import IntEnum

from chaos.cluster.checks.invariants import ViolationError


class Stage(IntEnum):
    """How far the life of a schema has come."""

    ABSENT = 0
    REGISTERED = 1
    DELETED = 2
    PURGED = 3


@dataclass(slots=True)
class Entry:
    """A schema. Some response has shown the stage `known`, and some request has `asked` for a stage."""

    subject: str
    known: Stage = Stage.ABSENT
    asked: Stage = Stage.REGISTERED
    id: int | None = None

    @property
    def text(self) -> str:
        return f'{{"type":"fixed","name":"{self.subject}","size":1}}'


class Ledger:
    """The knowledge of all clients. The methods raise ViolationError."""

    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self.responses = 0
        self._owners: dict[int, Entry] = {}

    def add(self) -> Entry:
        """A schema that is about to be registered."""
        self.entries.append(Entry(f"s{len(self.entries)}"))
        return self.entries[-1]

    def saw_id(self, entry: Entry, schema_id: int, text: str) -> None:
        """Judge the id and the text in a response."""
        owner = self._owners.setdefault(schema_id, entry)
        if owner is not entry or text != entry.text:
            raise ViolationError(f"id {schema_id} of {owner.subject} is given again, to {text}")
        if entry.id not in (None, schema_id):
            raise ViolationError(f"{entry.subject} has lost its id {entry.id}, and now has {schema_id}")
        entry.id = schema_id

    def saw_stage(self, entry: Entry, before: Stage, *possible: Stage) -> None:
        """Judge a response that means one of the `possible` stages. `before` was known at its request."""
        self.responses += 1
        fitting = [candidate for candidate in possible if before <= candidate <= entry.asked]
        if not fitting:
            raise ViolationError(f"{entry.subject} was {before.name}, and is shown as {possible[0].name}")
        entry.known = max(entry.known, min(fitting))
