"""A lane is a producer's queue for one partition: waiting batches, batches in flight, and retries.

Up to `MAX_IN_FLIGHT` batches are in flight, because a leader remembers five batches per producer. Responses
are handled in order. After a retriable error the lane looks up the leader and resends all unacknowledged
batches, with the same order and sequence numbers. The leader drops duplicates (KIP-98, KIP-360).

A leader accepts any sequence number from a producer that it does not know. So the first batch of an epoch,
or after `_LONG_IDLE` seconds, goes alone: otherwise the second batch could overtake a refused first batch.

When another cluster has replaced the lane's cluster, the waiting batches go there under a new producer id.
Batches that were sent already fail with an unknown outcome: the new cluster may be a restored copy that has
them.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from typing import Any

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError, error_name
from kafkawire.frequent.produce_client import ProduceResponse
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import NewRecord
from kraft.client.cluster import Backoff, ClusterClient, Leader
from kraft.client.connections import CONNECTION_FAILURES, Connection, watched
from kraft.client.consuming.watched_topics import DELAY_PREFIX
from kraft.client.errors import OutcomeUnknownError as OutcomeUnknownError  # noqa: PLC0414
from kraft.client.errors import replaced
from kraft.client.producing.batch_queue import BatchQueue
from kraft.client.producing.batches import Delivery, PendingBatch, Producer

MAX_IN_FLIGHT = 5
_MAX_EPOCH = 0x7FFF
_LONG_IDLE = 60.0

_TOO_LARGE = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)
_BAD_RECORDS = (*_TOO_LARGE, ErrorCode.INVALID_RECORD, ErrorCode.INVALID_TIMESTAMP)
_BAD_SEQUENCE = (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.UNKNOWN_PRODUCER_ID)
_DENIED = (
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
    ErrorCode.POLICY_VIOLATION,
)


class Acknowledged(msgspec.Struct, frozen=True):
    """A stored batch: its records have the offsets `base_offset` … `base_offset + count - 1`.

    `base_offset` is -1 if the leader recognised a duplicate but has forgotten its offset.
    """

    topic: str
    partition: int
    base_offset: int
    count: int


class ProducerOptions(msgspec.Struct, frozen=True):
    """Producer settings. Sizes are bytes, times are seconds.

    After `stall_check` without a response, the producer checks whether the partition has a new leader. A
    paused broker keeps its connections open. New partitions are noticed after `metadata_max_age`.
    """

    batch_size: int = 256 * 1024
    linger: float = 0.005
    buffer_size: int = 32 * 1024 * 1024
    compression: Compression = Compression.NONE
    delivery_timeout: float = 120.0
    stall_check: float = 1.0
    metadata_max_age: float = 300.0


class LaneContext(msgspec.Struct, frozen=True):
    """Settings and callbacks that all lanes of a producer share.

    - `identity` returns the producer id and epoch. Sequence numbers restart when either changes.
    - `released` is called for every batch that leaves a lane, stored or not.
    - `failed` is called with the error that failed the batches of a lane.
    - With a `transactional_id`, batches are transactional. `newest` is the highest Produce version to use.
    - An `isolating` lane serves independent senders: see `Outbox.isolate_failures`.
    - `check_send` is called right before each request, and may fail the lane with a KafkaError.
    """

    cluster: ClusterClient
    options: ProducerOptions
    identity: Callable[[], Awaitable[Producer]]
    acknowledged: Callable[[Acknowledged], None]
    released: Callable[[PendingBatch], None]
    failed: Callable[[KafkaError], None]
    transactional_id: str | None = None
    newest: int | None = None
    isolating: bool = False
    check_send: Callable[[], None] | None = None


def closed() -> KafkaError:
    """The error of a record whose producer was closed before the record was stored."""
    return KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, "the producer is closed")


class _RetryError(Exception):
    """The attempt failed with a retriable error."""

    def __init__(self, code: ErrorCode = ErrorCode.REQUEST_TIMED_OUT) -> None:
        super().__init__()
        self.code = code


class Lane:
    """All batches of one partition that are not acknowledged, oldest first."""

    def __init__(self, context: LaneContext, topic: str, partition: int) -> None:
        self.topic = topic
        self.partition = partition
        self._context = context
        self._storage_refusal = float("-inf"), ""
        """Loop time and reason of the last KAFKA_STORAGE_ERROR, which may explain a timeout."""
        options, transactional = context.options, context.transactional_id is not None
        self.queue = BatchQueue(
            options.batch_size, options.compression, context.released, transactional=transactional
        )
        self._waiting, self._sealed = self.queue.waiting, self.queue.sealed
        self._window = 1
        self._epoch_bumps = 0
        self._replacements = context.cluster.replacements
        self._failure: KafkaError | None = None
        self._due = asyncio.Event()
        self._empty = asyncio.Event()
        self._linger: asyncio.Handle | None = None
        self._last_progress = 0.0
        self.task = self._start()

    def _start(self) -> asyncio.Task[None]:
        task = asyncio.create_task(self._run())
        task.add_done_callback(self._ended)
        return task

    @property
    def batch_is_full(self) -> bool:
        """True if at least one whole batch waits."""
        return len(self._waiting) > 1

    @property
    def is_filling(self) -> bool:
        """True if the only waiting batch still takes records."""
        return bool(self._waiting) and not self.batch_is_full

    @property
    def pending_records(self) -> int:
        """The number of records that are waiting or in flight."""
        return sum(len(batch.records) for batch in self.queue)

    @property
    def is_empty(self) -> bool:
        """True if every added record is acknowledged or has failed."""
        return not self._waiting and not self._sealed

    def add(self, record: NewRecord, size: int, compression: Compression | None = None) -> Delivery:
        """Append a record of `size` bytes. Another codec begins a batch. A failed lane raises its error."""
        differs = self._waiting and self._waiting[-1].compression is not compression
        batch = self.batch_for(self.queue.room + 1 if differs else size)
        batch.compression = compression
        return batch.add(record, size)

    def batch_for(self, size: int, *, lingers: bool = True) -> PendingBatch:
        """The newest batch if `size` more bytes fit, else a new batch. A failed lane raises its error.

        Without `lingers`, the caller must call `hurry` or `linger` next.
        """
        if self._failure is not None:
            raise self._report(self._failure)
        if size > self.queue.room:
            self._waiting.append(PendingBatch())
            self._restart_if_cancelled()
            if len(self._waiting) > 1:
                self._due.set()
            elif lingers:
                self.linger()
        return self._waiting[-1]

    def linger(self) -> None:
        """Send the only waiting batch when the linger time ends."""
        if self._linger is None and len(self._waiting) == 1:
            loop, linger = asyncio.get_running_loop(), self._context.options.linger
            self._linger = (
                loop.call_later(linger, self._end_linger) if linger else loop.call_soon(self._end_linger)
            )

    def _restart_if_cancelled(self) -> None:
        """Restart the task of an isolating lane: many programs cancel all tasks before they flush."""
        if self._context.isolating and self.task.cancelled() and not self.is_empty:
            self.task = self._start()

    def _end_linger(self) -> None:
        self._linger = None
        self._due.set()

    def hurry(self) -> None:
        """Send waiting batches without lingering."""
        self._due.set()

    async def drained(self) -> None:
        """Wait until the lane is empty. A failed lane raises its error."""
        while not self.is_empty:
            self._due.set()
            self._empty.clear()
            await self._empty.wait()
        if self._failure is not None:
            raise self._report(self._failure)

    def _report(self, failure: KafkaError) -> KafkaError:
        """Return the failure for raising. Outside transactions, a running lane then takes records again."""
        if self._context.transactional_id is None and not self.task.done() and not self.task.cancelling():
            self._failure = None
        return failure

    async def abandon(self, error: KafkaError, patience: float) -> None:
        """End the lane. Unsent batches fail with `error`; batches in flight get `patience` seconds."""
        self._failure = error
        self.queue.fail_waiting(error)
        try:
            async with asyncio.timeout(patience):
                while self._sealed and patience > 0:
                    self._empty.clear()
                    await self._empty.wait()
        except TimeoutError:
            pass
        self.stop(error)

    def stop(self, error: KafkaError) -> None:
        """End the lane at once, and fail all its batches."""
        if self._linger is not None:
            self._linger.cancel()
        self.task.cancel()
        self._fail(error)

    def restart(self, error: KafkaError) -> None:
        """Fail all batches of an isolating lane at once. The next record starts the lane's task again."""
        if self._sealed:  # their sequence numbers are lost
            self._epoch_bumps = min(self._epoch_bumps + 1, _MAX_EPOCH)
        self.task.cancel()
        self.queue.fail_all(error)
        self._empty.set()

    async def _run(self) -> None:
        while True:
            await self._work()
            try:
                await self._send_all()
            except KafkaError as error:
                keeps_epoch = self._take_back_sequences(error)
                self._fail(error)
                self._context.failed(error)
                if self._context.transactional_id is not None or self._epoch_bumps >= _MAX_EPOCH:
                    return
                if self._context.isolating:
                    self._failure = None
                # A new epoch restarts the partition's sequence numbers and fences late batches (KIP-360).
                self._epoch_bumps += not keeps_epoch

    def _take_back_sequences(self, error: KafkaError) -> bool:
        """Free the sequence numbers of denied batches. Senders that keep trying would use up the epochs."""
        is_certain = error.code in _DENIED and not any(batch.attempts for batch in self._sealed)
        if not is_certain or not self._context.isolating:
            return False
        if self._sealed:
            self.queue.unseal(self._sealed[0].sequence, error)
        return True

    def _ended(self, task: asyncio.Task[None]) -> None:
        """Fail all pending batches when the lane's task ends, so that no caller waits forever."""
        if self._failure is not None:
            return
        if task.cancelled() and self._context.isolating:
            self._restart_if_cancelled()
            return
        mistake = None if task.cancelled() else task.exception()
        error = closed() if mistake is None else KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, repr(mistake))
        error.__cause__ = mistake
        self._fail(error)
        if mistake is not None:
            self._context.failed(error)

    async def _send_all(self) -> None:
        """Send all batches, across leader changes; raises KafkaError after `delivery_timeout`."""
        cluster = self._context.cluster
        if self._is_in_former_cluster:
            self._leave_former_cluster()
        identity = await self._context.identity()
        if self._epoch_bumps:
            identity = Producer(identity.producer_id, identity.epoch + self._epoch_bumps)
        now = asyncio.get_running_loop().time()
        if self.queue.identify(identity) or now - self._last_progress > _LONG_IDLE:
            self._window = 1
        self._last_progress = now
        leader = cluster.known_leader(self.topic, self.partition)
        failed: Leader | None = None
        backoff, progress = Backoff(cluster.options.retry), self._last_progress
        while True:
            if leader is None:
                leader = await self._find_leader(failed)
            if self._is_in_former_cluster:
                return None
            try:
                return await self._send_to(leader)
            except (_RetryError, *CONNECTION_FAILURES) as failure:
                cause = failure.code if isinstance(failure, _RetryError) else failure
            if progress != self._last_progress:  # a busy lane meets each failover with brief pauses
                progress = self._last_progress
                backoff.reset()
            # CONCURRENT_TRANSACTIONS means that markers are being written; the leader has not changed.
            if cause is not ErrorCode.CONCURRENT_TRANSACTIONS or self._is_late:
                failed, leader = leader, None
            cluster.events.retry(ApiKey.PRODUCE, f"{self.topic}-{self.partition}", cause, backoff)
            deadline = progress + self._context.options.delivery_timeout
            await backoff.pause(until=deadline, policy=cluster.options.retry_for(cause))

    @property
    def _is_in_former_cluster(self) -> bool:
        """A transaction stays with its producer id, which the new cluster's coordinator then refuses."""
        is_replaced = self._replacements != self._context.cluster.replacements
        return is_replaced and self._context.transactional_id is None

    def _leave_former_cluster(self) -> None:
        """Fail the batches that were sent. Unless the lane is isolating, later batches fail too."""
        self._replacements = self._context.cluster.replacements
        error = replaced(f"{self.topic}-{self.partition}")
        if self._sealed and not self._context.isolating:
            raise error
        self.queue.unseal(0, error)

    @property
    def _is_late(self) -> bool:
        limit = self._last_progress + self._context.options.delivery_timeout
        return asyncio.get_running_loop().time() > limit

    async def _find_leader(self, failed: Leader | None) -> Leader:
        limit = self._context.options.delivery_timeout
        try:
            async with asyncio.timeout_at(self._last_progress + limit):
                return await self._context.cluster.leader(self.topic, self.partition, not_before=failed)
        except TimeoutError:
            if self._context.isolating and self.topic not in self._context.cluster.topics:
                raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"{self.topic} was deleted") from None
            message = f"no success within {limit} s for {self.topic}-{self.partition}"
            refused_at, reason = self._storage_refusal
            if refused_at >= self._last_progress:
                message += f": {reason}"
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, message) from None

    async def _work(self) -> None:
        while self.is_empty:
            self._due.clear()
            self._empty.set()
            await self._due.wait()
        if not self._sealed and len(self._waiting) == 1:
            await self._due.wait()

    async def _send_to(self, leader: Leader) -> None:
        """Send batches to one leader and handle its responses, until the lane is empty or has a new epoch."""
        cluster, sealed, bumps = self._context.cluster, self._sealed, self._epoch_bumps
        connection = cluster.connected(leader.node_id) or await cluster.connection(leader.node_id)
        in_flight: deque[asyncio.Future[Any]] = deque()
        while not self.is_empty and bumps == self._epoch_bumps:
            if not in_flight and connection.is_crowded:
                await self._await_response(connection, connection.vacancy(), leader)
                continue
            while len(in_flight) < self._window and not connection.is_crowded:
                if len(in_flight) == len(sealed):
                    # A partial batch is sent only when nothing is in flight, so a busy lane fills batches.
                    if len(self._waiting) <= bool(in_flight):
                        break
                    self.queue.seal()
                in_flight.append(self._send(connection, sealed[len(in_flight)]))
            response = await self._await_response(connection, in_flight.popleft(), leader)
            if (error := self._handle_response(response)) is not None:
                while in_flight and error.code in _BAD_RECORDS + _BAD_SEQUENCE:
                    (result,) = (await self._await_response(connection, in_flight.pop(), leader)).results
                    if result.error_code in _BAD_RECORDS + _BAD_SEQUENCE:
                        sealed[len(in_flight) + 1].attempts -= 1
                self._recover(error, response.results[0].record_errors)

    def _send(self, connection: Connection, batch: PendingBatch) -> asyncio.Future[Any]:
        context = self._context
        if context.check_send is not None:
            context.check_send()
        batch.attempts += 1
        request = ProduceRequest(
            context.transactional_id,
            -1,
            int(context.cluster.options.request_timeout * 1000),
            [ProducePartition(self.topic, self.partition, memoryview(batch.encoded))],
        )
        return connection.send(ApiKey.PRODUCE, request, context.newest)

    async def _await_response(
        self, connection: Connection, future: asyncio.Future[Any], leader: Leader
    ) -> ProduceResponse:
        """Await a response. A leader change raises _RetryError; a timeout closes the connection."""
        cluster = self._context.cluster
        loop = asyncio.get_running_loop()
        began = loop.time()

        async def check_stall() -> _RetryError | None:
            # A throttled connection makes progress, at the pace of its quota.
            self._last_progress = max(self._last_progress, min(loop.time(), connection.throttled_until))
            # On a slow network, a request may wait long behind the requests of other lanes.
            due = max(began, connection.answered_at, connection.throttled_until)
            if loop.time() > due + cluster.options.request_timeout:
                connection.close()
                return _RetryError()
            await refresh_if_possible(cluster, self.topic)
            is_moved = cluster.known_leader(self.topic, self.partition) != leader
            return _RetryError() if is_moved or self._is_late else None

        response: ProduceResponse = await watched(future, self._context.options.stall_check, check_stall)
        return response

    def _handle_response(self, response: ProduceResponse) -> KafkaError | None:
        """Handle the response to the oldest batch; raises _RetryError, or returns a final refusal."""
        (result,) = response.results
        if result.error_code not in (ErrorCode.NONE, ErrorCode.DUPLICATE_SEQUENCE_NUMBER):
            code = ErrorCode.of(result.error_code)
            if code is ErrorCode.KAFKA_STORAGE_ERROR:
                self._storage_refusal = asyncio.get_running_loop().time(), result.error_message or code.name
            if code.retriable:
                raise _RetryError(code)
            if code is not ErrorCode.UNKNOWN_SERVER_ERROR:  # that error does not prove that nothing is stored
                self._sealed[0].attempts -= 1
            is_denied = code is ErrorCode.TOPIC_AUTHORIZATION_FAILED
            reason = _denial(self.topic) if is_denied else error_name(result.error_code)
            return KafkaError(code, f"{self.topic}-{self.partition}: {result.error_message or reason}")
        base_offset = -1 if result.error_code else result.base_offset
        self._last_progress, self._window = asyncio.get_running_loop().time(), MAX_IN_FLIGHT
        batch = self.queue.acknowledge_oldest(base_offset)
        self._context.acknowledged(Acknowledged(self.topic, self.partition, base_offset, len(batch.records)))
        return None

    def _recover(self, error: KafkaError, record_errors: Iterable[tuple[int, str | None]]) -> None:
        """Continue after the oldest batch was refused, or raise the error to fail all batches."""
        refused, self._window = self._sealed[0], 1
        is_certain = not any(batch.attempts for batch in self._sealed)
        isolating = self._context.isolating and self._epoch_bumps < _MAX_EPOCH
        if error.code in _TOO_LARGE and len(refused.records) > 1:
            self.queue.split_oldest()
        elif isolating and error.code in _BAD_RECORDS:
            name = f"{self.topic}-{self.partition}"
            reasons = {index: f"{name}: {why}" if why else error.message for index, why in record_errors}
            self.queue.refuse_oldest(error, reasons)
            if not is_certain:
                self._epoch_bumps += 1
        elif isolating and is_certain and error.code in _BAD_SEQUENCE and refused.sequence:
            self.queue.unseal(0, error)  # the leader has lost the producer's state
            self._epoch_bumps += 1
        else:
            raise error

    def _fail(self, error: KafkaError) -> None:
        self._failure = error
        self.queue.fail_all(error)
        self._empty.set()


async def refresh_if_possible(cluster: ClusterClient, topic: str) -> None:
    """Refresh the metadata, or keep the cached metadata if no broker responds."""
    try:
        await cluster.refresh([topic])
    except (KafkaError, *CONNECTION_FAILURES):
        return


def _denial(topic: str) -> str:
    if topic.startswith(DELAY_PREFIX):
        return f"WRITE is denied on this delay topic, or on {topic.removeprefix(DELAY_PREFIX)!r}"
    return "WRITE on the topic is denied"
