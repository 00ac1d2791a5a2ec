"""Produce (key 0): appends batches to the partitions that this broker leads. Versions 3-13, by id from 13.

acks=0 gets no response, and a failed append closes the connection. acks=-1 (all) gets its response when every
in-sync replica has the records; later requests proceed meanwhile. Responses keep the request order.
acks=1 waits likewise if the partition has a single replica, whose sync commits the records.

A transaction's first batch in a partition is verified with the transaction coordinator. From version 12 the
coordinator also adds the partition to the transaction (KIP-890).

Every request enters `ProduceHandler.handle`, which appends one plain batch itself: the fast path. It passes
any other request to the general path, `_begin`, which usually responds before it returns. A task finishes the
general path if the request needs the coordinator, has many partitions, or has a batch that is decoded in
steps or written by a thread. The connection's next request waits for that task, so a producer's batches stay
in order. On both paths `BatchAppender.append` checks the client's right to write, leadership and sequence.

A batch has its place in the log as soon as the log has queued it. So on the fast path the connection's next
Produce requests start at once, and on the general path the request's next batches follow a small batch. They
all can share the next trip to a thread.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

import msgspec

from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.aliases import PartitionName
from kafkawire.errors import ErrorCode
from kafkawire.frequent.produce_request import decode_any_batches, decode_single_batch
from kafkawire.messages import LONG_REQUEST
from kafkawire.produce import (
    ProducePartition,
    ProduceRequest,
    ProduceResult,
    decode_produce_request_in_steps,
    encode_produce_response,
    encode_produce_response_in_steps,
)
from kafkawire.steps import Steps
from kafkawire.versions.transactions import produce_adds_partitions
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.records.awaited_produce import AwaitedProduce
from kraft.server.broker.handlers.records.batch_appender import (
    BatchAppender,
    BatchInWriting,
    Uncommitted,
    Unfinished,
    is_wanted,
)
from kraft.server.broker.handlers.records.leader_hints import LeaderHint, endpoints_of_hints, hints_in_steps
from kraft.server.broker.handlers.records.produce_rights import lacks_transaction
from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.dispatch import Request, close_after
from kraft.server.broker.network.flow_control import Pause
from kraft.server.broker.network.outgoing import ResponsePart
from kraft.server.broker.network.response_slot import ResponseSlot
from kraft.server.broker.transactions.verification import PartitionCheck, TransactionVerification
from kraft.server.stepping.budgets import PRODUCED_PARTITIONS_PER_STEP
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.stepping.scheduler import PASS_BUDGET, Lane
from kraft.server.stepping.steps import clear_in_steps, in_chunks
from replication.leader import ReplicaRole
from replication.partition import LocalReplica

_VALID_ACKS: Final = (-1, 0, 1)
_UNWRITTEN: Final = ProduceResult("", -1, ErrorCode.REQUEST_TIMED_OUT, -1, -1, -1, None, None)
"""Keeps the place of a batch's result during the batch's write."""


class _Progress(msgspec.Struct):
    """A request on the general path."""

    request: Request
    produce: ProduceRequest
    needs_verification: bool = False
    checks: list[PartitionCheck] = []
    """The verifications that have begun. They are released after the appends."""
    refused: dict[PartitionName, ErrorCode] = {}
    """The partitions that the transaction coordinator did not confirm."""
    results: list[ProduceResult] = []
    """The results so far, in request order. Their number is the position of the next partition."""
    uncommitted: Uncommitted = []
    unfinished: Unfinished | None = None
    """The reason why the next partition's batch has no result yet."""
    in_writing: list[tuple[int, BatchInWriting]] = []
    """The small batches that a thread writes, with the positions of their preliminary results."""
    lacks_transaction: bool = False
    """Whether the client may not use the transactional id, which fails every batch of the request."""

    @property
    def is_short(self) -> bool:
        """Whether one step is enough to look at all partitions."""
        return len(self.produce.partitions) <= PRODUCED_PARTITIONS_PER_STEP


class ProduceHandler:
    """Handles Produce requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context
        self._clock = context.clock
        self._verification = context.transactions.verification
        self._appender = BatchAppender(context)
        self._rights = context.rights if context.rights.enabled else None
        self.failed = self._appender.failed
        self.turns = context.turns
        self._appends = Lane(WorkClass.RESPONSES, self._clock.monotonic)
        self._tasks = OwnedTasks()

    def handle(self, request: Request) -> Sequence[ResponsePart] | None:
        """Decode a request. Append a single plain batch here, and pass all else to the general path.

        Returns the response, or None if the response comes later or never.
        """
        version = request.header.api_version
        body = request.body
        produce = decode_single_batch(version, body)
        if produce is None:  # several batches or a transaction; or one plain batch in a rarer encoding
            if len(body) >= LONG_REQUEST:
                return self._begin_long(request)
            produce = decode_any_batches(version, body)
            if len(produce.partitions) != 1 or produce.transactional_id is not None:
                return self._begin(request, produce)
        if produce.acks not in _VALID_ACKS:
            return self._begin(request, produce)  # which refuses the batch

        uncommitted: Uncommitted = []  # `append` adds the batch if the response must wait for followers
        began = self._clock.monotonic()
        result = self._appender.append(request, produce, produce.partitions[0], began, uncommitted)
        now = self._clock.monotonic()
        if now - began > PASS_BUDGET:  # a slow append may be the sign of a stalling disk
            self._context.stalls.measured(began, now)
        if isinstance(result, ProduceResult):
            return self._respond(request, produce, [result], uncommitted, now)
        if isinstance(result, BatchInWriting) and (buffer := _go_on_behind(request, result)) is not None:
            slot = request.connection.defer(hold=False)
            result.watch(
                partial(self._respond_after_write, _Progress(request, produce), result, buffer, slot)
            )
            return None
        # A task must wait for the write of the batch or for a roll, or must decode the batch.
        self._in_task(request, partial(self._finish, _Progress(request, produce, unfinished=result)))
        return None

    def _respond(
        self,
        request: Request,
        produce: ProduceRequest,
        results: list[ProduceResult],
        uncommitted: Uncommitted,
        now: float,
    ) -> Sequence[ResponsePart] | None:
        """The response to a short request; None with acks=0, or if the response waits for replication."""
        connection = request.connection
        header = request.header
        if uncommitted:
            waiting = AwaitedProduce(self, request, now + produce.timeout_ms / 1000, results)
            for partition, next_offset, role in uncommitted:
                waiting.wait_for(partition, next_offset, role)
            waiting.respond_when_done(connection.defer(hold=False))  # later requests go on meanwhile
            return None
        if produce.acks:
            listener = connection.session.listener
            return self.encode(listener, header.api_version, header.correlation_id, results)
        _close_if_failed(connection, results)
        return None

    def _respond_after_write(
        self, progress: _Progress, batch: BatchInWriting, buffer: memoryview, slot: ResponseSlot
    ) -> None:
        """Respond to a request of one batch, behind which its connection has gone on."""
        request = progress.request
        produce = progress.produce
        try:
            result = self._appender.written(
                request, produce, produce.partitions[0], batch, progress.uncommitted
            )
            progress.results.append(result)
            request.connection.end_write(buffer, has_succeeded=not result.error_code)
            if produce.acks:
                self._respond_to_short(progress, slot)
            else:
                _close_if_failed(request.connection, progress.results)
                slot.send(())
        except Exception as error:  # noqa: BLE001 - the root of a deferred request
            close_after(request.connection, error)

    # -- the general path -------------------------------------------------------------------------

    def _begin_long(self, request: Request) -> Sequence[ResponsePart] | None:
        """Decode a long request in steps. Most requests need only the first turn."""
        decoded = self.turns.begin(decode_produce_request_in_steps(request.version, request.body))
        if not isinstance(decoded, asyncio.Future):
            return self._begin(request, decoded)

        async def finish(slot: ResponseSlot) -> None:
            produce = await decoded
            progress = _Progress(request, produce, _is_transactional(produce))
            if self._rights:
                await self.turns.finish(
                    in_chunks(partial(self._check_transaction, progress), produce.partitions)
                )
            await self._finish(progress, slot)

        self._in_task(request, finish)
        return None

    def _begin(self, request: Request, produce: ProduceRequest) -> Sequence[ResponsePart] | None:
        """Append as much as one turn allows without waiting, and leave the rest to a task."""
        progress = _Progress(request, produce, _is_transactional(produce))
        if self._rights:
            self._check_transaction(progress, produce.partitions)
        if progress.is_short:
            if progress.needs_verification:
                progress.needs_verification = not self._verify_at_once(progress)
            if not progress.needs_verification:
                now = self._append_turn(progress)
                if len(progress.results) == len(produce.partitions) and not progress.in_writing:
                    TransactionVerification.release(progress.checks)
                    return self._respond(request, produce, progress.results, progress.uncommitted, now)
        self._in_task(request, partial(self._finish, progress))
        return None

    def _verify_at_once(self, progress: _Progress) -> bool:
        """Begin a check of each partition that is new in the transaction. True if no check has to wait."""
        request = progress.request
        produce = progress.produce
        assert produce.transactional_id is not None
        may_write = partial(self._may_write, request)
        adds = produce_adds_partitions(request.version)
        checks = self._verification.begin_all(produce, may_write, begins_at_zero=adds)
        progress.checks = checks
        if not checks:
            return True
        return not adds and self._verification.verify_at_once(produce.transactional_id, checks)

    def _check_transaction(self, progress: _Progress, parts: Sequence[ProducePartition]) -> None:
        """Note if the ACLs deny the transactional id. All batches then fail, so none is verified."""
        if not progress.lacks_transaction and lacks_transaction(
            self._context.rights, progress.request, progress.produce, parts
        ):
            progress.lacks_transaction = True
            progress.needs_verification = False

    def _may_write(self, request: Request, topic: str) -> bool:
        """Whether a topic may join the client's transaction. The append records the decision."""
        return request.connection.session.write_refusal(topic) is None and (
            self._rights is None
            or self._rights.would_allow(request, AclOperation.WRITE, ResourceType.TOPIC, topic)
        )

    def _append_turn(self, progress: _Progress) -> float:
        """Append until the request ends, the turn ends, or a batch must wait. Returns the time."""
        request = progress.request
        produce = progress.produce
        results = progress.results
        append = self._appender.append
        monotonic = self._clock.monotonic
        uncommitted = progress.uncommitted
        may_refuse = progress.refused or progress.lacks_transaction or produce.acks not in _VALID_ACKS
        began = monotonic()
        now = began
        for position in range(len(results), len(produce.partitions)):
            part = produce.partitions[position]
            refusal = self._refusal(progress, part) if may_refuse else None
            result = refusal or append(request, produce, part, now, uncommitted)
            now = monotonic()
            if not isinstance(result, ProduceResult):
                if not isinstance(result, BatchInWriting) or result.queued.is_large:
                    progress.unfinished = result
                    break
                progress.in_writing.append((position, result))
                result = _UNWRITTEN
            results.append(result)
            if now - began > PASS_BUDGET:
                break
        if now - began > PASS_BUDGET:
            self._context.stalls.measured(began, now)
        return now

    def _refusal(self, progress: _Progress, part: ProducePartition) -> ProduceResult | None:
        """The result of a batch with invalid acks, or a forbidden or unconfirmed transaction; else None."""
        if progress.lacks_transaction:
            return self.failed(
                part.topic, part.partition, ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, None
            )
        if progress.produce.acks not in _VALID_ACKS:
            denial = self._rights and self._rights.topic_refusal(
                progress.request, AclOperation.WRITE, part.topic
            )
            return self.failed(part.topic, part.partition, denial or ErrorCode.INVALID_REQUIRED_ACKS, None)
        partition = self._context.replicas.get(part.topic, part.partition)
        code = None if partition is None else progress.refused.get((partition.topic, partition.index))
        return None if code is None else self._appender.unverified(progress.request, part, code)

    def _in_task(self, request: Request, rest: Callable[[ResponseSlot], Awaitable[None]]) -> None:
        """Continue in a task. The connection keeps the request's bytes, and pauses meanwhile."""
        connection = request.connection
        slot = connection.defer(hold=True)
        connection.lend_frame()
        connection.pause(Pause.LONG_REQUEST)

        async def run() -> None:
            try:
                await rest(slot)
            except Exception as error:  # noqa: BLE001 - the root of a deferred request
                close_after(connection, error)
            finally:
                connection.resume(Pause.LONG_REQUEST)

        self._tasks.start(run())

    async def _finish(self, progress: _Progress, slot: ResponseSlot) -> None:
        """Verify, append the remaining batches, and respond.

        If the transaction ends between the verification and an append, its marker revokes the verification.
        """
        try:
            if progress.needs_verification:
                await self._verify(progress)
                if progress.is_short:
                    self._append_turn(progress)  # its first turn does not queue behind long requests
            await self._append_rest(progress)
            await self._await_writes(progress)
        finally:
            TransactionVerification.release(progress.checks)
        if progress.is_short and progress.produce.acks:
            self._respond_to_short(progress, slot)
        else:
            await self._respond_in_steps(progress, slot)

    async def _verify(self, progress: _Progress) -> None:
        """Ask the coordinator about the partitions in which the request begins a transaction."""
        transactional_id = progress.produce.transactional_id
        assert transactional_id is not None
        adds = produce_adds_partitions(progress.request.version)
        progress.checks = progress.checks or await self._begin_checks(progress, begins_at_zero=adds)
        if progress.checks:
            verify = self._verification.add if adds else self._verification.verify
            progress.refused = await verify(transactional_id, progress.checks)
        # Partitions of a new topic may have been opened meanwhile. The producer retries their batches.
        checked = {check.name for check in progress.checks}
        for check in await self._begin_checks(progress, begins_at_zero=False):
            if check.name not in checked:
                progress.refused[check.name] = ErrorCode.NOT_ENOUGH_REPLICAS
                progress.checks.append(check)

    async def _begin_checks(self, progress: _Progress, *, begins_at_zero: bool) -> list[PartitionCheck]:
        produce = progress.produce
        may_write = partial(self._may_write, progress.request)
        if progress.is_short:
            return self._verification.begin_all(produce, may_write, begins_at_zero=begins_at_zero)
        steps = self._verification.begin_all_in_steps(produce, may_write, begins_at_zero=begins_at_zero)
        return await self.turns.finish(steps)

    async def _append_rest(self, progress: _Progress) -> None:
        """Take turns until each partition has a result."""
        request = progress.request
        produce = progress.produce
        results = progress.results
        while len(results) < len(produce.partitions) and is_wanted(request, produce):
            batch = progress.unfinished
            if batch is not None:
                part = produce.partitions[len(results)]
                progress.unfinished = None
                results.append(
                    await self._appender.finish(request, produce, part, batch, progress.uncommitted)
                )
                continue
            if not self._appends.has_time():
                await self._appends.next_turn()
            if is_wanted(request, produce):
                self._appends.run_now(lambda _: self._append_turn(progress))

    async def _await_writes(self, progress: _Progress) -> None:
        """Fill in the last results. A thread needs the request's bytes even if the client has left."""
        request = progress.request
        produce = progress.produce
        for count, (position, batch) in enumerate(progress.in_writing, 1):
            part = produce.partitions[position]
            result = await self._appender.finish(request, produce, part, batch, progress.uncommitted)
            progress.results[position] = result
            if count % PRODUCED_PARTITIONS_PER_STEP == 0 and not self._appends.has_time():
                await self._appends.next_turn()

    def _respond_to_short(self, progress: _Progress, slot: ResponseSlot) -> None:
        """Respond like `_respond`, to a short request that has its slot. This costs less than steps."""
        deadline = self._clock.monotonic() + progress.produce.timeout_ms / 1000
        waiting = AwaitedProduce(self, progress.request, deadline, progress.results)
        for partition, next_offset, role in progress.uncommitted:
            waiting.wait_for(partition, next_offset, role)
        slot.end_hold()
        waiting.respond_when_done(slot)

    async def _respond_in_steps(self, progress: _Progress, slot: ResponseSlot) -> None:
        """Respond like `_respond`, to a request of any size."""
        request = progress.request
        produce = progress.produce
        results = progress.results
        await self.turns.finish(clear_in_steps(produce.partitions))
        if produce.acks:
            waiting = AwaitedProduce(
                self, request, self._clock.monotonic() + produce.timeout_ms / 1000, results
            )
            await self.turns.finish(_await_last_batches(waiting, progress.uncommitted))
            slot.end_hold()
            waiting.respond_when_done(slot)
        else:
            await self.turns.finish(in_chunks(partial(_close_if_failed, request.connection), results))
            await self.turns.finish(clear_in_steps(results))
            slot.send(())

    # -- response frames --------------------------------------------------------------------------

    def encode(
        self, listener: str, version: int, correlation_id: int, results: Sequence[ProduceResult]
    ) -> list[ResponsePart]:
        """The response frame, for a client of this listener."""
        if len(results) == 1 and results[0].leader is None:
            return [encode_produce_response(version, correlation_id, results)]
        hints: list[LeaderHint] = []
        for result in results:
            if result.leader is not None:
                hints.append(result.leader)  # a comprehension costs a call per response
        endpoints = endpoints_of_hints(self._context.metadata.image, listener, hints) if hints else ()
        return [encode_produce_response(version, correlation_id, results, 0, endpoints)]

    def encode_in_steps(
        self, listener: str, version: int, correlation_id: int, results: Sequence[ProduceResult]
    ) -> Steps[bytes]:
        """Encode like `encode`, for many results."""
        hints = yield from hints_in_steps(results)
        endpoints = endpoints_of_hints(self._context.metadata.image, listener, hints)
        return (yield from encode_produce_response_in_steps(version, correlation_id, results, 0, endpoints))


def _go_on_behind(request: Request, batch: BatchInWriting) -> memoryview | None:
    """As `begin_write`, for a small batch, or a client whose large batches stay with one partition.

    Large batches of different partitions share no trip. Their threads would only take the cores from others.
    """
    if not batch.queued.is_large:
        return request.connection.begin_write()
    session = request.connection.session
    previous = session.last_large_write
    session.last_large_write = batch.replica.key
    return request.connection.begin_write() if previous in (None, batch.replica.key) else None


def _is_transactional(produce: ProduceRequest) -> bool:
    return produce.transactional_id is not None and produce.acks in _VALID_ACKS


def _await_last_batches(waiting: AwaitedProduce, uncommitted: Uncommitted) -> Steps[None]:
    """Wait for the last batch that each role appended. Its commit covers the role's earlier batches."""
    awaited: dict[LocalReplica, tuple[ReplicaRole, int]] = {}
    while uncommitted:
        partition, next_offset, role = uncommitted.pop()
        last_role, last_offset = awaited.get(partition, (None, 0))
        if last_role is not role or next_offset > last_offset:  # a duplicate has its original's offset
            awaited[partition] = role, next_offset
            waiting.wait_for(partition, next_offset, role)
        yield


def _close_if_failed(connection: ClientConnection, results: list[ProduceResult]) -> None:
    """Close after a failed append, which a producer with acks=0 cannot notice otherwise."""
    if any(result.error_code for result in results):
        connection.close()
