"""The member of a share group that takes one topic's tasks for one caller.

The member acquires only as many records as waiting requests ask for. The member renews each lock at the
leader, and releases the task when the caller has been silent for the group's lock time.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from coordinator.share.partition import LOCK_EXPIRED
from kafkawire.errors import KafkaError
from kraft.client.cluster import CachedTopic
from kraft.client.sharing.deliveries import Delivery, Outcome
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.server.broker.context import BrokerContext
from kraft.server.http_api.clients import PATIENCE, CallerClient
from kraft.server.http_api.errors import RestCode, RestError, busy
from kraft.server.http_api.queues.receipts import (
    DONE,
    LOST,
    TaskReceipt,
    TaskResult,
    TaskVerb,
    failed,
    rank_of,
)
from kraft.server.http_api.shown import DECODER

IDLE_SECONDS: Final = 30.0
"""Time without a request or a task, after which the member leaves its group."""
MAX_HELD: Final = 2000
MAX_REMEMBERED: Final = 500
"""Finished tasks whose request may be repeated with the same result."""
MAX_UNPACKED: Final = 16 * 1024 * 1024
_FETCH_BYTES: Final = 256 * 1024
_LOOK_SECONDS: Final = 10.0
_RENEW_KEY: Final = "share.renew.acknowledge.enable"


class _Held(NamedTuple):
    delivery: Delivery
    expiry: asyncio.TimerHandle


class QueueMember:
    """`run` is the member's life."""

    def __init__(self, context: BrokerContext, client: CallerClient, queue: str) -> None:
        self.principal = client.caller.principal
        self.is_open = True
        """Whether the member takes further tasks."""
        self._context = context
        self._queue = queue
        renews = context.shares.manager.context.settings(queue).renew_enabled
        options = ShareOptions(
            queue,
            max_bytes=_FETCH_BYTES,
            renews=renews,
            ignores_assignment=True,
            max_unpacked=MAX_UNPACKED,
            decoder=DECODER,
        )
        self._member = ShareMember(client.cluster, options, self._delivered, lambda *_: None, self._fail)
        self._subscribed: list[tuple[str, bytes, int]] = []
        self.member_id = self._member.member_id
        self._loop = asyncio.get_running_loop()
        self._waiting: dict[asyncio.Future[list[Delivery]], int] = {}
        """The number of tasks that each request asks for, oldest request first."""
        self._held: dict[TaskReceipt, _Held] = {}
        self._finished: OrderedDict[TaskReceipt, Delivery] = OrderedDict()
        self._was_used = False
        self._failed = asyncio.Event()

    @property
    def lock_ms(self) -> int:
        return self._context.shares.manager.context.settings(self._queue).record_lock_duration_ms

    async def run(self) -> None:
        """Join the group, and leave when idle or after a failure."""
        leave_seconds = 0.0  # when the broker stops
        try:
            try:
                async with asyncio.timeout(PATIENCE):
                    await self._member.start()
            except (KafkaError, OSError) as error:
                self._fail(error)
            while self._held or (self.is_open and (self._waiting or self._was_used)):
                self._was_used = False
                self._failed.clear()
                with suppress(TimeoutError):
                    await asyncio.wait_for(self._failed.wait(), IDLE_SECONDS)
            leave_seconds = PATIENCE
        finally:
            self._fail(RestError(503, "The broker is shutting down."))
            while self._held:
                self._held.popitem()[1].expiry.cancel()
            await self._member.close(leave_seconds)

    def _fail(self, error: Exception) -> None:
        self.is_open = False
        self._failed.set()
        while self._waiting:
            self._waiting.popitem()[0].set_exception(error)

    # -- taking -----------------------------------------------------------------------------------

    def subscribe(self, topics: Sequence[CachedTopic]) -> None:
        """Take from all partitions of these topics, by their priorities."""
        wanted = [(topic.name, topic.topic_id, len(topic.partitions)) for topic in topics]
        if wanted != self._subscribed:
            self._subscribed = wanted
            ranks = {topic.name: rank_of(topic.name) for topic in topics}
            self._member.subscribe(ranks, ranks)

    async def take(self, most: int, seconds: float) -> dict[TaskReceipt, Delivery]:
        """Wait for tasks. Before an empty result, the member asks each leader once more."""
        if len(self._held) >= MAX_HELD:
            raise busy(f"The caller has {MAX_HELD:,} unfinished tasks of this queue")
        waiter: asyncio.Future[list[Delivery]] = self._loop.create_future()
        self._waiting[waiter] = most
        self._ask()
        waiting = asyncio.create_task(self._wait(seconds))
        try:
            await asyncio.wait((waiter, waiting), return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            if waiter.done() and not waiter.exception():
                self._give_back(waiter.result())
            raise
        finally:
            waiting.cancel()
            self._waiting.pop(waiter, None)
            self._ask()
        taken = {self._receipt(delivery): delivery for delivery in (waiter.result() if waiter.done() else ())}
        for receipt, delivery in taken.items():
            if receipt in self._held:  # the lost lock of an earlier delivery
                self._settle(receipt, Outcome.RELEASE)
            self._hold(receipt, delivery)
        return taken

    async def _wait(self, seconds: float) -> None:
        await asyncio.sleep(seconds)
        with suppress(TimeoutError):
            await asyncio.wait_for(self._member.fetch_once(), _LOOK_SECONDS)

    def _ask(self) -> None:
        self._was_used = True
        self._member.limit = self._member.unsettled + sum(self._waiting.values())

    def _delivered(self, deliveries: list[Delivery]) -> None:
        while deliveries and self._waiting:
            most = self._waiting.pop(waiter := next(iter(self._waiting)))
            waiter.set_result(deliveries[:most])
            deliveries = deliveries[most:]
        self._give_back(deliveries)

    def _give_back(self, deliveries: list[Delivery]) -> None:
        for delivery in deliveries:
            self._member.settle(delivery, Outcome.GIVE_BACK)
        self._ask()

    def _receipt(self, delivery: Delivery) -> TaskReceipt:
        names = self._context.node_id, self.member_id, self._queue, delivery.partition.topic
        return TaskReceipt(
            *names,
            *delivery.partition_id,
            delivery.offset,
            delivery.count,
            delivery.batch_epoch,
            delivery.lock_epoch,
        )

    def _hold(self, receipt: TaskReceipt, delivery: Delivery) -> None:
        expiry = self._loop.call_later(
            self.lock_ms / 1000, self._settle, receipt, Outcome.RELEASE, LOCK_EXPIRED
        )
        self._held[receipt] = _Held(delivery, expiry)

    # -- finishing --------------------------------------------------------------------------------

    def undo(self, receipts: Sequence[TaskReceipt]) -> None:
        """Give back tasks that the caller has not got."""
        for receipt in filter(self._held.__contains__, receipts):
            self._settle(receipt, Outcome.GIVE_BACK)

    def _settle(self, receipt: TaskReceipt, outcome: Outcome, error: str = "") -> Delivery:
        delivery, expiry = self._held.pop(receipt)
        expiry.cancel()
        delivery.error = error
        self._member.settle(delivery, outcome)
        self._ask()
        return delivery

    async def finish(self, verb: TaskVerb, receipts: Sequence[TaskReceipt], error: str) -> list[TaskResult]:
        """Apply the verb, and wait until the outcomes are replicated. Raises TimeoutError."""
        if verb is TaskVerb.RENEW:
            return list(map(self._renew, receipts))
        outcome = Outcome(verb)
        for receipt in filter(self._held.__contains__, receipts):
            self._finished[receipt] = self._settle(receipt, outcome, error)
        deliveries = list(map(self._finished.get, receipts))
        while len(self._finished) > MAX_REMEMBERED:
            self._finished.popitem(last=False)
        await asyncio.wait_for(self._member.flush(), PATIENCE)
        return [
            DONE if delivery and delivery.is_confirmed and delivery.outcome is outcome else LOST
            for delivery in deliveries
        ]

    def _renew(self, receipt: TaskReceipt) -> TaskResult:
        if not self._member.options.renews:
            return failed(RestError(RestCode.REFUSED_BY_KAFKA, f"The group has {_RENEW_KEY}=false."))
        if (held := self._held.get(receipt)) is None or held.delivery.is_lost:
            return LOST
        held.expiry.cancel()
        self._hold(receipt, held.delivery)
        return DONE
