"""What the program's requests tell: how far it has read and committed, and what it writes. A core."""

from collections import deque
from collections.abc import Mapping
from typing import Final, NamedTuple
from uuid import UUID

import msgspec

from kafkawire.codec.declarations import Message
from kafkawire.protocol.cluster.api_versions import ApiVersionsRequest
from kafkawire.protocol.cluster.metadata import MetadataResponse
from kafkawire.protocol.groups.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
)
from kafkawire.protocol.groups.join_group import JoinGroupRequest, JoinGroupResponse
from kafkawire.protocol.groups.leave_group import LeaveGroupRequest
from kafkawire.protocol.groups.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from kafkawire.protocol.records.fetch import FetchRequest
from kafkawire.protocol.records.produce import ProduceRequest
from kafkawire.protocol.transactions.end_txn import EndTxnRequest, EndTxnResponse
from kafkawire.protocol.transactions.init_producer_id import InitProducerIdRequest
from kafkawire.protocol.transactions.txn_offset_commit import TxnOffsetCommitRequest
from kafkawire.records import headers
from kraft.admin.operations.safe_text import counted

ALL_REPLICAS: Final = -1
"""The value of `acks=all`."""
_FETCHES_FROM: Final = "fetches from"
_HAS_FETCHED: Final = "fetched up to"
_MOMENTS_BEFORE: Final = 5
_MOMENTS_AFTER: Final = 5


class PartitionName(NamedTuple):
    """A partition of a topic."""

    topic: str
    number: int

    def __str__(self) -> str:
        return f"{self.topic}-{self.number}"


Offsets = Mapping[PartitionName, int]


class Moment(msgspec.Struct):
    """A line of a timeline: a request of an instance, or an event of its process.

    `seconds` count from the start of the run. `outcome` says what a fault did with the request.
    """

    seconds: float
    instance: int
    event: str
    details: str = ""
    outcome: str = ""


class Timeline:
    """The last moments before a fault, and the first moments after it."""

    def __init__(self) -> None:
        self._before: deque[Moment] = deque(maxlen=_MOMENTS_BEFORE)
        self._after: list[Moment] | None = None

    @property
    def moments(self) -> list[Moment]:
        """The kept moments, in their order."""
        return [*self._before, *(self._after or ())]

    def add(self, moment: Moment) -> Moment:
        """Note a moment, and return it. Of an instance's fetches in a row, only the last one stays."""
        if self._after is not None and len(self._after) == _MOMENTS_AFTER:
            return moment
        moments = self._before if self._after is None else self._after
        if moments and _is_same_fetching(moments[-1], moment):
            moments.pop()
        moments.append(moment)
        return moment

    def mark_fault(self) -> None:
        """Keep the moments up to now."""
        if self._after is None:
            self._after = []


def _is_same_fetching(earlier: Moment, later: Moment) -> bool:
    is_same = (earlier.instance, earlier.event) == (later.instance, later.event)
    return is_same and later.event in (_FETCHES_FROM, _HAS_FETCHED)


class Write(NamedTuple):
    """A Produce request.

    With `opens_sequence`, it has the first batch of an idempotent producer for a partition. A broker cannot
    notice that a later batch overtakes such a batch, so even the best client could not keep the order.
    """

    topics: frozenset[str]
    acks: int
    opens_sequence: bool
    moment: Moment


class Commit(NamedTuple):
    """A request that advances the group in the input: an OffsetCommit, or the end of a transaction."""

    offsets: Offsets
    moment: Moment


class InstanceTraffic:
    """What one instance of the program has told the brokers."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.starts: dict[PartitionName, int] = {}
        self.positions: dict[PartitionName, int] = {}
        """The first and the latest offset that the instance has asked for, in each partition of the input."""
        self.member_ids: set[str] = set()
        self.transactional_ids: set[str] = set()
        self.has_left = False
        """Whether the instance has left its group, and has not joined again."""
        self.has_committed = False
        self.connections = 0


class Traffic:
    """The requests of all instances in one run. `now` is in seconds from the start of the run."""

    def __init__(self, input_topics: frozenset[str]) -> None:
        self.timeline = Timeline()
        self.committed: dict[PartitionName, int] = {}
        self.written_topics: set[str] = set()
        self.weakest_acks = ALL_REPLICAS
        self.client_names: set[str] = set()
        """The ids of the clients, and the names of their libraries. Empty until the program connects."""
        self.joins_group = False
        self.has_skipped = False
        """Whether an instance has begun beyond the start of a partition that had no commit."""
        self.commit_delay = 0.0
        """The longest time from the arrival of records to the next commit."""
        self.last_progress = 0.0
        self._input_topics = input_topics
        self._topic_names: dict[UUID | None, str] = {}
        self._ever_committed: set[PartitionName] = set()
        self._in_transaction: dict[str, dict[PartitionName, int]] = {}
        self._uncommitted_since: float | None = None

    def see_request(
        self, instance: InstanceTraffic, request: Message | None, now: float
    ) -> Write | Commit | None:
        """Note a request before a broker gets it. Returns its meaning, if a fault may aim at the request."""
        match request:
            case ProduceRequest():
                return self._see_write(instance, request, now)
            case OffsetCommitRequest():
                return self._see_commit(instance, "commits", self._offsets_of(request), now)
            case EndTxnRequest():
                offsets = self._in_transaction.get(request.transactional_id, {})
                if request.committed:
                    return self._see_commit(instance, "commits (txn)", offsets, now)
                offsets.clear()
            case TxnOffsetCommitRequest():
                offsets = self._in_transaction.setdefault(request.transactional_id, {})
                offsets.update(self._offsets_of(request))
            case InitProducerIdRequest() if request.transactional_id:
                instance.transactional_ids.add(request.transactional_id)
                self._in_transaction.pop(request.transactional_id, None)
            case FetchRequest():
                self._see_fetch(instance, request, now)
            case JoinGroupRequest():
                self.joins_group = True
                instance.has_left = False
            case LeaveGroupRequest():
                instance.has_left = True
            case ConsumerGroupHeartbeatRequest():
                self.joins_group = True
                instance.has_left = request.member_epoch < 0
                instance.member_ids.add(request.member_id)
            case ApiVersionsRequest() if request.client_software_name:
                self.client_names.add(request.client_software_name)
        return None

    def see_response(
        self, instance: InstanceTraffic, meaning: Write | Commit | None, response: Message, now: float
    ) -> None:
        """Note a broker's response, whether the instance gets it or not."""
        match response:
            case MetadataResponse():
                self._topic_names |= {topic.topic_id: topic.name for topic in response.topics if topic.name}
            case JoinGroupResponse() | ConsumerGroupHeartbeatResponse() if response.member_id:
                instance.member_ids.add(response.member_id)
            case OffsetCommitResponse() if isinstance(meaning, Commit):
                if not any(
                    partition.error_code for topic in response.topics for partition in topic.partitions
                ):
                    self._see_stored(instance, meaning, now)
            case EndTxnResponse() if isinstance(meaning, Commit) and not response.error_code:
                self._see_stored(instance, meaning, now)

    def has_committed(self, ends: Offsets) -> bool:
        """Whether the group has committed each of these offsets, or a later one."""
        return all(self.committed.get(partition, 0) >= end for partition, end in ends.items())

    def _name_of(self, name: str, topic_id: UUID | None) -> str:
        return name or self._topic_names.get(topic_id, "")

    def _offsets_of(self, request: OffsetCommitRequest | TxnOffsetCommitRequest) -> Offsets:
        offsets = {}
        for topic in request.topics:
            name = self._name_of(topic.name, topic.topic_id)
            for partition in topic.partitions:
                offsets[PartitionName(name, partition.partition_index)] = partition.committed_offset
        return offsets

    def _see_write(self, instance: InstanceTraffic, request: ProduceRequest, now: float) -> Write:
        partitions = []
        batches = []
        for topic in request.topic_data:
            for partition in topic.partition_data:
                partitions.append(PartitionName(self._name_of(topic.name, topic.topic_id), partition.index))
                batches += [batch for _, batch in headers(partition.records or b"")]
        topics = frozenset(partition.topic for partition in partitions)
        self.written_topics |= topics
        self.last_progress = now
        if request.acks != ALL_REPLICAS:
            self.weakest_acks = request.acks

        records = counted(sum(batch.record_count for batch in batches), "record")
        acks = "all" if request.acks == ALL_REPLICAS else request.acks
        details = f"{records} to {', '.join(map(str, partitions))}, acks={acks}"
        return Write(
            topics=topics,
            acks=request.acks,
            opens_sequence=any(
                batch.base_sequence == 0 and batch.has_producer and not batch.is_transactional
                for batch in batches
            ),
            moment=self.timeline.add(Moment(now, instance.number, "writes", details)),
        )

    def _see_commit(
        self, instance: InstanceTraffic, event: str, offsets: Offsets, now: float
    ) -> Commit | None:
        self._ever_committed.update(offsets)
        advanced = {
            partition: offset
            for partition, offset in offsets.items()
            if partition.topic in self._input_topics and offset > self.committed.get(partition, 0)
        }
        if not advanced:
            return None
        return Commit(advanced, self.timeline.add(Moment(now, instance.number, event, _listed(advanced))))

    def _see_stored(self, instance: InstanceTraffic, commit: Commit, now: float) -> None:
        instance.has_committed = True
        self.committed.update(commit.offsets)
        self.last_progress = now
        if self._uncommitted_since is not None:
            self.commit_delay = max(self.commit_delay, now - self._uncommitted_since)
            self._uncommitted_since = None

    def _see_fetch(self, instance: InstanceTraffic, request: FetchRequest, now: float) -> None:
        """A client asks for the offset after its last record, so the requests tell what it has received."""
        for topic in request.topics:
            name = self._name_of(topic.topic, topic.topic_id)
            for asked in topic.partitions:
                partition = PartitionName(name, asked.partition)
                if name in self._input_topics and asked.fetch_offset != instance.positions.get(partition):
                    self._see_position(instance, partition, asked.fetch_offset, now)

    def _see_position(
        self, instance: InstanceTraffic, partition: PartitionName, offset: int, now: float
    ) -> None:
        instance.positions[partition] = offset
        self.last_progress = now
        if partition in instance.starts:
            self.timeline.add(Moment(now, instance.number, _HAS_FETCHED, _listed(instance.positions)))
            if self._uncommitted_since is None:
                self._uncommitted_since = now
        else:
            instance.starts[partition] = offset
            self.timeline.add(Moment(now, instance.number, _FETCHES_FROM, _listed(instance.starts)))
            self.has_skipped |= offset > 0 and partition not in self._ever_committed


def _listed(offsets: Offsets) -> str:
    return ", ".join(f"{partition} at {offset}" for partition, offset in sorted(offsets.items()))
