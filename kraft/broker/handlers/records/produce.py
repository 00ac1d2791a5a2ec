"""Produce (key 0): append batches to the partitions that this broker leads.

Versions 3-13, by topic id from 13 on. acks=0 gets no answer, yet keeps its place in the order; where its
append fails the connection is closed, since there is no other way to tell. acks=-1 (all) is answered when
every in-sync replica has the records, without holding back the requests behind it. Answers keep the order of
the requests.

Where a transaction would begin in a partition, its coordinator is asked first whether the partition is part
of it, and from version 12 on to make it part of it (KIP-890). That is the first request to a partition in
each transaction, and no other one.

Most batches are appended as they come, in the same turn of the event loop. A large batch whose records have
to be looked at, and a request for many partitions, go in steps. The connection's next request waits for them,
so that a producer's batches stay in order. Leadership and sequence are checked when a batch is appended.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import Final

from kafkawire.aliases import PartitionName
from kafkawire.codec.primitives import TopicRef
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.produce import (
    ProducePartition,
    ProduceRequest,
    ProduceResult,
    decode_produce_request,
    encode_produce_response,
    knows_zstd,
)
from kafkawire.records import is_zstd
from kafkawire.versions.transactions import abortable_produce, produce_adds_partitions
from kraft.broker.context import BrokerContext
from kraft.broker.coordination.transaction_verification import Question
from kraft.broker.handlers.records.awaited_produce import AwaitedProduce
from kraft.broker.handlers.records.leader_hints import LeaderHint, endpoints_of_hints, leader_hint
from kraft.broker.handlers.records.record_work import RecordWork
from kraft.broker.handlers.records.refused_batches import RefusedBatches
from kraft.broker.network.connection import ClientConnection, ResponseSlot
from kraft.broker.network.dispatch import Request
from kraft.broker.network.outgoing import ResponsePart
from kraft.events import Events
from logstore.disk.storage import StorageError
from logstore.log import Origin
from logstore.preparation import LongPreparation
from metadata.image import INTERNAL_TOPICS
from replication.leader import ReplicaRole
from replication.partition import LocalReplica

MOST_AT_ONCE: Final = 200
"""Partitions of a request that are appended to in the same turn of the event loop."""
TURN: Final = 0.005
"""Seconds of the event loop that larger requests take in one turn."""
_NO_OFFSET = -1
_EVENTS = Events("listener")

_COORDINATOR_AWAY: Final = frozenset(
    {
        ErrorCode.CONCURRENT_TRANSACTIONS,
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NOT_COORDINATOR,
    }
)
"""The transaction could not be verified now. Not every producer knows these: NOT_ENOUGH_REPLICAS makes each
of them repeat the request."""

Uncommitted = list[tuple[LocalReplica, int, ReplicaRole]]
"""Partitions that do not have every replica of a batch yet, the offsets at which the batches end, and the
roles in which the partitions took them."""
PartitionErrors = Mapping[PartitionName, ErrorCode]
_NONE_REFUSED: Final[PartitionErrors] = MappingProxyType({})


class ProduceHandler:
    """See the module."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context
        self._replicas = context.replicas
        self._verification = context.transactions.verification
        self._records = RecordWork(context.turns)
        self._refused = RefusedBatches()
        self._one_at_a_time = asyncio.Lock()
        self._under_way: set[asyncio.Task[None]] = set()

    def __call__(self, request: Request) -> Sequence[ResponsePart] | None:
        _, header, body = request
        produce = decode_produce_request(header.api_version, body)
        if produce.acks not in (-1, 0, 1):
            return self._answer(request, _refuse_all(produce, ErrorCode.INVALID_REQUIRED_ACKS))
        if produce.transactional_id is not None:
            begins_at_zero = produce_adds_partitions(header.api_version)
            questions = self._verification.questions(produce, begins_at_zero=begins_at_zero)
            if questions:
                self._verify_first(request, produce.transactional_id, questions)
                return None
        try:
            return self._produce(request, produce)
        except _Unfinished as begun:
            self._go_on_later(request, produce, begun)
            return None

    def _produce(
        self,
        request: Request,
        produce: ProduceRequest,
        reply: ResponseSlot | None = None,
        refused: PartitionErrors = _NONE_REFUSED,
    ) -> Sequence[ResponsePart] | None:
        """Append what is not refused. The answer; None if there is none, or it comes later, to `reply` if
        that is given. Raises _Unfinished if the rest takes longer."""
        if len(produce.partitions) > MOST_AT_ONCE:
            raise _Unfinished([], [])
        context = self._context
        now = context.clock.monotonic()
        now_ms = context.clock.wall_ms()
        append = self._append if knows_zstd(request.header.api_version) else self._append_without_zstd
        results: list[ProduceResult] = []
        uncommitted: Uncommitted = []
        try:
            for part in produce.partitions:
                code = self._refusal(part, refused) if refused else None
                if code is None:
                    results.append(append(part, produce.acks, now, now_ms, uncommitted))
                else:
                    results.append(self._unverified(request, part, code))
        except LongPreparation:
            raise _Unfinished(results, uncommitted) from None
        context.stalls.measured(now, context.clock.monotonic())
        if produce.acks and not uncommitted:
            return self._answer(request, results)
        return self._conclude(request, produce, results, uncommitted, now, reply)

    def _conclude(
        self,
        request: Request,
        produce: ProduceRequest,
        results: list[ProduceResult],
        uncommitted: Uncommitted,
        now: float,
        reply: ResponseSlot | None,
    ) -> Sequence[ResponsePart] | None:
        """Everything was appended or refused. See `_produce`."""
        if uncommitted:
            waiting = AwaitedProduce(self, request, now + produce.timeout_ms / 1000, results)
            for partition, next_offset, role in uncommitted:
                waiting.on(partition, next_offset, role)
            if waiting.begin(reply):
                return None
        if produce.acks == 0:
            if any(result.error_code for result in results):
                request.connection.close()
            return () if reply is not None else None
        return self._answer(request, results)

    # -- requests that take longer ----------------------------------------------------------------

    def _go_on_later(self, request: Request, produce: ProduceRequest, begun: _Unfinished) -> None:
        """The connection reads nothing meanwhile, since the batches lie in its buffer."""
        connection = request.connection
        reply = connection.defer(hold=True)
        connection.stop_reading()
        self._begin(connection, self._produce_later(request, produce, begun, reply))

    async def _produce_later(
        self, request: Request, produce: ProduceRequest, begun: _Unfinished, reply: ResponseSlot
    ) -> None:
        try:
            answer = await self._produce_rest(request, produce, begun, reply)
        finally:
            request.connection.read_again()
        _send(answer, reply)

    async def _produce_rest(
        self,
        request: Request,
        produce: ProduceRequest,
        begun: _Unfinished,
        reply: ResponseSlot,
        refused: PartitionErrors = _NONE_REFUSED,
    ) -> Sequence[ResponsePart] | None:
        """Go on behind the partitions that have a result. See `_produce`."""
        clock = self._context.clock
        results = begun.results
        while len(results) < len(produce.partitions) and not request.connection.closed:
            async with self._one_at_a_time:
                until = clock.monotonic() + TURN
                try:
                    while len(results) < len(produce.partitions) and clock.monotonic() < until:
                        part = produce.partitions[len(results)]
                        results.append(self._append_or_refuse(request, produce, part, begun, refused))
                except LongPreparation as found:
                    batch = found
                else:
                    await asyncio.sleep(0)
                    continue
            results.append(await self._append_prepared(request, produce, batch, begun))
        return self._conclude(request, produce, results, begun.uncommitted, clock.monotonic(), reply)

    def _append_or_refuse(
        self,
        request: Request,
        produce: ProduceRequest,
        part: ProducePartition,
        begun: _Unfinished,
        refused: PartitionErrors,
    ) -> ProduceResult:
        code = self._refusal(part, refused)
        if code is not None:
            return self._unverified(request, part, code)
        append = self._append if knows_zstd(request.version) else self._append_without_zstd
        clock = self._context.clock
        now = clock.monotonic()
        result = append(part, produce.acks, now, clock.wall_ms(), begun.uncommitted)
        self._context.stalls.measured(now, clock.monotonic())
        return result

    async def _append_prepared(
        self, request: Request, produce: ProduceRequest, batch: LongPreparation, begun: _Unfinished
    ) -> ProduceResult:
        """Append the next batch once its records are prepared; once more if the topic's configuration has
        changed meanwhile."""
        clock = self._context.clock
        part = produce.partitions[len(begun.results)]
        while not request.connection.closed:
            try:
                records = await self._records.prepare(batch)
            except KafkaError as error:
                return self.failed(part.topic, part.partition, error.code, error.message)
            part = part._replace(records=memoryview(records))
            partition = self._replicas.get(part.topic, part.partition)
            is_current = partition is not None and partition.log.config is batch.config
            origin = Origin.PREPARED if is_current else Origin.CLIENT
            now = clock.monotonic()
            try:
                result = self._append(part, produce.acks, now, clock.wall_ms(), begun.uncommitted, origin)
            except LongPreparation as again:
                batch = again
            else:
                self._context.stalls.measured(now, clock.monotonic())
                return result
        return self.failed(part.topic, part.partition, ErrorCode.NETWORK_EXCEPTION, "the client has left")

    # -- transactions that begin ------------------------------------------------------------------

    def _verify_first(self, request: Request, transactional_id: str, questions: list[Question]) -> None:
        """Ask, and produce then. No request behind this one is begun before, so that sequences stay in
        order; the body is copied, since its buffer is used again."""
        reply = request.connection.defer(hold=True)
        kept = Request(request.connection, request.header, memoryview(bytearray(request.body)))
        self._begin(request.connection, self._produce_verified(kept, transactional_id, questions, reply))

    def _begin(self, connection: ClientConnection, work: Coroutine[object, None, None]) -> None:
        task = asyncio.ensure_future(work)
        self._under_way.add(task)
        task.add_done_callback(partial(self._ended, connection))

    async def _produce_verified(
        self, request: Request, transactional_id: str, questions: list[Question], reply: ResponseSlot
    ) -> None:
        try:
            if produce_adds_partitions(request.version):
                refused = await self._verification.add(transactional_id, questions)
            else:
                refused = await self._verification.ask(transactional_id, questions)
            produce = decode_produce_request(request.version, request.body)
            late = self._verification.not_asked(produce, questions)
            refused.update(dict.fromkeys((each.place for each in late), ErrorCode.NOT_ENOUGH_REPLICAS))
            questions += late
            try:
                answer = self._produce(request, produce, reply, refused)
            except _Unfinished as begun:
                # If the transaction ends meanwhile, its marker takes the leave back.
                answer = await self._produce_rest(request, produce, begun, reply, refused)
        finally:
            self._verification.settle(questions)
        _send(answer, reply)

    def _ended(self, connection: ClientConnection, task: asyncio.Task[None]) -> None:
        self._under_way.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            _EVENTS.error("request.failed", failure=error)
            connection.close()

    def _unverified(self, request: Request, part: ProducePartition, code: ErrorCode) -> ProduceResult:
        if code is ErrorCode.TRANSACTION_ABORTABLE:
            code = abortable_produce(request.version)
        elif code in _COORDINATOR_AWAY:
            code = ErrorCode.NOT_ENOUGH_REPLICAS
        self._refused.note(part, code, self._context.clock.monotonic())
        return self.failed(part.topic, part.partition, code, "the transaction was not verified")

    def _refusal(self, part: ProducePartition, refused: PartitionErrors) -> ErrorCode | None:
        """Why this partition, which may be asked for by its topic's id, is refused; None if it is not."""
        partition = self._replicas.get(part.topic, part.partition)
        return None if partition is None else refused.get((partition.topic, partition.index))

    def _append(
        self,
        part: ProducePartition,
        acks: int,
        now: float,
        now_ms: int,
        uncommitted: Uncommitted,
        origin: Origin = Origin.CLIENT,
    ) -> ProduceResult:
        """Append one batch, and note in `uncommitted` if its commit has to be waited for. Raises
        LongPreparation (see `Log.append_as_leader`)."""
        try:
            partition = self._partition(part)
            if self._refused.by_partition:
                self._refused.check(part, partition.log.producers, now)
            appended = partition.append(part.records or b"", acks, now, now_ms, origin)
        except KafkaError as error:
            self._refused.note(part, error.code, now)
            return self.failed(part.topic, part.partition, error.code, error.message)
        except StorageError as error:
            self._context.on_storage_failure(error)
            return self.failed(part.topic, part.partition, ErrorCode.KAFKA_STORAGE_ERROR, None)
        first_offset, last_offset, append_time_ms, log_start, _ = appended
        if acks == -1 and partition.high_watermark <= last_offset:
            uncommitted.append((partition, last_offset + 1, partition.role))
        result = (part.topic, part.partition, 0, first_offset, append_time_ms, log_start, None, None)
        return tuple.__new__(ProduceResult, result)

    def _append_without_zstd(
        self, part: ProducePartition, acks: int, now: float, now_ms: int, uncommitted: Uncommitted
    ) -> ProduceResult:
        """As `_append`, for versions from before there was zstd."""
        if is_zstd(part.records or b""):
            code = ErrorCode.UNSUPPORTED_COMPRESSION_TYPE
            return self.failed(part.topic, part.partition, code, "there is no zstd in this version")
        return self._append(part, acks, now, now_ms, uncommitted)

    def _partition(self, part: ProducePartition) -> LocalReplica:
        if part.topic in INTERNAL_TOPICS:
            # They are their coordinators' state; nobody else writes there.
            raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION)
        partition = self._replicas.find(part.topic, part.partition)
        if isinstance(part.topic, bytes) and partition.topic in INTERNAL_TOPICS:
            raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION)
        return partition

    def failed(self, topic: TopicRef, partition: int, code: ErrorCode, message: str | None) -> ProduceResult:
        """The result of a partition that was refused, with the leader's address where that is the reason."""
        hint = leader_hint(self._context.metadata.image, topic, partition, code)
        return ProduceResult(
            topic, partition, code, _NO_OFFSET, _NO_OFFSET, _NO_OFFSET, message or None, hint
        )

    def _answer(self, request: Request, results: Sequence[ProduceResult]) -> list[ResponsePart]:
        header = request.header
        return self.encode(request.connection.listener, header.api_version, header.correlation_id, results)

    def encode(
        self, listener: str, version: int, correlation_id: int, results: Sequence[ProduceResult]
    ) -> list[ResponsePart]:
        """The response frame, for a client of this listener."""
        hints: list[LeaderHint] = []
        for result in results:
            if result.leader is not None:
                hints.append(result.leader)  # noqa: PERF401 - a comprehension would cost every answer a call
        endpoints = endpoints_of_hints(self._context.metadata.image, listener, hints) if hints else ()
        return [encode_produce_response(version, correlation_id, results, 0, endpoints)]


class _Unfinished(Exception):  # noqa: N818 - nothing is wrong
    """The rest of a request takes longer. `results` are those of its first partitions."""

    def __init__(self, results: list[ProduceResult], uncommitted: Uncommitted) -> None:
        super().__init__()
        self.results = results
        self.uncommitted = uncommitted


def _send(answer: Sequence[ResponsePart] | None, reply: ResponseSlot) -> None:
    """Send an answer, or let the next request begin where the answer comes later still."""
    if answer is None:
        reply.release()
    else:
        reply.send(answer)


def _refuse_all(produce: ProduceRequest, code: ErrorCode) -> list[ProduceResult]:
    return [
        ProduceResult(part.topic, part.partition, code, _NO_OFFSET, _NO_OFFSET, _NO_OFFSET, None, None)
        for part in produce.partitions
    ]
