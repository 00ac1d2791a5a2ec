"""Copies batches that are intact on any replica to a replica with a corrupt segment."""

from __future__ import annotations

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
from logstore.segments.aborted import AbortedTransaction
from logstore.segments.loads import Load
from logstore.segments.slices import LogSlice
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
    """Accompanies the batches: the next offset, and the aborted transactions whose markers they contain."""

    next_offset: int
    aborted: list[AbortedTransaction]

    @classmethod
    def from_wire(cls, value: Any) -> CopyReply:
        """Parse the reply; raises KafkaError CORRUPT_MESSAGE if `value` is malformed."""
        match value:
            case [int(next_offset), [*aborted]]:
                return cls(next_offset, [_transaction(fields) for fields in aborted])
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "a malformed reply")


def _transaction(value: Any) -> AbortedTransaction:
    match value:
        case [int(), int(), int(), int()]:
            return AbortedTransaction(*value)
    raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "a malformed reply")


class CopyServer(Part):
    """Serves committed batches of local replicas, as leader or follower."""

    def __init__(self, replicas: Replicas, on_storage_failure: Callable[[BaseException], None]) -> None:
        self._replicas = replicas
        self._on_storage_failure = on_storage_failure

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(COPY, self.copy)

    def copy(self, _link: Link, value: Any) -> CallResult | Awaitable[CallResult]:
        """Handle `COPY`: return up to 1 MiB and the next offset, which is `up_to` at the end.

        Raises KafkaError: INVALID_REQUEST, UNKNOWN_TOPIC_OR_PARTITION, OFFSET_NOT_AVAILABLE (above the local
        high watermark), OFFSET_OUT_OF_RANGE, CORRUPT_MESSAGE; StorageError.
        """
        attempt = partial(self._attempt, CopyRequest.from_wire(value))
        result = attempt()
        return when_at_hand(attempt) if isinstance(result, Load) else result

    def _attempt(self, asked: CopyRequest) -> CallResult | Load:
        partition = self._replicas.by_key((asked.topic_id, asked.partition))
        if partition is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        try:
            read = partition.log.loads.attempt(asked, partial(read_copy, partition, asked))
        except StorageError as failure:
            self._on_storage_failure(failure)
            raise
        if isinstance(read, Load):
            return read
        found, reply = read
        return CallResult([reply.next_offset, [list(transaction) for transaction in reply.aborted]], [found])


def read_copy(partition: LocalReplica, asked: CopyRequest) -> tuple[LogSlice, CopyReply]:
    """The first intact batches that were asked for. Raises as `CopyServer.copy` does."""
    if asked.up_to > partition.high_watermark:
        raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE)
    integrity = partition.log.integrity
    try:
        found = partition.log.read(asked.offset, _MAX_BYTES, up_to=asked.up_to)
    except KafkaError as error:
        if error.code is not ErrorCode.CORRUPT_MESSAGE:
            raise
        found = integrity.salvage(asked.offset)
    if not found.size:
        _check_nothing_left(partition, asked)
    end = found.next_offset if found.size else asked.up_to
    return found, CopyReply(end, integrity.aborted(asked.offset, end))


def _check_nothing_left(partition: LocalReplica, asked: CopyRequest) -> None:
    """Check that an empty read means that the range has no more batches.

    A read is also empty if a batch begins in the range and ends behind it. The requester takes an empty reply
    for a range that compaction has emptied, and would drop that batch's records.
    """
    if asked.offset >= asked.up_to:
        return
    following = partition.log.read(asked.offset, 1, up_to=partition.high_watermark)
    if not following.size or read_header(following.bytes()).base_offset < asked.up_to:
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"a batch goes from {asked.offset} past {asked.up_to}")
