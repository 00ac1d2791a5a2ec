"""The way from a broker's other parts to its share partitions, whose code loads at the first request."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final, Protocol

from kraft.server.transport.client.client import Peer
from metadata.delta import MetadataDelta

if TYPE_CHECKING:
    from coordinator.share.summary import ShareSummary

WRITE_DEAD_LETTERS: Final = "shares.write_dead_letters"


class Leader(Protocol):
    """See `SharePartitionManager`."""

    def summaries(self) -> Iterator[ShareSummary]: ...

    def summary(self, group_id: str, topic_id: bytes, partition: int) -> ShareSummary | None: ...

    def metadata_changed(self, delta: MetadataDelta) -> None: ...

    async def close(self) -> None: ...


class ShareDoor:
    """Stands for the `SharePartitionManager`. `peer` gives the link to another broker."""

    def __init__(self, peer: Callable[[int], Peer | None] = lambda _broker_id: None) -> None:
        self.peer = peer
        self.leader: Leader | None = None

    def summaries(self) -> Iterator[ShareSummary]:
        """The loaded share partitions of all groups. They may be taken in steps."""
        return iter(()) if self.leader is None else self.leader.summaries()

    def summary(self, group_id: str, topic_id: bytes, partition: int) -> ShareSummary | None:
        """One share partition, if it is loaded."""
        return None if self.leader is None else self.leader.summary(group_id, topic_id, partition)

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Follow the published metadata."""
        if self.leader is not None:
            self.leader.metadata_changed(delta)

    async def close(self) -> None:
        """Drop all share partitions."""
        if self.leader is not None:
            await self.leader.close()
