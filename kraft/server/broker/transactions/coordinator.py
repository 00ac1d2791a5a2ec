"""The transaction coordinator of one broker: runs the shards and sends markers.

Once a Prepare record is committed, this broker or the next coordinator resends markers until every partition
has its marker. Delivery does not depend on a waiting client: after a disconnect or a commit timeout, `_watch`
finds the prepared transaction.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from coordinator.decision import TransactionOwner
from coordinator.transaction.commands import (
    AddPartitions,
    Decided,
    EndTransaction,
    InitProducer,
    Listed,
    ListFilter,
    ProducerIdNeeded,
    TransactionSettings,
    VerifyPartitions,
)
from coordinator.transaction.marker_queue import LeaderOf
from coordinator.transaction.shard import TransactionShard
from coordinator.transaction.states import TransactionMetadata
from kafkawire.coordinator_keys import partition_of
from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.events import Events
from kraft.server.broker.coordination.listing import listing
from kraft.server.broker.coordination.runtime import CoordinatorRuntime, RuntimeContext
from kraft.server.broker.transactions.marker_delivery import CatchUp, MarkerSender, SendMarkers
from kraft.server.stepping.later import Later
from kraft.server.stepping.owned_tasks import OwnedTasks
from metadata.image import TRANSACTION_STATE

WATCH_INTERVAL: Final = 0.5
"""Seconds between checks for prepared transactions whose markers are not queued."""

COMPLETION_TIMEOUT: Final = 0.1
"""Seconds that a new transaction waits for the previous transaction's markers.

Markers take a few milliseconds, while a client would back off for twenty or more after
CONCURRENT_TRANSACTIONS.
"""

NextProducerId = Callable[[], Awaitable[int]]
"""Returns an unused producer id; raises KafkaError if no controller allocates any."""


class TransactionCoordinator:
    """Coordinates transactions. Call `reconcile` after each role change, and keep `run` running.

    `partition_count` is the size of `__transaction_state`, 0 before its creation. Methods for handlers fail
    with the KafkaError of `TransactionShard`, NOT_COORDINATOR, COORDINATOR_LOAD_IN_PROGRESS or
    COORDINATOR_NOT_AVAILABLE. Without that topic, even a method that returns a `Later` raises at once.
    """

    def __init__(
        self,
        settings: Callable[[], TransactionSettings],
        context: RuntimeContext,
        partition_count: Callable[[], int],
        next_producer_id: NextProducerId,
        leader_of: LeaderOf,
        send: SendMarkers,
        catch_up: CatchUp,
    ) -> None:
        self._partition_count = partition_count
        self._next_producer_id = next_producer_id
        self._shards: dict[int, TransactionShard] = {}
        self._had_shards = asyncio.Event()
        self._endings: dict[tuple[int, str], asyncio.Event] = {}
        self._retries = OwnedTasks()
        self._markers = MarkerSender(leader_of, send, self._complete, catch_up)
        self.runtime: CoordinatorRuntime[TransactionShard] = CoordinatorRuntime(
            TRANSACTION_STATE,
            lambda index, epoch: TransactionShard(settings(), epoch, partial(self.runtime.room, index)),
            context,
            self,
        )

    # -- for handlers -----------------------------------------------------------------------------

    def partition_for(self, transactional_id: str) -> int:
        """The partition of `__transaction_state` that holds the id."""
        count = self._partition_count()
        if not count:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        return partition_of(transactional_id, count)

    async def init_producer(self, command: InitProducer) -> TransactionOwner:
        """Assign an exclusive producer id and epoch.

        Raises CONCURRENT_TRANSACTIONS while an old transaction ends.
        """
        index = self.partition_for(command.transactional_id)
        reply = await self._begin(index, command)
        if isinstance(reply, ProducerIdNeeded):
            spare = await self._spare()
            reply = await self._begin(
                index, InitProducer(command.transactional_id, command.timeout_ms, command.expected, spare)
            )
        if isinstance(reply, TransactionOwner):
            return reply
        raise KafkaError(ErrorCode.CONCURRENT_TRANSACTIONS)

    async def _spare(self) -> int:
        try:
            return await self._next_producer_id()
        except KafkaError as error:
            if error.code.retriable:
                raise
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, error.message) from error

    def _begin(
        self, index: int, command: InitProducer
    ) -> Later[TransactionOwner | Decided | ProducerIdNeeded]:
        reply: Later[TransactionOwner | Decided | ProducerIdNeeded] = Later()

        def on_reply(outcome: Any) -> None:
            if isinstance(outcome, Decided):
                self.committed(index, outcome)
            reply.resolve(outcome)

        self.runtime.decide(index, lambda shard, _, now_ms: shard.init_producer(command, now_ms), on_reply)
        return reply

    def add_partitions(self, command: AddPartitions) -> Later[None]:
        """Add partitions. CONCURRENT_TRANSACTIONS if the previous transaction outlasts COMPLETION_TIMEOUT."""
        added: Later[None] = Later()
        until = asyncio.get_running_loop().time() + COMPLETION_TIMEOUT
        self._add(self.partition_for(command.transactional_id), command, until, added)
        return added

    def _add(self, index: int, command: AddPartitions, until: float, added: Later[None]) -> None:
        def on_reply(error: KafkaError | None) -> None:
            if error is not None and error.code is ErrorCode.CONCURRENT_TRANSACTIONS:
                self._retry(self._add_after_completion(index, command, until, added), added)
            else:
                added.resolve(error)

        self.runtime.decide(
            index, lambda shard, now, now_ms: shard.add_partitions(command, now, now_ms), on_reply
        )

    async def _add_after_completion(
        self, index: int, command: AddPartitions, until: float, added: Later[None]
    ) -> None:
        if await self._await_completion(index, command.transactional_id, until):
            self._add(index, command, until, added)
        else:
            added.resolve(KafkaError(ErrorCode.CONCURRENT_TRANSACTIONS))

    async def _await_completion(self, index: int, transactional_id: str, until: float) -> bool:
        """Wait for the previous transaction until the deadline; return whether a retry is useful."""
        shard = self._shards.get(index)
        if shard is None or not shard.is_ending(transactional_id):
            return True
        ended = self._endings.setdefault((index, transactional_id), asyncio.Event())
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(until):
                return await ended.wait()
        return False

    async def verify(self, command: VerifyPartitions) -> tuple[ErrorCode, ...]:
        """Check that the partitions are part of the transaction (KIP-890)."""
        index = self.partition_for(command.transactional_id)
        return await self.runtime.observe(index, lambda shard, _, __: shard.verify(command))

    def confirms_at_once(self, command: VerifyPartitions) -> bool:
        """Whether `verify` would confirm all partitions without a wait. Otherwise `verify` tells why not."""
        try:
            shard = self.runtime.settled(self.partition_for(command.transactional_id))
            return shard is not None and not any(shard.verify(command))
        except KafkaError:
            return False

    def end(self, command: EndTransaction) -> Later[TransactionOwner]:
        """Commit or abort. The result is the next producer id and epoch, once Prepare is committed.

        The markers follow, even if the client has left.
        """
        successor: Later[TransactionOwner] = Later()
        self._end(self.partition_for(command.transactional_id), command, successor)
        return successor

    def _end(self, index: int, command: EndTransaction, successor: Later[TransactionOwner]) -> None:
        def on_reply(reply: Decided | TransactionOwner | ProducerIdNeeded | KafkaError) -> None:
            if isinstance(reply, Decided):
                self.committed(index, reply)
                successor.resolve(reply.successor)
            elif isinstance(reply, ProducerIdNeeded):
                self._retry(self._end_with_spare_id(index, command, successor), successor)
            else:
                successor.resolve(reply)

        self.runtime.decide(index, lambda shard, _, now_ms: shard.end(command, now_ms), on_reply)

    async def _end_with_spare_id(
        self, index: int, command: EndTransaction, successor: Later[TransactionOwner]
    ) -> None:
        try:
            spare = await self._spare()
        except KafkaError as error:
            successor.resolve(error)
        else:
            self._end(index, replace(command, spare_producer_id=spare), successor)

    def _retry(self, work: Coroutine[Any, Any, None], outcome: Later[Any]) -> None:
        """Go on with a request in a task. A bug fails only that request."""

        def report_failure(task: asyncio.Task[None]) -> None:
            if not task.cancelled() and (failure := task.exception()) is not None:
                Events("coordinator").error("request.failed", failure=failure)
                outcome.resolve(KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR))

        self._retries.start(work).add_done_callback(report_failure)

    async def describe(self, transactional_id: str) -> TransactionMetadata:
        """Describe one transactional id."""
        index = self.partition_for(transactional_id)
        return await self.runtime.observe(index, lambda shard, _, __: shard.describe(transactional_id))

    async def listing(self, wanted: ListFilter) -> list[Listed]:
        """The transactional ids in every partition that this broker coordinates."""
        return await listing(self.runtime, lambda shard, _, now_ms: list(shard.listing(wanted, now_ms)))

    # -- markers ----------------------------------------------------------------------------------

    def _complete(self, index: int, decided: Decided) -> None:
        """Complete a transaction whose markers are written. If the write fails, `_watch` retries.

        Nobody waits for this record, so it usually shares a batch with the next transaction's first record.
        If it is lost, the next coordinator only sends the markers again.
        """
        self.runtime.decide(index, lambda shard, _, now_ms: shard.complete(decided, now_ms), None)
        if (ended := self._endings.pop((index, decided.transactional_id), None)) is not None:
            ended.set()

    def loaded(self, index: int, shard: TransactionShard) -> None:
        """See `ShardObserver`. Prepared transactions arrive through `committed`."""
        self._shards[index] = shard
        self._had_shards.set()

    def unloaded(self, index: int) -> None:
        """See `ShardObserver`."""
        self._shards.pop(index, None)
        self._markers.forget(index)
        for key in [key for key in self._endings if key[0] == index]:
            self._endings.pop(key).set()

    def committed(self, index: int, reply: Any) -> None:
        """Send the markers of a prepared transaction, unless it is already complete (see `ShardObserver`).

        A late marker could end the next transaction.
        """
        assert isinstance(reply, Decided)
        shard = self._shards.get(index)
        if shard is not None and shard.is_undelivered(reply):
            self._markers.deliver(index, reply)

    async def _watch(self) -> None:
        while True:
            await self._had_shards.wait()
            await asyncio.sleep(WATCH_INTERVAL)
            for index, shard in tuple(self._shards.items()):
                if shard.undelivered():
                    future = self.runtime.observe(index, lambda state, _, __: state.undelivered())
                    future.add_done_callback(partial(self._deliver_again, index))

    def _deliver_again(self, index: int, future: asyncio.Future[list[Decided]]) -> None:
        if future.exception() is None:
            for decided in future.result():
                self.committed(index, decided)

    # -- lifecycle --------------------------------------------------------------------------------

    def reconcile(self) -> None:
        """Load and unload shards after role changes."""
        self.runtime.reconcile()

    async def run(self) -> None:
        """Coordinate, until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self.runtime.run())
                group.create_task(self._markers.run())
                group.create_task(self._watch())
        finally:
            await self._retries.close()

    def close(self) -> None:
        """Unload all shards at shutdown."""
        self.runtime.close()
