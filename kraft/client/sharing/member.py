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

import asyncio
import contextvars
import logging
import math
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.cluster import ClusterClient, Leader
from kraft.client.consuming.addresses import is_for_others
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.events import GROUPS
from kraft.client.sharing.capacity import allot
from kraft.client.sharing.deliveries import Delivery, Outcome, PartitionId
from kraft.client.sharing.membership import ShareMembership
from kraft.client.sharing.precedence import MOST_RANKS, Lane, Precedence, limited
from kraft.client.sharing.priorities import fetcher_id
from kraft.client.sharing.routes import Routes
from kraft.client.sharing.session import ShareOptions, ShareSession

__all__ = ["ShareMember", "ShareOptions"]

_MOST_RECORDS = 100_000
"""Records that the fetches of one member ask for at once."""
_LOOK_PAUSE = 0.05
"""Seconds between the fetches of `fetch_once` while a leader may be loading."""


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
        self.on_held: list[Callable[[], object]] = []
        """Called when locks that were in doubt are held again; see `Delivery.is_held`."""
        self._on_records = on_records
        self._on_lost = on_lost
        self._on_failure = on_failure
        self._membership = ShareMembership(cluster, options.group_id, self.reroute)
        self.member_id = self._membership.member_id
        self._routes = Routes(cluster, options.group_id, self.reroute)
        self._ranks: dict[str, int] = {}
        self._former: set[str] = set()
        """Former topics with open deliveries. A new leader awaits only a topic's subscribers."""
        self._sessions: dict[Lane, ShareSession] = {}
        self._precedence = Precedence(self._sessions)
        self._retired: list[Lane] = []
        """The sessions of ranks that no topic has any more."""
        self._unsettled: dict[Delivery, ShareSession] = {}
        self._limit = 0
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.copy_context()
        """Keeps the context of the caller of `settle` out of the callbacks."""
        self._heartbeats: asyncio.Task[None] | None = None
        self._soon: asyncio.Handle | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = math.inf
        self._stepped = asyncio.Event()
        self._needs_routes = False
        self._is_closing = False
        self._is_closed = False

    def subscribe(self, topics: Iterable[str], ranks: Mapping[str, int] | None = None) -> None:
        """Replace the topics. The deliveries of a former topic keep their locks until they are settled.

        Free capacity goes to the lowest of the `ranks` that has records, and to equal ranks in turn. The
        default rank is 0. The order covers all partitions only with the option `ignores_assignment`.
        """
        given = {topic: (ranks or {}).get(topic, 0) for topic in sorted(topics)}
        self._ranks = limited(given)
        if self._ranks != given:
            text = (
                "share group %s keeps a strict order for only %d ranks, and serves the later topics in turn"
            )
            self.cluster.events.log(GROUPS, logging.WARNING, text, self.options.group_id, MOST_RANKS)
        self._announce_topics()

    def _announce_topics(self) -> None:
        self._former = self._topics_with_locks() - self._ranks.keys()
        self._membership.subscribe(tuple(sorted({*self._ranks, *self._former})))
        self.reroute()

    def _topics_with_locks(self) -> set[str]:
        return {topic for session in self._sessions.values() for topic in session.locks.topics}

    def rank_of(self, topic: str) -> int:
        """The rank of a subscribed topic; 0 for any other topic."""
        return self._ranks.get(topic, 0)

    async def share_version(self) -> int:
        """The cluster's level of `share.version`, as a part of `start`. Level 2 has dead letters."""
        return await self._membership.share_version()

    async def is_on_kraft_node(self) -> bool:
        """Whether the group's coordinator is a kraft-node broker."""
        return await self._membership.is_on_kraft_node()

    async def starts_priorities_at_first(self) -> bool:
        """Whether a new priority topic begins at its first record, wherever the group starts."""
        return await self._membership.starts_priorities_at_first()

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
        return any(session.wanted for session in sessions) and all(session.is_drained for session in sessions)

    def settle(self, delivery: Delivery, outcome: Outcome) -> None:
        """End a delivery, also a lost delivery. Does not wait, and ignores a second outcome."""
        if delivery.outcome is None:
            delivery.outcome = outcome
            self._unsettled.pop(delivery).locks.settle(delivery, outcome)
            self.wake()

    async def flush(self) -> None:
        """Wait until each delivery that is settled now is confirmed or lost."""
        awaited = [delivery for session in self._sessions.values() for delivery in session.locks.settled]
        while awaited := [
            delivery for delivery in awaited if not delivery.is_confirmed and not delivery.is_lost
        ]:
            await self._next_step()

    async def fetch_once(self) -> None:
        """Wait until the limit is reached, or all brokers have found no more records since this call.

        Waits for the brokers without a limit. A failure or `close` ends the wait.
        """

        def has_room() -> bool:
            is_over = self._is_closing or self.error is not None or not self._ranks
            return not is_over and len(self._unsettled) < self._limit

        while has_room():
            self.wake()
            await self._next_step()
            is_last = bool(self.assignment) and not self._precedence.is_loading(self._loop.time())
            for session in self._sessions.values():
                session.expect_records()
            self.wake()
            while has_room() and not self.is_drained:
                await self._next_step()
            if is_last:
                return
            if has_room():
                await asyncio.sleep(_LOOK_PAUSE)

    async def _next_step(self) -> None:
        self._stepped.clear()
        await self._stepped.wait()

    async def close(self, timeout: float) -> None:
        """Release the unsettled deliveries, wait up to `timeout` seconds for the brokers, and leave."""
        if self._is_closing:
            return
        self._is_closing = True
        try:
            for delivery in list(self._unsettled):
                self.settle(delivery, Outcome.RELEASE)
            self.reroute()
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout):
                    while any(session.is_open for session in self._sessions.values()):
                        await self._next_step()
            await _cancel([self._heartbeats])
            await self._membership.leave()
        finally:
            self._is_closed = True
            for handle in (self._soon, self._timer):
                if handle is not None:
                    handle.cancel()
            connecting = [task for session in self._sessions.values() for task in session.tasks]
            for session in self._sessions.values():
                session.drop("the member has closed before the broker responded")
                self.cluster.close_purpose(session.purpose)
            self._stepped.set()
            self._membership.disconnect()
            await _cancel([self._heartbeats, self._routes.refreshing, *connecting])

    # -- SessionOwner -----------------------------------------------------------------------------

    @property
    def awaits_results(self) -> bool:
        """Whether `fetched` must also hear of the partitions without records."""
        return self._routes.has_failures or self._precedence.has_newcomers

    def wake(self, _: object = None) -> None:
        """Run a step in the event loop's next pass."""
        if self._soon is None and not self._is_closed:
            self._soon = self._loop.call_soon(self._step, context=self._context)

    def delivered(self, session: ShareSession, deliveries: list[Delivery]) -> None:
        """Pass on a session's new deliveries, and accept those that are addressed to other groups."""
        self._unsettled.update(dict.fromkeys(deliveries, session))
        self._precedence.delivered(session)
        if self._is_closing:
            for delivery in deliveries:
                self.settle(delivery, Outcome.GIVE_BACK)
            return
        for delivery in deliveries:
            if delivery.headers and is_for_others(
                delivery.headers, delivery.partition.topic, self.options.group_id
            ):
                self.settle(delivery, Outcome.ACCEPT)
        if own := [delivery for delivery in deliveries if delivery.outcome is None]:
            self._on_records(own)

    def lost(self, deliveries: list[Delivery], reason: str) -> None:
        """Pass on a session's lost deliveries."""
        if deliveries:
            self._on_lost(deliveries, reason)

    def held(self) -> None:
        """Pass on the end of a doubt."""
        for observer in self.on_held:
            observer()

    def fetched(self, place: PartitionId, code: ErrorCode) -> None:
        """Record the result of a partition's fetch."""
        now = self._loop.time()
        self._precedence.answered(place, now)
        try:
            self._routes.fetched(place, code, now)
        except KafkaError as error:
            self._fail(error)

    def revalidate_leaders(self) -> None:
        """Look up the leaders again."""
        self._routes.revalidate()

    def leader_of(self, place: PartitionId) -> Leader | None:
        """The partition's leader, if that is known."""
        return self._routes.leader_of(place)

    def claims_in(self, place: PartitionId) -> int:
        """`Locks.claims_in` of all sessions together."""
        return sum(session.locks.claims_in(place) for session in self._sessions.values())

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
        self._soon = None
        now = self._loop.time()
        if self._timer is None and self._timer_at < math.inf:  # uvloop's timers may be a millisecond early
            now = max(now, self._timer_at)
            self._timer_at = math.inf
        for session in self._sessions.values():
            try:
                session.collect(now)
            except KafkaError as error:
                self._fail(error)
        if self._former and not self._former <= self._topics_with_locks():
            self._announce_topics()
        if self._needs_routes or now >= self._routes.next_retry:
            self._route(now)
        self._send(now)
        if self._retired:
            self._retire(now)
        self._stepped.set()
        moments = [session.next_event(now) for session in self._sessions.values()]
        moment = min(self._routes.next_retry, self._precedence.next_event, *moments)
        if moment < self._timer_at:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = self._loop.call_at(moment, self._ring)
            self._timer_at = moment

    def _ring(self) -> None:
        self._timer = None
        self.wake()

    def _route(self, now: float) -> None:
        self._needs_routes = False
        membership = self._membership
        places = membership.assignment
        if places and self.options.ignores_assignment:
            places = tuple(sorted({*places, *self._routes.partitions_of(membership.topics)}))
        led = self._routes.by_leader(membership.topics, places, now, self._former)
        if self._is_closing or self.error is not None:
            led = {}
        lanes: dict[Lane, dict[PartitionId, TopicPartition]] = {}
        for broker, named in led.items():
            for place, name in named.items():
                lanes.setdefault(Lane(self._ranks[name.topic], broker), {})[place] = name
        for lane in lanes:
            self._session_of(lane)
        self._follow_leaders(now)
        for lane, session in self._sessions.items():
            wanted = lanes.get(lane, {}).items()
            session.want({place: name for place, name in wanted if self.may_fetch(name.topic, place)})
        self._precedence.routed(set(places), now)
        ranks = {0, *self._ranks.values()}
        self._retired = [lane for lane in self._sessions if lane.rank not in ranks]

    def _session_of(self, lane: Lane) -> ShareSession:
        if lane not in self._sessions:
            purpose = self.cluster.new_purpose("share")
            self._sessions[lane] = ShareSession(
                self, lane.broker, purpose, fetcher_id(self.member_id, lane.rank)
            )
        return self._sessions[lane]

    def _follow_leaders(self, now: float) -> None:
        """Pass the locks of each partition that has a new leader to the session with that leader."""
        for lane, session in list(self._sessions.items()):
            for place in session.locks.partitions:
                if (leader := self._routes.leader_of(place)) is not None and leader.node_id != lane.broker:
                    successor = self._session_of(Lane(lane.rank, leader.node_id))
                    moved, lost = session.locks.move(place, successor.locks, now)
                    self._unsettled.update(
                        (delivery, successor) for delivery in moved if delivery.outcome is None
                    )
                    self.lost(lost, "the partition has a new leader")

    def _retire(self, now: float) -> None:
        """Close and forget each retired session that holds no locks."""
        for lane in self._retired.copy():
            session = self._sessions[lane]
            if session.is_quiet and not session.locks.partitions and session.connecting is None:
                if session.is_open:
                    session.end(now)
                else:
                    session.drop("")
                    self.cluster.close_purpose(self._sessions.pop(lane).purpose)
                    self._retired.remove(lane)

    def _send(self, now: float) -> None:
        sessions = self._sessions.values()
        room = min(self._limit - len(self._unsettled), _MOST_RECORDS)
        if room <= 0:
            self._precedence.look_again()
        sources = self._precedence.sources(now)
        free = max(0, room - sum(session.promised for session in sessions))
        asks = allot(sources, free, now, self.options.max_wait)
        # Waiting fetches may tie up all room only if no other broker could use that room.
        spare = room - sum(session.promised for session in sessions if session.is_waiting)
        recall = spare < 0 or (spare == 0 and len(sources) > 1)
        for session in sessions:
            try:
                session.proceed(asks.get(session), now, recall=recall)
                if self._is_closing and session.is_open and session.is_quiet:
                    session.end(now)
            except KafkaError as error:
                session.drop(str(error))
                self._fail(error)


async def _cancel(tasks: Iterable[asyncio.Task[object] | None]) -> None:
    running = [task for task in tasks if task is not None]
    for task in running:
        task.cancel()
    await asyncio.gather(*running, return_exceptions=True)
