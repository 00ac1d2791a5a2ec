"""Carries transaction markers from coordinators into leaders' logs (Kafka's WriteTxnMarkers).

A call is a list of [producer id, epoch, kind, coordinator epoch, [[topic, [partition]]], bumped]. The reply
has one list of error codes per marker, in partition order.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

from coordinator.decision import TransactionMarker, TransactionOwner
from coordinator.transaction.formats import by_topic
from coordinator.transaction.marker_queue import Marker
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType, build_control_batch
from kraft.process.clock import Clock
from kraft.server.broker.cluster.broker_links import BrokerLinks
from kraft.server.broker.transactions.marker_delivery import MarkerCodes
from kraft.server.broker.transactions.transactional_offsets import TransactionalOffsets
from kraft.server.stepping.log_waits import until_ready
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.link import Link
from logstore.disk.storage import StorageError, StorageFullError
from logstore.log import LogAppendInfo, Origin, QueuedAppend
from metadata.image import CONSUMER_OFFSETS, SCHEMAS, SHARE_GROUP_STATE, TRANSACTION_STATE
from replication.leader import LeaderRole
from replication.mirrors.rules import takes_markers
from replication.partition import LocalReplica
from replication.replicas import Replicas

WRITE_MARKERS: Final = "transactions.write_markers"

COMMIT_TIMEOUT: Final = 5.0
"""Seconds to wait for a marker to reach all in-sync replicas before it is resent."""
CALL_TIMEOUT: Final = 2 * COMMIT_TIMEOUT
MARKERS_AT_ONCE: Final = 50
"""Markers that one call appends in one pass of the event loop."""


_NOT_READY: Final = frozenset(
    {
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NOT_COORDINATOR,
    }
)
"""Group coordinator errors that are translated: a marker's sender only knows partition leaders."""


class AwaitedCommit:
    """A batch that waits for the in-sync replicas; a `DelayedProduce`."""

    __slots__ = ("code",)

    def __init__(self) -> None:
        self.code: asyncio.Future[ErrorCode] = asyncio.get_running_loop().create_future()

    def acknowledged(self, partition: LocalReplica, error: ErrorCode) -> None:  # noqa: ARG002 - see the protocol
        if not self.code.done():
            self.code.set_result(error)


class MarkerWriter:
    """Writes markers into the partitions that this broker leads.

    Markers for `__consumer_offsets` go through the group coordinator, which holds the pending offsets.
    """

    def __init__(
        self,
        replicas: Replicas,
        offsets: TransactionalOffsets,
        clock: Clock,
        on_storage_failure: Callable[[BaseException], None],
    ) -> None:
        self._replicas = replicas
        self._offsets = offsets
        self._clock = clock
        self._on_storage_failure = on_storage_failure
        self._waiting: set[tuple[int, str, int]] = set()
        """The producer id, topic and partition of each marker that waits for its log."""
        self._tasks = OwnedTasks()
        """They wait for logs, each for at most COMMIT_TIMEOUT."""

    async def handle(self, _: Link, value: Any) -> CallResult:
        """Answer WRITE_MARKERS."""
        results = await self.write([_decode(encoded) for encoded in value])
        return CallResult([[int(code) for code in codes] for codes in results])

    async def write(self, markers: Sequence[Marker]) -> MarkerCodes:
        """Write the markers, and wait until each is committed or rejected."""
        begun = self.begin(markers)
        return begun if isinstance(begun, list) else await begun

    def begin(self, markers: Sequence[Marker]) -> MarkerCodes | Awaitable[MarkerCodes]:
        """As `write`, but returns the codes directly if no marker has to wait."""
        if sum([len(marker.partitions) for marker in markers]) > MARKERS_AT_ONCE:
            return self._write_many(markers)
        pending = [
            [self._write_one(marker, *partition) for partition in marker.partitions] for marker in markers
        ]
        if all(code.done() for codes in pending for code in codes):
            return [[code.result() for code in codes] for codes in pending]
        return _results(pending)

    async def _write_many(self, markers: Sequence[Marker]) -> MarkerCodes:
        # Append all markers before waiting, so that followers fetch them together.
        pending: list[list[asyncio.Future[ErrorCode]]] = [[] for _ in markers]
        written = 0
        for marker, codes in zip(markers, pending, strict=True):
            for topic, index in marker.partitions:
                codes.append(self._write_one(marker, topic, index))
                written += 1
                if written % MARKERS_AT_ONCE == 0:
                    await asyncio.sleep(0)
        return await _results(pending)

    async def close(self) -> None:
        """End the waits for logs."""
        await self._tasks.close()

    def _write_one(self, marker: Marker, topic: str, index: int) -> asyncio.Future[ErrorCode]:
        key = marker.producer.producer_id, topic, index
        if key in self._waiting:  # an overtaken copy could end the producer's next transaction
            refused: asyncio.Future[ErrorCode] = asyncio.get_running_loop().create_future()
            refused.set_result(ErrorCode.REQUEST_TIMED_OUT)
            return refused
        if (code := self._write(marker, topic, index)) is None:
            code = self._tasks.start(self._write_later(marker, topic, index))
            self._waiting.add(key)
            code.add_done_callback(lambda _: self._waiting.remove(key))
        return code

    async def _write_later(self, marker: Marker, topic: str, index: int) -> ErrorCode:
        try:
            async with asyncio.timeout(COMMIT_TIMEOUT):
                while (code := self._write(marker, topic, index)) is None:
                    partition = self._find(topic, index)
                    if (busy := partition.log.busy_for_appends()) is not None:
                        await until_ready(busy, partition)
                    if topic == CONSUMER_OFFSETS:
                        await asyncio.sleep(0)  # the group coordinator's batches go first
                return await code
        except TimeoutError:
            return ErrorCode.REQUEST_TIMED_OUT

    def _write(self, marker: Marker, topic: str, index: int) -> asyncio.Future[ErrorCode] | None:
        """None if the marker must wait for a change of the log, such as a roll."""
        is_duplicate = marker.bumped and self._is_duplicate(marker, topic, index)
        written = AwaitedCommit()
        try:
            partition = self._find(topic, index)
            if topic == CONSUMER_OFFSETS and not is_duplicate:
                completed = self._offsets.complete(index, _for_offsets(marker))
                return None if completed is None else _code_of(completed)
            end = partition.log.end_offset if is_duplicate else self._append(partition, marker)
        except KafkaError as error:
            written.code.set_result(error.code)
        except StorageFullError:  # the coordinator sends the marker again
            written.code.set_result(ErrorCode.KAFKA_STORAGE_ERROR)
        except StorageError as failure:
            self._on_storage_failure(failure)
            written.code.set_result(ErrorCode.KAFKA_STORAGE_ERROR)
        else:
            if end is None:
                return None
            if isinstance(end, QueuedAppend):
                return self._tasks.start(self._await_write(partition, partition.leads(), end))
            if partition.await_commit(end, self._clock.monotonic() + COMMIT_TIMEOUT, written):
                written.code.set_result(ErrorCode.NONE)
        return written.code

    async def _await_write(
        self, partition: LocalReplica, leader: LeaderRole, queued: QueuedAppend
    ) -> ErrorCode:
        """Wait for a marker that a thread writes. After a timeout the marker keeps its place in the log."""
        deadline = self._clock.monotonic() + COMMIT_TIMEOUT
        try:
            async with asyncio.timeout(COMMIT_TIMEOUT):
                while not queued.busy.is_over and partition.has_led_since(leader):
                    await until_ready(queued.busy, partition)
            if not partition.has_led_since(leader):
                return ErrorCode.NOT_LEADER_OR_FOLLOWER
            end = queued.result().last_offset + 1
        except TimeoutError:
            return ErrorCode.REQUEST_TIMED_OUT
        except StorageError:  # the log's runner reports a failed disk
            return ErrorCode.KAFKA_STORAGE_ERROR
        written = AwaitedCommit()
        return ErrorCode.NONE if partition.await_commit(end, deadline, written) else await written.code

    def _find(self, topic: str, index: int) -> LocalReplica:
        """The partition to write to.

        Internal topics without transactions are rejected: only their coordinators append there.
        """
        if topic in (TRANSACTION_STATE, SHARE_GROUP_STATE, SCHEMAS):
            raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION)
        return self._replicas.find(topic, index)

    def _is_duplicate(self, marker: Marker, topic: str, index: int) -> bool:
        """Whether an epoch-bumping marker is a duplicate, which could end the next transaction (KIP-890).

        A duplicate is acknowledged when the existing log is committed.
        """
        partition = self._replicas.get(topic, index)
        if partition is None or not isinstance(partition.role, LeaderRole):
            return False
        state = partition.log.producers.get(marker.producer.producer_id)
        return state is not None and state.epoch == marker.producer.producer_epoch

    def _append(self, partition: LocalReplica, marker: Marker) -> int | QueuedAppend | None:
        """The offset that must be committed, or the marker's queued append. None if the log is busy."""
        if not takes_markers(partition.settings.mirrored):  # the log has no records of this transaction
            partition.leads()
            return partition.high_watermark
        now_ms = self._clock.wall_ms()
        batch = build_control_batch(
            marker.kind,
            timestamp=now_ms,
            producer_id=marker.producer.producer_id,
            producer_epoch=marker.producer.producer_epoch,
            coordinator_epoch=marker.coordinator_epoch,
        )
        appended = partition.append(batch, -1, self._clock.monotonic(), now_ms, Origin.COORDINATOR)
        if isinstance(appended, LogAppendInfo):
            return appended.last_offset + 1
        return appended if isinstance(appended, QueuedAppend) else None


class MarkerClient:
    """Sends markers to any broker, including the local broker; see `SendMarkers`."""

    def __init__(self, local_id: int, writer: MarkerWriter, broker_links: BrokerLinks) -> None:
        self._local_id = local_id
        self._writer = writer
        self._broker_links = broker_links

    def send(self, broker: int, markers: Sequence[Marker]) -> MarkerCodes | Awaitable[MarkerCodes]:
        """The awaitable raises KafkaError NETWORK_EXCEPTION, or the other broker's error."""
        return self._writer.begin(markers) if broker == self._local_id else self._call(broker, markers)

    async def _call(self, broker: int, markers: Sequence[Marker]) -> MarkerCodes:
        peer = self._broker_links.peer(broker)
        if peer is None:
            raise KafkaError(ErrorCode.NETWORK_EXCEPTION, f"broker {broker} is not registered")
        try:
            reply = await peer.call(
                WRITE_MARKERS, [_encode(marker) for marker in markers], timeout=CALL_TIMEOUT
            )
        except PeerError as error:
            raise KafkaError(ErrorCode.NETWORK_EXCEPTION, str(error)) from error
        return [[ErrorCode(code) for code in codes] for codes in reply.value]


async def _results(pending: list[list[asyncio.Future[ErrorCode]]]) -> MarkerCodes:
    return [[await code for code in codes] for codes in pending]


def _encode(marker: Marker) -> list[Any]:
    return [
        marker.producer.producer_id,
        marker.producer.producer_epoch,
        int(marker.kind),
        marker.coordinator_epoch,
        [[topic, indexes] for topic, indexes in by_topic(marker.partitions).items()],
        marker.bumped,
    ]


def _decode(value: Any) -> Marker:
    producer_id, epoch, kind, coordinator_epoch, topics, bumped = value
    partitions = tuple((topic, index) for topic, indexes in topics for index in indexes)
    return Marker(
        TransactionOwner(producer_id, epoch), ControlType(kind), coordinator_epoch, partitions, bumped
    )


def _for_offsets(marker: Marker) -> TransactionMarker:
    producer = marker.producer
    return TransactionMarker(
        marker.kind, producer.producer_id, producer.producer_epoch, marker.coordinator_epoch
    )


def _code_of(future: asyncio.Future[None]) -> asyncio.Future[ErrorCode]:
    code: asyncio.Future[ErrorCode] = asyncio.get_running_loop().create_future()

    def settled(done: asyncio.Future[None]) -> None:
        error = done.exception()
        if code.done():
            return
        if error is None:
            code.set_result(ErrorCode.NONE)
        elif isinstance(error, KafkaError):
            not_ready = error.code in _NOT_READY
            code.set_result(ErrorCode.NOT_LEADER_OR_FOLLOWER if not_ready else error.code)
        else:
            code.set_exception(error)

    future.add_done_callback(settled)
    return code
