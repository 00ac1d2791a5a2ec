"""Tracks which of the doctor's checks had all their evidence. Only those checks count as done."""

from collections.abc import Awaitable, Callable, Iterable
from enum import Enum, auto
from typing import Final

from kraft.admin.operations.errors import FAILURES, UNSUPPORTED, explain_failure

UNKNOWN_AGES: Final = "the age of some unread records is unknown, so a stuck group may be missed"
"""The usual cause is a user without READ, for whom the brokers name no reason."""
UNKNOWN_REPLICAS: Final = "the cluster does not list the replicas of its partitions"
_LASTING: Final = (
    UNKNOWN_REPLICAS,
    "no common version of ",
    "you lack ",
    UNSUPPORTED,
    "share groups are off ",
    UNKNOWN_AGES,
)


class Source(Enum):
    """A part of the evidence. The list of the brokers is none: without that list, there is no examination."""

    QUORUM = auto()
    TOPICS = auto()
    REPLICAS = auto()
    CONFIGS = auto()
    DISKS = auto()
    FEATURES = auto()
    TIMESTAMPS = auto()
    CERTIFICATES = auto()
    AUTHORIZERS = auto()
    ACLS = auto()
    CLIENTS = auto()
    LOAD = auto()
    MOVES = auto()
    TRANSACTIONS = auto()
    GROUPS = auto()
    WATCH = auto()
    """The members and the offsets of groups over some seconds."""
    AGES = auto()
    QUEUES = auto()
    BACKUP = auto()
    MIRRORS = auto()
    ICEBERG = auto()


class Coverage:
    """The sources that are missing or partial, and the reasons."""

    def __init__(self) -> None:
        self.gaps: set[str] = set()
        self._lacking: set[Source] = set()

    def note(self, source: Source, gaps: Iterable[str]) -> None:
        """Note the gaps of a source, if there are any."""
        for gap in gaps:
            self.gaps.add(gap)
            self._lacking.add(source)

    def skip(self, *sources: Source) -> None:
        """Note sources that were not read in full. A finding or the caller's limits say why."""
        self._lacking.update(sources)

    async def attempt[T](self, source: Source, read: Callable[[], Awaitable[T]]) -> T | None:
        """Read a source. A failure is a gap, and gives None."""
        try:
            return await read()
        except FAILURES as failure:
            self.note(source, [explain_failure(failure).reason])
            return None

    def has_all(self, sources: Iterable[Source]) -> bool:
        """Whether all these sources were read in full."""
        return self._lacking.isdisjoint(sources)


def is_failure(gap: str) -> bool:
    """Whether the cluster has failed to answer. The other gaps follow from ACLs, or from its release."""
    return not any(words in gap for words in _LASTING)
