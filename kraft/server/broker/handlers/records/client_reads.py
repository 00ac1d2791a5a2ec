"""Reads one partition for a consumer, and builds its Fetch result."""

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.fetch import FetchPartition, FetchResult
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.records.leader_hints import leader_hint
from logstore.disk.storage import StorageError
from logstore.log import EMPTY_SLICE
from logstore.segments.loads import RemoteReadError
from logstore.segments.slices import AFTER_REMOTE_ERROR
from replication.partition import LocalReplica


class ClientReads:
    """The partitions of one broker, as consumers read them. With `leader_only`, followers serve nothing."""

    def __init__(self, context: BrokerContext, *, leader_only: bool = False) -> None:
        self._context = context
        self._leader_only = leader_only

    def read(
        self,
        part: FetchPartition,
        name: str | None,
        max_bytes: int,
        *,
        read_committed: bool,
        at_least_one: bool,
    ) -> FetchResult:
        """Read a partition.

        `name` is the topic's name when the fetch session first used its id. With `at_least_one`, the first
        batch is returned even if it exceeds `max_bytes` (KIP-74).
        """
        try:
            partition = self._context.replicas.find(part.topic, part.partition)
            read = partition.read(
                part.fetch_offset,
                min(part.max_bytes, max_bytes),
                read_committed=read_committed,
                claimed_epoch=part.current_leader_epoch,
                at_least_one=at_least_one,
                last_epoch=self._own_epoch(part) if part.last_fetched_epoch >= 0 else -1,
                leader_only=self._leader_only,
            )
        except RemoteReadError as error:
            return self._failed(part, error.code)._replace(records=AFTER_REMOTE_ERROR)
        except KafkaError as error:
            return self._failed(part, self._shown_code(error.code, part, name))
        except StorageError as error:
            self._context.on_storage_failure(error)
            return self._failed(part, ErrorCode.KAFKA_STORAGE_ERROR)
        return FetchResult(
            part.topic,
            part.partition,
            0,
            read.high_watermark,
            read.last_stable_offset,
            read.log_start_offset,
            read.aborted,
            -1,
            read.records,
            None,
            read.diverging,
        )

    def _shown_code(self, code: ErrorCode, part: FetchPartition, name: str | None) -> ErrorCode:
        if code == ErrorCode.CORRUPT_MESSAGE and self._is_replicated(part):
            # A repair is coming. Clients retry this error, but raise an exception for CORRUPT_MESSAGE.
            return ErrorCode.KAFKA_STORAGE_ERROR
        if code == ErrorCode.UNKNOWN_TOPIC_ID and name is not None:
            return self._why_missing(name, part.partition)
        return code

    def not_a_replica(self, part: FetchPartition) -> FetchResult:
        """Kafka's error for a follower that is no replica of the partition (`followerReplicaOrThrow`)."""
        try:
            partition = self._context.replicas.find(part.topic, part.partition)
            partition.check_epoch(part.current_leader_epoch)
            partition.leads()
        except KafkaError as error:
            return self._failed(part, error.code)
        if part.current_leader_epoch == -1:
            # This broker leads, so a hint at the leader would not help.
            return self._failed(part, ErrorCode.NOT_LEADER_OR_FOLLOWER)._replace(leader=None)
        return self._failed(part, ErrorCode.UNKNOWN_LEADER_EPOCH)

    def _own_epoch(self, part: FetchPartition) -> int:
        """The epoch of the consumer's last record; -1 if the consumer has read it at a mirror's source."""
        topic = self._context.replicas.topics.find(part.topic)
        return -1 if topic and topic.is_source_epoch(part.last_fetched_epoch) else part.last_fetched_epoch

    def _is_replicated(self, part: FetchPartition) -> bool:
        """Whether another broker has the partition as well."""
        partition = self._context.metadata.image.topics.partition(part.topic, part.partition)
        return partition is not None and len(partition.replicas) > 1

    def _why_missing(self, name: str, partition: int) -> ErrorCode:
        """The error for a session's vanished topic, which may have been recreated under its name."""
        try:
            self._context.replicas.find(name, partition)
        except KafkaError as error:
            return error.code
        return ErrorCode.INCONSISTENT_TOPIC_ID

    def _failed(self, part: FetchPartition, code: ErrorCode) -> FetchResult:
        hint = leader_hint(self._context, part.topic, part.partition, code)
        return FetchResult(part.topic, part.partition, code, -1, -1, -1, None, -1, EMPTY_SLICE, hint)

    def partition(self, part: FetchPartition) -> LocalReplica | None:
        """The local replica to watch; None if this broker has no replica."""
        return self._context.replicas.get(part.topic, part.partition)


class EarlyVersionReads(ClientReads):
    """The reads of a client that would take KAFKA_STORAGE_ERROR for a fatal, unknown error."""

    def _failed(self, part: FetchPartition, code: ErrorCode) -> FetchResult:
        is_unknown = code in (ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.REPLICA_NOT_AVAILABLE)
        return super()._failed(part, ErrorCode.NOT_LEADER_OR_FOLLOWER if is_unknown else code)


class RackAwareReads(ClientReads):
    """The reads of a consumer in another rack, which a leader sends to a follower in that rack (KIP-392)."""

    def __init__(self, context: BrokerContext, rack: str, listener: str) -> None:
        super().__init__(context)
        self._rack = rack
        self._listener = listener

    def read(
        self,
        part: FetchPartition,
        name: str | None,
        max_bytes: int,
        *,
        read_committed: bool,
        at_least_one: bool,
    ) -> FetchResult:
        """Name a follower instead of reading records, if the consumer's rack has a suitable follower."""
        partition = self.partition(part)
        chosen = -1 if partition is None else partition.choose_follower(part.fetch_offset, self._is_near)
        if chosen < 0:
            return super().read(
                part, name, max_bytes, read_committed=read_committed, at_least_one=at_least_one
            )
        result = super().read(part, name, 0, read_committed=read_committed, at_least_one=False)
        if result.error_code or result.diverging_epoch:
            return result
        return result._replace(preferred_read_replica=chosen)

    def _is_near(self, broker_id: int) -> bool:
        broker = self._context.metadata.image.brokers.get(broker_id)
        return (
            broker is not None
            and broker.rack == self._rack
            and broker.endpoint(self._listener) is not None
            and not self._context.suspected_leaders.suspects(broker_id)
        )
