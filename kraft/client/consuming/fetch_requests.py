"""Builds and sends the Fetch requests for the partitions of one leader.

A lasting reader of many partitions opens a fetch session (KIP-227). Requests and responses then list only the
partitions that have changed. The session serves only the steady state: after an error, a seek or new
metadata, fetches list all partitions again.
"""

import asyncio
from collections.abc import Mapping

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.codec.primitives import TopicRef
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.frequent.fetch_client import FetchResponse
from kraft.client.cluster import Leader
from kraft.client.connections import WITH_TOPIC_IDS, Connection
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.consuming.partition_buffer import PartitionBuffer

FEW_PARTITIONS = 16
"""Up to this number of a leader's partitions, a session saves too little."""
CALM_FETCHES = 3
"""Full fetches before a session is opened. A session outlives its reader in the broker's limited cache."""

SESSION_ERRORS = frozenset(
    {
        ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
        ErrorCode.INVALID_FETCH_SESSION_EPOCH,
        ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
    }
)
"""Errors that end only the session, as after its eviction."""

_FIRST_WITH_IDS = 13
"""The first version of Fetch that refers to topics by id, from Kafka 3.1."""
_NO_SESSION = 0
_OPENING = 0
_CLOSING = -1
_LAST_EPOCH = 2**31 - 1

LedPartitions = Mapping[TopicPartition, tuple[PartitionBuffer, Leader]]
"""The partitions of one fetch. The least recently served partition comes first."""


class FetchRequestOptions(msgspec.Struct, frozen=True):
    """The limits of one fetch. The subclass `FetchOptions` describes the fields."""

    max_bytes: int = 8 * 1024 * 1024
    partition_max_bytes: int = 1024 * 1024
    max_wait: float = 0.5
    stall: float = 3.0
    committed_only: bool = False


class LeaderFetches:
    """The fetches from one leader, one at a time.

    A partition *rests* while the session has its position, and none of its records are buffered. The caller
    leaves such a partition out of `send`, until a response names that partition or the session ends.
    """

    def __init__(self) -> None:
        self.led: dict[TopicPartition, tuple[PartitionBuffer, Leader]] = {}
        """All partitions of the latest fetch, including those that rest."""
        self.asked: dict[TopicPartition, FetchPartition] = {}
        """The entries of these partitions, as the broker knows them."""
        self.names: dict[TopicRef, str] = {}
        """The names of the entries' topics."""
        self.awake: set[TopicPartition] = set()
        """In a session, the partitions of `led` that do not rest. The caller adds those of a response."""
        self.connection: Connection | None = None
        self.has_session = False
        """Whether the next fetch lists only the changes. That fetch must use the same `connection`."""
        self._by_id = False
        self._session_id = _NO_SESSION
        self._epoch = _CLOSING
        self._calm = 0
        """The full fetches since the latest `end_session`."""

    @property
    def is_opening(self) -> bool:
        """Whether the latest fetch asks for a session."""
        return self._epoch == _OPENING

    def end_session(self) -> None:
        """Let the next fetch list all partitions. The fetch in flight opens no session either."""
        self.has_session = False
        self._epoch = _CLOSING
        self._calm = 0

    def send(
        self, connection: Connection, led: LedPartitions, options: FetchRequestOptions, max_wait: float
    ) -> asyncio.Future[FetchResponse]:
        """Fetch from each partition's `ahead`, by topic id if the partitions and the broker allow that."""
        if self.has_session:
            forgotten = self._continue_session(led)
        else:
            forgotten = []
            self._begin_anew(connection, led)
        changed = []
        for key, (tracked, leader) in led.items():
            topic = (self._by_id and tracked.topic_id) or key.topic
            offset = tracked.ahead.offset
            limit = options.partition_max_bytes
            entry = FetchPartition(topic, key.partition, leader.epoch, offset, -1, -1, limit)
            if entry != self.asked.get(key):
                changed.append(entry)
                self.asked[key] = entry
                self.names[topic] = key.topic
        request = FetchRequest(
            replica_id=-1,
            max_wait_ms=int(max_wait * 1000),
            min_bytes=1,
            max_bytes=options.max_bytes,
            isolation_level=int(options.committed_only),
            session_id=self._session_id,
            session_epoch=self._epoch,
            partitions=changed,
            forgotten=forgotten,
            rack_id="",
        )
        return connection.send(ApiKey.FETCH, request, WITH_TOPIC_IDS if self._by_id else None)

    def _begin_anew(self, connection: Connection, led: LedPartitions) -> None:
        self.connection = connection
        self.led = dict(led)
        self.asked = {}
        self.names = {}
        has_ids = all(tracked.has_topic_id for tracked, _ in led.values())
        self._by_id = has_ids and connection.version(ApiKey.FETCH, WITH_TOPIC_IDS) >= _FIRST_WITH_IDS
        self._calm += 1
        self._epoch = _OPENING if self._calm > CALM_FETCHES and len(led) > FEW_PARTITIONS else _CLOSING
        self.awake = set(led)

    def _continue_session(self, led: LedPartitions) -> list[tuple[TopicRef, int]]:
        """Returns the partitions that leave the session."""
        self._epoch = self._epoch % _LAST_EPOCH + 1
        left = sorted(self.awake.difference(led))
        for key in left:
            del self.led[key]
        self.led.update(led)
        self.awake = {key for key, (tracked, _) in led.items() if tracked.chunks}
        return [(self.asked.pop(key).topic, key.partition) for key in left]

    def answered(self, session_id: int) -> bool:
        """Take the session id of a response without an error. Returns False if the session has ended."""
        had_session = self.has_session
        self._session_id = session_id
        self.has_session = session_id != _NO_SESSION and self._epoch != _CLOSING
        return self.has_session or not had_session


def mark_failed(led: LedPartitions, cause: int | OSError | None = None) -> None:
    """Record that the leader of these partitions has failed, with an error code or a connection's failure."""
    for tracked, leader in led.values():
        tracked.failed = leader
        tracked.cause = cause
