"""A member of a share group: acquires no more records than the application can take, and keeps their locks.

    member = ShareMember(cluster, ShareOptions("resize"), on_records, on_lost, on_failure)
    member.subscribe(["jobs"])
    await member.start()
    member.limit = 8
    ...
    member.settle(delivery, Outcome.ACCEPT)
    await member.close(timeout=15)

All decisions are made in `_step`, which runs once in each pass of the event loop that has brought news. The
outcomes of one pass therefore share a request. The member has no thread, and no state outside its object.
"""

from __future__ import annotations

import asyncio
import contextvars
import math
from collections.abc import Callable, Iterable
from contextlib import suppress

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.cluster import ClusterClient
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.sharing.capacity import allot
from kraft.client.sharing.deliveries import Delivery, Outcome, PartitionId
from kraft.client.sharing.membership import ShareMembership
from kraft.client.sharing.routes import Routes
from kraft.client.sharing.session import ShareOptions, ShareSession

__all__ = ["ShareMember", "ShareOptions"]

_MOST_RECORDS = 100_000
"""Records that the fetches of one member ask for at once."""


class ShareMember:
    """One member, for one event loop. The callbacks run on that loop, and must neither block nor raise.

    `on_records` gets new deliveries. `on_lost` gets deliveries whose lock or acknowledgement is lost, and the
    reason. `on_failure` gets the permanent error after which the member fetches no more.
    """

    def __init__(
        self,
        cluster: ClusterClient,
        options: ShareOptions,
        on_records: Callable[[list[Delivery]], object],
        on_lost: Callable[[list[Delivery], str], object],
        on_failure: Callable[[KafkaError], object],
    ) -> None:
        self.cluster = cluster
        self.options = options
        self.error: KafkaError | None = None
        self.may_fetch: Callable[[str, PartitionId], bool] = lambda _topic, _place: True
        """Asked for each partition, and again after `reroute`."""
        self._on_records, self._on_lost, self._on_failure = on_records, on_lost, on_failure
        self._membership = ShareMembership(cluster, options.group_id, self.reroute)
        self.member_id = self._membership.member_id
        self._routes = Routes(cluster, options.group_id, self.reroute)
        self._purpose = cluster.new_purpose("share")
        self._sessions: dict[int, ShareSession] = {}
        self._unsettled: dict[Delivery, None] = {}
        self._limit = 0
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.copy_context()
        """Keeps the context of the caller of `settle` out of the callbacks."""
        self._heartbeats: asyncio.Task[None] | None = None
        self._soon: asyncio.Handle | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = math.inf
        self._stepped = asyncio.Event()
        self._needs_routes = self._is_closing = self._is_closed = False

    def subscribe(self, topics: Iterable[str]) -> None:
        """Replace the topics. The deliveries of a former topic can still be settled."""
        self._membership.subscribe(tuple(sorted(set(topics))))
        self.reroute()

    async def share_version(self) -> int:
        """The cluster's level of `share.version`, as a part of `start`. Level 2 has dead letters."""
        return await self._membership.share_version()

    async def is_on_kraft_node(self) -> bool:
        """Whether the group's coordinator is a kraft-node broker."""
        return await self._membership.is_on_kraft_node()

    async def start(self) -> None:
        """Join the group. Waits for the brokers without a limit; a refusal raises KafkaError.

        Call `close` after a failure too.
        """
        await self._membership.join()
        if not self._is_closing:
            self._heartbeats = asyncio.create_task(self._keep_membership())

    async def _keep_membership(self) -> None:
        try:
            await self._membership.keep()
        except KafkaError as error:
            self._fail(error)

    @property
    def limit(self) -> int:
        """The most deliveries that may be unsettled. A fetch in flight may still exceed a lowered limit."""
        return self._limit

    @limit.setter
    def limit(self, limit: int) -> None:
        if limit != self._limit:
            self._limit = limit
            self.wake()

    @property
    def unsettled(self) -> int:
        """The number of deliveries for which `settle` has not been called."""
        return len(self._unsettled)

    @property
    def assignment(self) -> tuple[TopicPartition, ...]:
        """The partitions from which the member fetches."""
        return self._routes.assignment

    @property
    def is_drained(self) -> bool:
        """Whether the member has partitions, and its latest fetches have left no record behind."""
        sessions = self._sessions.values()
        return any(each.wanted for each in sessions) and all(each.is_drained for each in sessions)

    def settle(self, delivery: Delivery, outcome: Outcome) -> None:
        """End a delivery, also a lost delivery. Does not wait, and ignores a second outcome."""
        if delivery.outcome is None:
            delivery.outcome = outcome
            del self._unsettled[delivery]
            self._sessions[delivery.broker].locks.settle(delivery, outcome)
            self.wake()

    async def flush(self) -> None:
        """Wait until each delivery that is settled now is confirmed or lost."""
        awaited = [each for session in self._sessions.values() for each in session.locks.settled]
        while awaited := [each for each in awaited if not each.is_confirmed and not each.is_lost]:
            await self._next_step()

    async def _next_step(self) -> None:
        self._stepped.clear()
        await self._stepped.wait()

    async def close(self, timeout: float) -> None:
        """Release the unsettled deliveries, wait up to `timeout` seconds for the brokers, and leave."""
        if self._is_closing:
            return
        self._is_closing = True
        try:
            for each in list(self._unsettled):
                self.settle(each, Outcome.RELEASE)
            self.reroute()
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout):
                    while any(each.is_open for each in self._sessions.values()):
                        await self._next_step()
            await _cancel([self._heartbeats])
            await self._membership.leave()
        finally:
            self._is_closed = True
            for handle in (self._soon, self._timer):
                if handle is not None:
                    handle.cancel()
            for session in self._sessions.values():
                session.drop("the member has closed before the broker responded")
            self._stepped.set()
            self._membership.disconnect()
            self.cluster.close_purpose(self._purpose)
            connecting = [each.connecting for each in self._sessions.values()]
            await _cancel([self._heartbeats, self._routes.refreshing, *connecting])

    # -- SessionOwner -----------------------------------------------------------------------------

    def wake(self, _: object = None) -> None:
        """Run a step in the event loop's next pass."""
        if self._soon is None and not self._is_closed:
            self._soon = self._loop.call_soon(self._step, context=self._context)

    def delivered(self, deliveries: list[Delivery]) -> None:
        """Pass on a session's new deliveries."""
        self._unsettled.update(dict.fromkeys(deliveries))
        if self._is_closing:
            for each in deliveries:
                self.settle(each, Outcome.RELEASE)
        else:
            self._on_records(deliveries)

    def lost(self, deliveries: list[Delivery], reason: str) -> None:
        """Pass on a session's lost deliveries."""
        if deliveries:
            self._on_lost(deliveries, reason)

    def fetched(self, place: PartitionId, code: ErrorCode) -> None:
        """Record the result of a partition's fetch."""
        try:
            self._routes.fetched(place, code, self._loop.time())
        except KafkaError as error:
            self._fail(error)

    def revalidate_leaders(self) -> None:
        """Look up the leaders again."""
        self._routes.revalidate()

    # -- steps ------------------------------------------------------------------------------------

    def reroute(self) -> None:
        """Choose anew from which partitions the member fetches."""
        self._needs_routes = True
        self.wake()

    def _fail(self, error: KafkaError) -> None:
        if self.error is None and not self._is_closing:
            self.error = error
            self.reroute()
            self._on_failure(error)

    def _step(self) -> None:
        self._soon, now = None, self._loop.time()
        if self._timer is None and self._timer_at < math.inf:  # uvloop's timers may be a millisecond early
            now, self._timer_at = max(now, self._timer_at), math.inf
        for session in self._sessions.values():
            try:
                session.collect(now)
            except KafkaError as error:
                self._fail(error)
        if self._needs_routes or now >= self._routes.next_retry:
            self._route(now)
        self._send(now)
        self._stepped.set()
        moment = min([self._routes.next_retry, *(each.next_event(now) for each in self._sessions.values())])
        if moment < self._timer_at:
            if self._timer is not None:
                self._timer.cancel()
            self._timer, self._timer_at = self._loop.call_at(moment, self._ring), moment

    def _ring(self) -> None:
        self._timer = None
        self.wake()

    def _route(self, now: float) -> None:
        self._needs_routes, membership = False, self._membership
        places = membership.assignment
        if places and self.options.ignores_assignment:
            places = tuple(sorted({*places, *self._routes.partitions_of(membership.topics)}))
        led = self._routes.by_leader(membership.topics, places, now)
        if self._is_closing or self.error is not None:
            led = {}
        for broker in led:
            if broker not in self._sessions:
                self._sessions[broker] = ShareSession(self, broker, self._purpose)
        for broker, session in self._sessions.items():
            wanted = led.get(broker, {}).items()
            session.wanted = {place: name for place, name in wanted if self.may_fetch(name.topic, place)}
            moved = [each for each in session.locks.partitions if self._routes.has_moved(each, broker)]
            self.lost(session.locks.lose(moved), "the partition has a new leader")

    def _send(self, now: float) -> None:
        sessions = self._sessions.values()
        sources = [source for each in sessions if (source := each.source(now)) is not None]
        room = min(self._limit - len(self._unsettled), _MOST_RECORDS)
        free = max(0, room - sum(each.promised for each in sessions))
        asks = allot(sources, free, now, self.options.max_wait)
        # Waiting fetches may tie up all room only if no other broker could use that room.
        spare = room - sum(each.promised for each in sessions if each.is_waiting)
        recall = spare < 0 or (spare == 0 and len(sources) > 1)
        for each in sessions:
            try:
                each.proceed(asks.get(each.broker), now, recall=recall)
                if self._is_closing and each.is_open and each.is_quiet:
                    each.end(now)
            except KafkaError as error:
                each.drop(str(error))
                self._fail(error)


async def _cancel(tasks: Iterable[asyncio.Task[object] | None]) -> None:
    running = [task for task in tasks if task is not None]
    for task in running:
        task.cancel()
    await asyncio.gather(*running, return_exceptions=True)
