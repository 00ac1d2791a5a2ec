"""Copies batches that are intact on any replica to a replica with a corrupt segment."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import read_header
from kraft.server.broker.part import Part
from kraft.server.stepping.loading import when_at_hand
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from logstore.disk.storage import StorageError
from logstore.log import Log
from logstore.segments.loads import Load
from replication.partition import LocalReplica
from replication.replicas import Replicas

COPY = "replica.copy"
_MAX_BYTES = 1 << 20


class CopyRequest(NamedTuple):
    """Asks for the batches between two offsets of a partition."""

    topic_id: bytes
    partition: int
    offset: int
    up_to: int

    @classmethod
    def from_wire(cls, value: Any) -> CopyRequest:
        """Parse the request; raises KafkaError INVALID_REQUEST if `value` is malformed."""
        match value:
            case [bytes(topic_id), int(partition), int(offset), int(up_to)]:
                return cls(topic_id, partition, offset, up_to)
        raise KafkaError(ErrorCode.INVALID_REQUEST, "a malformed request for batches")


class CopyReply(NamedTuple):
    """Accompanies the batches. Only releases up to 0.20.0 read the aborted transactions in the reply."""

    next_offset: int
    is_deleted: bool = False
    """Whether the batches before `next_offset` are below the log start. Sent from level 17 on."""

    @classmethod
    def from_wire(cls, value: Any) -> CopyReply:
        """Parse the reply; raises KafkaError INVALID_REQUEST if `value` is malformed."""
        match value:
            case [int(next_offset), list() | True as rest]:
                return cls(next_offset, rest is True)
        raise KafkaError(ErrorCode.INVALID_REQUEST, "a malformed reply")


class CopyServer(Part):
    """Serves the intact batches of local replicas, in any role."""

    def __init__(self, replicas: Replicas, on_storage_failure: Callable[[BaseException], None]) -> None:
        self._replicas = replicas
        self._on_storage_failure = on_storage_failure

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(COPY, self.copy)

    def copy(self, _link: Link, value: Any) -> CallResult | Awaitable[CallResult]:
        """Handle `COPY`: return up to 1 MiB and the next offset, which is `up_to` at the end.

        Two errors prove that this replica lacks the first batch: CORRUPT_MESSAGE, and POSITION_OUT_OF_RANGE
        if its log ends earlier or has another batch there. Also raises KafkaError INVALID_REQUEST,
        UNKNOWN_TOPIC_OR_PARTITION, OFFSET_OUT_OF_RANGE, OFFSET_NOT_AVAILABLE; StorageError.
        """
        attempt = partial(self._attempt, CopyRequest.from_wire(value))
        result = attempt()
        return when_at_hand(attempt) if isinstance(result, Load) else result

    def _attempt(self, asked: CopyRequest) -> CallResult | Load:
        partition = self._replicas.by_key((asked.topic_id, asked.partition))
        if partition is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        try:
            return partition.log.loads.attempt(asked, partial(read_copy, partition, asked))
        except StorageError as failure:
            self._on_storage_failure(failure)
            raise


def read_copy(partition: LocalReplica, asked: CopyRequest) -> CallResult:
    """The first intact batches that were asked for. Raises as `CopyServer.copy` does."""
    log = partition.log
    offset = asked.offset
    if offset >= log.end_offset:
        raise KafkaError(ErrorCode.POSITION_OUT_OF_RANGE)
    if offset < log.start_offset and log.config.keeps_entries:
        return CallResult([log.start_offset, True])
    try:
        found = log.read(offset, _MAX_BYTES, up_to=min(asked.up_to, log.end_offset))
        if not found.size:
            _check_nothing_left(log, asked)
    except KafkaError as error:
        damage = log.integrity.next_damage(offset)
        is_certain = damage is not None and damage.is_located and not log.view.has_failed_reads
        if error.code is ErrorCode.CORRUPT_MESSAGE and not is_certain:
            raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE, str(error)) from error
        raise
    end = found.next_offset if found.size else asked.up_to
    aborted = [] if log.config.keeps_entries else log.view.aborts_between(offset, end)
    return CallResult([end, [list(transaction) for transaction in aborted]], [found])


def _check_nothing_left(log: Log, asked: CopyRequest) -> None:
    """Check that an empty read means that the range has no more batches.

    A read is also empty if a batch begins in the range and ends behind it. The requester takes an empty reply
    for a range that compaction has emptied, and would drop that batch's records.
    """
    if asked.offset >= asked.up_to:
        return
    following = log.read(asked.offset, 1, up_to=log.end_offset)
    if not following.size or read_header(following.bytes()).base_offset < asked.up_to:
        raise KafkaError(
            ErrorCode.POSITION_OUT_OF_RANGE, f"a batch goes from {asked.offset} past {asked.up_to}"
        )
