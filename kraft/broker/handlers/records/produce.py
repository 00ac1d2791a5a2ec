"""Produce (key 0): appends batches to the partitions that this broker leads. Versions 3-13, by id from 13.

acks=0 gets no response, and a failed append closes the connection. acks=-1 (all) gets its response when every
in-sync replica has the records; later requests proceed meanwhile. Responses keep the request order.

A transaction's first batch in a partition is verified with the transaction coordinator. From version 12 the
coordinator also adds the partition to the transaction (KIP-890).

Most batches are appended in the same pass of the event loop. Large batches that need decoding, and requests
with many partitions, go in steps. The connection's next request waits for them, so a producer's batches stay
in order. Leadership and sequence are checked at the append.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import Final

from kafkawire.aliases import PartitionName
from kafkawire.errors import ErrorCode
from kafkawire.messages import LONG_REQUEST
from kafkawire.produce import (
    ProducePartition,
    ProduceRequest,
    ProduceResult,
    decode_produce_request,
    encode_produce_response,
)
from kafkawire.versions.transactions import produce_adds_partitions
from kraft.broker.context import BrokerContext
from kraft.broker.coordination.transaction_verification import Question
from kraft.broker.handlers.records.awaited_produce import AwaitedProduce
from kraft.broker.handlers.records.batch_appender import BatchAppender, Uncommitted
from kraft.broker.handlers.records.leader_hints import LeaderHint, endpoints_of_hints
from kraft.broker.network.connection import ClientConnection, ResponseSlot
from kraft.broker.network.dispatch import Request
from kraft.broker.network.outgoing import ResponsePart
from kraft.events import Events
from logstore.preparation import LongPreparation

MOST_AT_ONCE: Final = 200
"""Maximum partitions of a request to append to in one turn of the event loop."""
TURN: Final = 0.005
"""Seconds of the event loop that a request takes in one turn."""
_EVENTS = Events("listener")

PartitionErrors = Mapping[PartitionName, ErrorCode]
_NONE_REFUSED: Final[PartitionErrors] = MappingProxyType({})


class ProduceHandler:
    """Handles Produce requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context
        self._replicas = context.replicas
        self._verification = context.transactions.verification
        self._appender = BatchAppender(context)
        self.failed = self._appender.failed
        self._one_at_a_time = asyncio.Lock()
        self._under_way: set[asyncio.Task[None]] = set()

    def __call__(self, request: Request) -> Sequence[ResponsePart] | None:
        _, header, body = request
        produce = decode_produce_request(header.api_version, body)
        if produce.acks not in (-1, 0, 1):
            code = ErrorCode.INVALID_REQUIRED_ACKS
            results = [self.failed(part.topic, part.partition, code, None) for part in produce.partitions]
            return self._answer(request, results)
        if produce.transactional_id is not None:
            if len(produce.partitions) > MOST_AT_ONCE:
                self._verify_first(request, produce, [])
                return None
            begins_at_zero = produce_adds_partitions(header.api_version)
            questions = self._verification.questions(produce, begins_at_zero=begins_at_zero)
            if questions:
                self._verify_first(request, produce, questions)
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
        """Append the accepted batches.

        Returns the response, or None if there is none or it is deferred (to `reply`, if given). Raises
        _Unfinished if the rest needs steps.
        """
        if len(produce.partitions) > MOST_AT_ONCE:
            raise _Unfinished([], [])
        monotonic = self._context.clock.monotonic
        began = now = monotonic()
        results: list[ProduceResult] = []
        uncommitted: Uncommitted = []
        try:
            for part in produce.partitions:
                if now - began > TURN:
                    raise _Unfinished(results, uncommitted)
                refusal = self._refusal(request, part, refused) if refused else None
                results.append(refusal or self._appender.append(request, produce, part, now, uncommitted))
                now = monotonic()
        except LongPreparation:
            raise _Unfinished(results, uncommitted) from None
        finally:
            if now - began > TURN:
                self._context.stalls.measured(began, now)
        if produce.acks and not uncommitted:
            connection, header, _ = request
            return self.encode(connection.listener, header.api_version, header.correlation_id, results)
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
        """Respond or wait for replication, once all partitions have a result. See `_produce`."""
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
        """Continue in a task. Reading pauses meanwhile, since the batches lie in the connection's buffer."""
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
        """Continue with the partitions that have no result yet. See `_produce`."""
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
            results.append(
                await self._appender.append_prepared(request, produce, part, batch, begun.uncommitted)
            )
        return self._conclude(request, produce, results, begun.uncommitted, clock.monotonic(), reply)

    def _append_or_refuse(
        self,
        request: Request,
        produce: ProduceRequest,
        part: ProducePartition,
        begun: _Unfinished,
        refused: PartitionErrors,
    ) -> ProduceResult:
        clock = self._context.clock
        now = clock.monotonic()
        refusal = self._refusal(request, part, refused)
        result = refusal or self._appender.append(request, produce, part, now, begun.uncommitted)
        self._context.stalls.measured(now, clock.monotonic())
        return result

    # -- transactions that begin ------------------------------------------------------------------

    def _verify_first(self, request: Request, produce: ProduceRequest, questions: list[Question]) -> None:
        """Ask, and produce then. No request behind this one is begun before, so that sequences stay in
        order; a short body is copied, since its buffer is used again. A long request has no questions yet."""
        connection, header, body = request
        reply = connection.defer(hold=True)
        if len(body) >= LONG_REQUEST:
            connection.keep_frame()
        else:
            request = Request(connection, header, memoryview(bytearray(body)))
            produce = decode_produce_request(header.api_version, request.body)
        self._begin(connection, self._produce_verified(request, produce, questions, reply))

    async def _questions(self, produce: ProduceRequest, *, begins_at_zero: bool) -> list[Question]:
        if len(produce.partitions) <= MOST_AT_ONCE:
            return self._verification.questions(produce, begins_at_zero=begins_at_zero)
        steps = self._verification.questions_in_steps(produce, begins_at_zero=begins_at_zero)
        return await self._context.turns.finish(steps)

    def _begin(self, connection: ClientConnection, work: Coroutine[object, None, None]) -> None:
        task = asyncio.ensure_future(work)
        self._under_way.add(task)
        task.add_done_callback(partial(self._ended, connection))

    async def _produce_verified(
        self, request: Request, produce: ProduceRequest, questions: list[Question], reply: ResponseSlot
    ) -> None:
        assert produce.transactional_id is not None
        adds = produce_adds_partitions(request.version)
        ask = self._verification.add if adds else self._verification.ask
        questions = questions or await self._questions(produce, begins_at_zero=adds)
        try:
            refused = await ask(produce.transactional_id, questions) if questions else {}
            # Partitions of a new topic may have been opened meanwhile. The producer retries their batches.
            asked = {each.place for each in questions}
            current = await self._questions(produce, begins_at_zero=False)
            late = [each for each in current if each.place not in asked]
            refused.update(dict.fromkeys((each.place for each in late), ErrorCode.NOT_ENOUGH_REPLICAS))
            questions += late
            try:
                answer = self._produce(request, produce, reply, refused)
            except _Unfinished as begun:
                # If the transaction ends meanwhile, its marker revokes the verification.
                answer = await self._produce_rest(request, produce, begun, reply, refused)
        finally:
            self._verification.settle(questions)
        _send(answer, reply)

    def _ended(self, connection: ClientConnection, task: asyncio.Task[None]) -> None:
        self._under_way.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            _EVENTS.error("request.failed", failure=error)
            connection.close()

    def _refusal(
        self, request: Request, part: ProducePartition, refused: PartitionErrors
    ) -> ProduceResult | None:
        """The result of a partition that the transaction coordinator refused; None for other partitions."""
        partition = self._replicas.get(part.topic, part.partition)
        code = None if partition is None else refused.get((partition.topic, partition.index))
        return None if code is None else self._appender.unverified(request, part, code)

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
    """The rest of a request needs steps. `results` covers its first partitions."""

    def __init__(self, results: list[ProduceResult], uncommitted: Uncommitted) -> None:
        super().__init__()
        self.results = results
        self.uncommitted = uncommitted


def _send(answer: Sequence[ResponsePart] | None, reply: ResponseSlot) -> None:
    """Send the response, or release the connection if the response is deferred further."""
    if answer is None:
        reply.release()
    else:
        reply.send(answer)
