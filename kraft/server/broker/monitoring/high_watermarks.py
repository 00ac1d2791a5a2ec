"""Finds the log starts and high watermarks of any broker's partitions, from which a coordinator tells lag."""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.part import Part
from kraft.server.transport.client.client import Peer
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from replication.replicas import Replicas

OFFSET_RANGES: Final = "broker.offset_ranges"
PARTITIONS_PER_CALL: Final = 500
TIMEOUT: Final = 0.5
"""Seconds for one call. A paused broker must not make the scrapes of other brokers time out."""

OffsetRange = tuple[int, int]
"""A partition's log start and high watermark."""


class HighWatermarks(Part):
    """Both ends of the call OFFSET_RANGES. `peer` returns the link to a broker."""

    def __init__(self, replicas: Replicas, peer: Callable[[int], Peer | None]) -> None:
        self._replicas = replicas
        self._peer = peer

    def register(self, handlers: Handlers) -> None:
        """Reply with an entry for each key, which is None unless this broker leads the partition."""
        handlers.handle(OFFSET_RANGES, lambda _link, keys: CallResult(self._local_ranges(keys)))

    async def ask_each(
        self, by_leader: Mapping[int, Iterable[TopicIdPartition]]
    ) -> dict[TopicIdPartition, OffsetRange | None]:
        """The ranges at several leaders, as in `ask`."""
        found: dict[TopicIdPartition, OffsetRange | None] = {}
        for reply in await asyncio.gather(
            *(self.ask(leader, list(keys)) for leader, keys in by_leader.items())
        ):
            found |= reply
        return found

    async def ask(
        self, leader: int, keys: Sequence[TopicIdPartition]
    ) -> dict[TopicIdPartition, OffsetRange | None]:
        """The ranges at a leader. Keys are missing if the leader does not answer."""
        found: dict[TopicIdPartition, OffsetRange | None] = {}
        for start in range(0, len(keys), PARTITIONS_PER_CALL):
            some = keys[start : start + PARTITIONS_PER_CALL]
            if leader == self._replicas.local_id:
                await asyncio.sleep(0)
                found.update(zip(some, self._local_ranges(some), strict=True))
            elif (peer := self._peer(leader)) is not None:
                try:
                    reply = await peer.call(OFFSET_RANGES, some, timeout=TIMEOUT)
                    found.update(zip(some, reply.value, strict=True))
                except PeerError, KafkaError:
                    break
        return found

    def _local_ranges(self, keys: Sequence[TopicIdPartition]) -> list[OffsetRange | None]:
        if len(keys) > PARTITIONS_PER_CALL:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"more than {PARTITIONS_PER_CALL} partitions")
        return [self._local_range((topic_id, index)) for topic_id, index in keys]

    def _local_range(self, key: TopicIdPartition) -> OffsetRange | None:
        if (replica := self._replicas.by_key(key)) is None:
            return None
        try:
            return replica.log.start_offset, replica.latest_offset(read_committed=False)
        except KafkaError:
            return None
