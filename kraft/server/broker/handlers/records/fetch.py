"""Fetch (key 1): reads records for consumers.

Versions 4-18, by topic id from 13, with incremental sessions (KIP-227). Records go from the segment file to
the socket without decoding. A fetch waits for `min_bytes`, at most for `max_wait_ms`. Unlike in
Kafka, a wait for any record also ends when another request waits behind the fetch. From version 11, in-sync
followers serve consumers too. Replicas do not use this API: they fetch over the links between nodes.
Equal fetches wait together (`fetch_coalescing`). Many readers at the end of a partition linger between two
responses (`fetch_lingers`). A wide session reads only the partitions that changed (`quiet_partitions`).
"""

import asyncio
from collections.abc import Callable, Hashable, Iterable, Sequence
from functools import partial
from typing import cast

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import KafkaError
from kafkawire.fetch import (
    FetchPartition,
    FetchRequest,
    FetchResult,
    decode_fetch_request,
    decode_fetch_request_in_steps,
    encode_fetch_response,
    encode_fetch_response_in_steps,
)
from kafkawire.headers import RequestHeader
from kafkawire.messages import LONG_REQUEST
from kafkawire.steps import Steps
from kafkawire.versions.follower_reads import knows_storage_errors, may_fetch_from_follower
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.records.client_reads import ClientReads, EarlyVersionReads, RackAwareReads
from kraft.server.broker.handlers.records.fetch_coalescing import (
    NO_BODY,
    CoalescedFetches,
    FetchCoalescer,
    JoinedFetch,
    coalescing_key,
)
from kraft.server.broker.handlers.records.fetch_lingers import Linger
from kraft.server.broker.handlers.records.fetch_loads import FetchLoads, RemoteFetchLoads
from kraft.server.broker.handlers.records.fetch_sessions import (
    CLOSING_EPOCH,
    OPENING_EPOCH,
    SESSIONLESS,
    FetchSession,
    FetchSessionCache,
    by_partition,
)
from kraft.server.broker.handlers.records.fetched import FetchResults, may_end_early
from kraft.server.broker.handlers.records.guarded_reads import GuardedReads, ReplicaRefusals
from kraft.server.broker.handlers.records.leader_hints import endpoints_of_hints, hints_in_steps
from kraft.server.broker.handlers.records.quiet_partitions import WantedPartitions
from kraft.server.broker.handlers.request_timeouts import MAX_TIMEOUT
from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.dispatch import Request, admit_long, close_after, continue_in_turns
from kraft.server.broker.network.outgoing import ResponsePart
from kraft.server.broker.network.response_slot import ResponseSlot
from kraft.server.broker.network.working_memory import Reservation
from kraft.server.stepping.budgets import FETCHED_PARTITIONS_PER_STEP
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.scheduler import Lane
from kraft.server.stepping.steps import clear_in_steps, in_chunks
from logstore.segments.loads import Load
from metadata.configs.remote_read_keys import FETCH_WAIT, effective
from replication.partition import LocalReplica

MANY_PARTITIONS = 100
"""Number of partitions above which a request is processed in steps."""
MAX_WAITING_PARTITIONS = 1_000_000
"""Limit on the partitions of all waiting fetches above MANY_PARTITIONS. Further fetches do not wait."""
PARTITION_BYTES = 500
"""The memory of each such partition. Nor does a fetch wait if the memory budget has no room for it."""
MAX_RESULT_AGE = 10.0
"""Age in seconds after which results are read again before sending, since their files may be gone."""
FIRST_FETCH_MAX_WAIT = 0.01
"""Longest wait in seconds of a fetch that omits partitions whose offsets the client has just listed."""

_Correlation = tuple[int, int]
"""Version and correlation id of a request, which its response needs."""


class _SessionlessFetch(msgspec.Struct, frozen=True):
    """A short fetch, kept for the next one. The readers that one append has served all send the same bytes.

    `sent` is the version and the body. A session that is not cached has no state, so clients can share it.
    """

    sent: tuple[int, bytes]
    fetch: FetchRequest
    session: FetchSession
    wanted: list[FetchPartition]


def _correlation(request: Request) -> _Correlation:
    return request.header.api_version, request.header.correlation_id


class FetchHandler:
    """Handles Fetch requests."""

    def __init__(self, context: BrokerContext, sessions: FetchSessionCache, max_bytes: int) -> None:
        self._context = context
        self._sessions = sessions
        self._rights = context.rights if context.rights.enabled else None
        self._reads = ClientReads(context)
        self._leader_reads = ClientReads(context, leader_only=True)
        self._early_reads = EarlyVersionReads(context, leader_only=True)
        self._selects_by_rack = bool(context.configuration.value("replica.selector.class"))
        self._rack = context.configuration.value("broker.rack")
        self._max_bytes = max_bytes
        self._idle_limit = min(context.configuration.idle_fetch_limit, MAX_TIMEOUT)
        self._count = context.traffic.fetched
        self._last: _SessionlessFetch | None = None
        self.has_short_waits = context.configuration.has_short_waits
        self.turns = context.turns
        self.now = context.clock.monotonic
        self.reads = Lane(WorkClass.RESPONSES, self.now)
        self.coalescer = FetchCoalescer(context, self.reads, self._read_alone)

    def __call__(self, request: Request) -> Sequence[ResponsePart] | None:
        if len(request.body) >= LONG_REQUEST:
            admit_long(request, self._start_long)
            return None
        sent = request.header.api_version, request.body.tobytes()
        if (last := self._last) is not None and last.sent == sent and request.connection.session.fetch_limit:
            return self._handle_few(request, last.fetch, last.session, last.wanted)
        fetch = decode_fetch_request(request.header.api_version, request.body)
        try:
            session = self._open(request, fetch)
        except KafkaError as error:
            return self._refuse(request, error)
        if fetch.topic_ids and fetch.partitions:
            session.note_names(fetch.partitions, self._context.metadata.image.topics)
        if not request.connection.session.fetch_limit:
            return self.encode(request.connection, _correlation(request), [], 0, session.session_id)
        wanted = self._wanted(request, fetch, session)
        if len(wanted) > MANY_PARTITIONS:
            fetched = self.fetched(request.connection, request.header, fetch, session, wanted)
            _DelayedFetch(self, request, fetch, session, fetched).begin_in_steps(
                request.connection.defer(hold=True)
            )
            return None
        if (fetch.session_id, fetch.session_epoch) == (SESSIONLESS, CLOSING_EPOCH):
            self._last = _SessionlessFetch(sent, fetch, session, wanted)
        return self._handle_few(request, fetch, session, wanted)

    def _refuse(self, request: Request, error: KafkaError) -> list[ResponsePart]:
        self._context.traffic.errors[ApiKey.FETCH, error.code] += 1
        return self.encode(request.connection, _correlation(request), [], error.code, 0)

    def _wanted(self, request: Request, fetch: FetchRequest, session: FetchSession) -> list[FetchPartition]:
        """The partitions that this fetch must read."""
        if session.quiet is None:
            return session.wanted()
        context = self._context
        client = request.connection.session
        of_broker = context.metadata.image.offset, context.replicas.is_disconnected
        of_request = request.version, fetch.isolation_level, fetch.replica_id, fetch.rack_id
        return session.quiet.begin_fetch((of_broker, of_request, client.listener, client.address[0]))

    def _handle_few(
        self, request: Request, fetch: FetchRequest, session: FetchSession, wanted: list[FetchPartition]
    ) -> Sequence[ResponsePart] | None:
        """Handle a fetch of few partitions: join an equal fetch, respond at once, or wait."""
        connection = request.connection
        key = None if self._is_far(fetch) else coalescing_key(request, fetch, wanted)
        may_linger = key is not None
        if session.quiet is not None:
            key = None  # fetches with equal `wanted` may differ in their quiet partitions
        if key is not None:
            wait = self.max_wait(request.header.api_version, fetch)
            if self.coalescer.join(key, request, fetch, session, wanted, wait):
                return None
        fetched = self.fetched(connection, request.header, fetch, session, wanted)
        linger = self.coalescer.lingers.of(connection) if may_linger else None
        if linger is None:
            is_read = self.reads.try_now(partial(fetched.read, self.now))
            if not is_read or fetched.awaited or fetched.awaited_remote:
                _DelayedFetch(self, request, fetch, session, fetched).continue_in_steps()
                return None
            if fetched.is_enough or fetch.max_wait_ms <= 0:
                self.coalescer.note_served(fetched, (connection,))
                results = session.select_results(fetched.results)
                return self.encode(connection, _correlation(request), results, 0, session.session_id)
        delayed = _DelayedFetch(self, request, fetch, session, fetched)
        delayed.wait(key)
        if linger is not None:
            delayed.linger(linger)
        return None

    def max_wait(self, version: int, fetch: FetchRequest) -> float:
        """The seconds that a fetch may wait."""
        wait = fetch.max_wait_ms / 1000
        if wait <= self._idle_limit:
            return wait
        return self._idle_limit if may_end_early(version, fetch) else min(wait, MAX_TIMEOUT)

    def _is_far(self, fetch: FetchRequest) -> bool:
        """Whether a follower in the client's rack may serve the client."""
        return self._selects_by_rack and fetch.rack_id not in ("", self._rack)

    def _read_alone(self, joined: JoinedFetch, coalesced: CoalescedFetches | None) -> None:
        request = joined.request
        fetched = self.fetched(
            request.connection, request.header, joined.fetch, joined.session, joined.wanted
        )
        _DelayedFetch(self, request, joined.fetch, joined.session, fetched).take_over(joined, coalesced)

    def _open(
        self, request: Request, fetch: FetchRequest, wanted: WantedPartitions | None = None
    ) -> FetchSession:
        """The request's session. A throttled fetch opens none: a first response must list each partition."""
        if not request.connection.session.fetch_limit and fetch.session_epoch == OPENING_EPOCH:
            fetch = fetch._replace(session_epoch=CLOSING_EPOCH)
        return self._sessions.open(fetch, self.now(), wanted, request.connection.session.principal)

    def _start_long(self, request: Request, slot: ResponseSlot, reservation: Reservation) -> None:
        steps = self._open_in_steps(request, slot, reservation)
        continue_in_turns(self.turns, request.connection, steps, lambda proceed: proceed())

    def _open_in_steps(
        self, request: Request, slot: ResponseSlot, reservation: Reservation
    ) -> Steps[Callable[[], None]]:
        """Decode a long request, and open its session. Returns the call that reads or refuses."""
        fetch = yield from decode_fetch_request_in_steps(request.version, request.body)
        wanted: WantedPartitions = {}
        yield from in_chunks(lambda parts: wanted.update(by_partition(parts)), fetch.partitions)
        try:
            session = self._open(request, fetch, wanted)
        except KafkaError as error:
            return partial(slot.send, self._refuse(request, error))
        yield
        if fetch.topic_ids:
            topics = self._context.metadata.image.topics
            yield from in_chunks(lambda parts: session.note_names(parts, topics), fetch.partitions)
        yield from clear_in_steps(fetch.forgotten)
        request.connection.release_frame()
        if not request.connection.session.fetch_limit:
            empty = self.encode(request.connection, _correlation(request), [], 0, session.session_id)
            return partial(slot.send, empty)
        due = self._wanted(request, fetch, session)
        fetched = self.fetched(request.connection, request.header, fetch, session, due)
        delayed = _DelayedFetch(self, request, fetch, session, fetched)
        return partial(delayed.begin_in_steps, slot, reservation)

    def fetched(
        self,
        connection: ClientConnection,
        header: RequestHeader,
        fetch: FetchRequest,
        session: FetchSession,
        wanted: Sequence[FetchPartition],
    ) -> FetchResults:
        """Create the request's empty results."""
        reads = self._reads
        if not may_fetch_from_follower(header.api_version):
            reads = self._leader_reads if knows_storage_errors(header.api_version) else self._early_reads
        if self._is_far(fetch):
            reads = RackAwareReads(self._context, fetch.rack_id, connection.session.listener)
        max_bytes = min(self._max_bytes, connection.session.fetch_limit)
        guarded = None
        if self._rights is not None or fetch.replica_id >= 0:
            asker = Request(connection, header, NO_BODY)
            guard = ReplicaRefusals if fetch.replica_id >= 0 else GuardedReads
            guarded = guard(reads, self._context.rights, asker)
        fetched = FetchResults(guarded or reads, fetch, wanted, session.names, max_bytes)
        if session.quiet is not None:
            fetched.on_idle = partial(self._note_idle, session, wanted)
        return fetched

    def _note_idle(
        self,
        session: FetchSession,
        wanted: Sequence[FetchPartition],
        part: FetchPartition,
        result: FetchResult,
    ) -> None:
        if (replica := self.partition(part)) is not None:
            session.note_idle(wanted, result, replica)

    def start_load(self, load: Load, waiter: Callable[[], None]) -> None:
        """See `StartLoad`."""
        self._context.replicas.outbox.start_load(load, waiter)

    def remote_wait(self) -> float:
        """The seconds for which a fetch waits for the bucket."""
        wait_ms = self._context.configuration.current(self._context.metadata.image, FETCH_WAIT)
        return effective(FETCH_WAIT, wait_ms) / 1000

    def partition(self, part: FetchPartition) -> LocalReplica | None:
        """The local replica to watch; None if this broker has no replica."""
        return self._reads.partition(part)

    def encode(
        self,
        connection: ClientConnection,
        correlation: _Correlation,
        results: Sequence[FetchResult],
        error: int,
        session_id: int,
    ) -> list[ResponsePart]:
        self._count(results)
        hints = [result.leader for result in results if result.leader is not None]
        image = self._context.metadata.image
        listener = connection.session.listener
        return cast(
            "list[ResponsePart]",  # the payloads are the results' log slices
            encode_fetch_response(
                *correlation,
                results,
                error_code=error,
                session_id=session_id,
                endpoints=endpoints_of_hints(image, listener, hints) if hints else (),
            ),
        )

    def encode_in_steps(
        self,
        connection: ClientConnection,
        correlation: _Correlation,
        results: Sequence[FetchResult],
        session_id: int,
    ) -> Steps[list[ResponsePart]]:
        """Encode like `encode`, for many results."""
        yield from in_chunks(self._count, results)
        hints = yield from hints_in_steps(results)
        endpoints = endpoints_of_hints(self._context.metadata.image, connection.session.listener, hints)
        steps = encode_fetch_response_in_steps(
            *correlation, results, session_id=session_id, endpoints=endpoints
        )
        return cast("list[ResponsePart]", (yield from steps))


def waiting_fetches(watcher: object) -> tuple[int, int]:
    """The consumers' fetches for which a partition's watcher stands, and the partitions that each watches."""
    return watcher.extent() if isinstance(watcher, _DelayedFetch) else (0, 0)


class _DelayedFetch:
    """One fetch request, which watches its partitions until it has enough bytes."""

    def __init__(
        self,
        handler: FetchHandler,
        request: Request,
        fetch: FetchRequest,
        session: FetchSession,
        fetched: FetchResults,
    ) -> None:
        self._handler = handler
        self._connection: ClientConnection = request.connection
        self._correlation = _correlation(request)
        self._header = request.header
        self._fetch = fetch
        self._session = session
        self.fetched = fetched
        self._watched: dict[LocalReplica, int] = {}
        """The index of each watched partition among the results."""
        self._changed: dict[LocalReplica, None] = {}
        self._slot: ResponseSlot | None = None
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._began = 0.0
        self._coalesced: CoalescedFetches | None = None
        """The equal fetches whose head this fetch is."""
        self._scheduled = False
        """Whether `_try_complete` will be called: in the next pass, or at the end of a linger."""
        self._is_reading = False
        self._is_expired = False
        self._loads: FetchLoads | None = None
        self._remote_loads: RemoteFetchLoads | None = None
        self._joined_for = 0.0
        """The seconds that this fetch has waited for a head."""

    def extent(self) -> tuple[int, int]:
        """See `waiting_fetches`."""
        joined = 0 if self._coalesced is None else len(self._coalesced.joined)
        return 0 if self._slot is None else 1 + joined, max(1, len(self._watched))

    def encode(self) -> list[ResponsePart]:
        """Encode the response from the latest results."""
        results = self._session.select_results(self.fetched.results)
        return self._handler.encode(self._connection, self._correlation, results, 0, self._session.session_id)

    def _encode_in_steps(self) -> Steps[Sequence[ResponsePart]]:
        session = self._session
        selected: list[FetchResult] = []
        yield from in_chunks(lambda some: selected.extend(session.select_results(some)), self.fetched.results)
        parts = yield from self._handler.encode_in_steps(
            self._connection, self._correlation, selected, session.session_id
        )
        selected.clear()
        yield from clear_in_steps(self.fetched.results)
        return parts

    def wait(self, key: Hashable | None = None) -> None:
        """Respond when `min_bytes` are available or the wait expires. Fetches with this `key` may join."""
        self._watch_all(self._connection.defer(hold=True))
        self._timer = self._loop.call_later(self._longest_wait(), self._expire)
        if key is not None:
            self._coalesced = self._handler.coalescer.open(key, self)

    def take_over(self, joined: JoinedFetch, coalesced: CoalescedFetches | None) -> None:
        """Read for a fetch that had joined a head, and go on with its wait, as the head of `coalesced`."""
        self._watch_all(joined.slot)
        if (left := joined.deadline - self._began) > 0:
            self._timer = self._loop.call_later(left, self._expire)
        else:
            self._is_expired = True
        self._joined_for = self._handler.max_wait(self._header.api_version, self._fetch) - left
        if coalesced is not None:
            self._coalesced = coalesced
            coalesced.head = self
        self._read_later()

    def linger(self, linger: Linger) -> None:
        """Put off reading until the linger is over, or until the wait expires."""
        if not self._scheduled:
            self._scheduled = True
            linger.append(self._try_complete)

    def _watch_all(self, slot: ResponseSlot) -> None:
        self._defer(slot)
        for index, part in enumerate(self.fetched.wanted):
            self._watch(index, part)

    def _defer(self, slot: ResponseSlot) -> None:
        self._slot = slot
        slot.on_lost += (self._leave,)
        gives_way = self._handler.has_short_waits and may_end_early(self._header.api_version, self._fetch)
        slot.end_poll = self._end_wait if gives_way else None
        self._began = self._loop.time()
        quiet = self._session.quiet
        if quiet is not None and quiet.fetching is self.fetched.wanted:
            quiet.waiting = self
        elif self.fetched.on_idle is not None:
            self._is_expired = True  # as in `session_left`

    def partition_added(self, partition: LocalReplica) -> None:
        """See `WaitingFetch`."""
        partition.watchers[self] = None
        self._watched[partition] = len(self.fetched.wanted) - 1
        self._complete_soon()

    def session_left(self) -> None:
        """See `WaitingFetch`. A longer wait could miss records."""
        self._end_wait()

    def _end_wait(self) -> None:
        self._is_expired = True
        self._complete_soon()

    def _watch(self, index: int, part: FetchPartition) -> None:
        partition = self._handler.partition(part)
        if partition is not None:
            partition.watchers[self] = None
            self._watched[partition] = index

    def begin_in_steps(self, slot: ResponseSlot, reservation: Reservation | None = None) -> None:
        """Process the request in turns with other long requests."""
        self._defer(slot)
        if reservation is not None:
            self._connection.process_soon()  # a request may have arrived while this one was decoded
        self._read(self._watch_in_steps(slot, reservation))

    def continue_in_steps(self) -> None:
        """Read the remaining partitions in turns with other fetches."""
        self.wait()
        self._read_later()

    def _read_later(self) -> None:
        self._is_reading = True
        self._handler.reads.run_later(self._read_and_respond)

    def _watch_in_steps(self, slot: ResponseSlot, reservation: Reservation | None) -> Steps[None]:
        for index, part in enumerate(self.fetched.wanted):
            self._watch(index, part)
            if index % FETCHED_PARTITIONS_PER_STEP == 0:
                yield
        account = self._connection.shared.memory.budget.fetches
        size = len(self.fetched.wanted) * PARTITION_BYTES
        fits = account.used + size <= MAX_WAITING_PARTITIONS * PARTITION_BYTES and account.has_room(size)
        if self._fetch.max_wait_ms <= 0 or not fits:
            self._is_expired = True
        else:
            account.add(size)
            slot.when_over(partial(account.add, -size))
            if reservation is not None:
                reservation.release(0)  # a fetch that waits for records must not keep others from starting
            self._timer = self._loop.call_later(self._longest_wait(), self._expire)
        yield from self._read_all()

    def _read_all(self) -> Steps[None]:
        self._changed.clear()
        yield from self.fetched.read_in_steps()

    def _read_changed(self, changed: Iterable[LocalReplica]) -> Steps[None]:
        for partition in changed:
            self.fetched.read_again(self._watched[partition])
            yield
        yield from self.fetched.read_in_steps()

    def _read(self, steps: Steps[None]) -> None:
        """Take steps that read partitions. Notifications wait meanwhile."""
        self._is_reading = True
        continue_in_turns(self._handler.turns, self._connection, steps, self._on_read)

    def _on_read(self, _: None) -> None:
        self._is_reading = False
        if len(self._changed) > MANY_PARTITIONS and (self._is_expired or self.fetched.is_enough):
            self._changed.clear()  # busy partitions must not delay the response forever
        self._try_complete()

    def _longest_wait(self) -> float:
        """The wait in seconds.

        A starting consumer fetches its first partition as soon as it knows that position. Its other
        partitions wait for that response, and may have records.
        """
        listed = self._connection.session.listed_partitions
        wait = self._handler.max_wait(self._header.api_version, self._fetch)
        if listed:
            quiet = [] if self._session.quiet is None else self._session.quiet.replicas()
            if not listed.issubset({partition.key for partition in (*self._watched, *quiet)}):
                wait = min(wait, FIRST_FETCH_MAX_WAIT)
            listed.clear()
        return wait

    def notify(self, partition: LocalReplica) -> None:
        """See `Watcher`. Several appends in one pass of the loop are read together."""
        self._changed[partition] = None
        self._complete_soon()

    def _complete_soon(self) -> None:
        if not self._scheduled and not self._is_reading:
            self._scheduled = True
            self._loop.call_soon(self._try_complete)

    def _try_complete(self) -> None:
        """Read the notified partitions, and respond if there are enough bytes."""
        self._scheduled = False
        if self._slot is None or self._is_reading:
            return
        if max(len(self._changed), self.fetched.unread) > MANY_PARTITIONS:
            changed = self._changed
            self._changed = {}
            self._read(self._read_changed(changed))
        elif not self._handler.reads.try_now(self._read_and_respond):
            self._read_later()

    def _read_and_respond(self, until: float) -> bool:
        """See `scheduler.Resumable`."""
        if self._slot is None:
            return True
        try:
            if not self.fetched.results:
                self._changed.clear()  # the first read sees all changes
            if not (self.fetched.read(self._handler.now, until) and self._read_changed_until(until)):
                return False
            if self.fetched.unread:  # a read has applied new metadata, and so woken another partition
                return False
            self._is_reading = False
            waits_for_bucket = self.fetched.awaited_remote and self._waits_for_bucket()
            if (self.fetched.awaited and self._waits_for_loads()) or waits_for_bucket:
                self._is_reading = bool(self._changed)
                return not self._is_reading
            if self._is_expired or self.fetched.is_enough:
                self._respond()
        except Exception as error:  # noqa: BLE001 - the root of a deferred request
            close_after(self._connection, error)
        return True

    def _waits_for_loads(self) -> bool:
        if self._loads is None:
            self._loads = FetchLoads(self._handler.start_load, self._loaded, self._try_complete)
        return self._loads.holds_back(self.fetched)

    def _waits_for_bucket(self) -> bool:
        if self._remote_loads is None:
            wait = max(0.0, self._handler.remote_wait() - self._joined_for)
            self._remote_loads = RemoteFetchLoads(wait, self._loaded, self._expire)
        return self._remote_loads.holds_back(self.fetched)

    def _forget_loads(self) -> None:
        if self._loads is not None:
            self._loads.close()
            self._loads = None

    def _loaded(self, index: int) -> None:
        partition = self._handler.partition(self.fetched.wanted[index])
        if partition is not None and partition in self._watched:
            self.notify(partition)

    def _read_changed_until(self, until: float) -> bool:
        changed = self._changed
        for partition in list(changed):
            del changed[partition]
            self.fetched.read_again(self._watched[partition])
            if changed and self._handler.now() > until:
                return self._is_expired or self.fetched.is_enough  # the next fetch finds the other changes
        return True

    def _expire(self) -> None:
        self._is_expired = True
        self._try_complete()

    def _respond(self) -> None:
        if self._loop.time() - self._began > MAX_RESULT_AGE:
            self._began = self._loop.time()
            self._is_expired = True
            self._forget_loads()  # new results get a new wait for the disk
            self.fetched = self._handler.fetched(
                self._connection, self._header, self._fetch, self._session, self.fetched.wanted
            )
            self._read(self._read_all())
            return
        slot = self._stop()
        assert slot is not None
        coalesced = self._coalesced
        fetched = self.fetched
        if len(fetched.results) > MANY_PARTITIONS:
            self._connection.session.fetches_with_records += fetched.size > 0
            continue_in_turns(self._handler.turns, self._connection, self._encode_in_steps(), slot.send)
        elif coalesced is not None and coalesced.joined and fetched.is_enough and not fetched.is_urgent:
            self._coalesced = None
            request = Request(self._connection, self._header, NO_BODY)
            head = JoinedFetch(request, self._fetch, self._session, fetched.wanted, slot, self._began)
            self._handler.coalescer.respond(coalesced, head, fetched)
        else:
            try:
                self._connection.send_at_once(slot, self.encode())
            finally:
                self._end_as_head()
            self._handler.coalescer.note_served(fetched, (self._connection,))

    def _leave(self) -> None:
        self._stop()
        self._end_as_head()

    def _end_as_head(self) -> None:
        coalesced = self._coalesced
        self._coalesced = None
        if coalesced is not None:
            self._handler.coalescer.replace_head(coalesced)

    def _stop(self) -> ResponseSlot | None:
        """Stop waiting, because the response is due or the client has left."""
        slot = self._slot
        self._slot = None
        if (quiet := self._session.quiet) is not None and quiet.waiting is self:
            quiet.waiting = None
            quiet.end_fetch()
        if self._timer is not None:
            self._timer.cancel()
        self._forget_loads()
        if self._remote_loads is not None:
            self._remote_loads.close()
            self._remote_loads = None
        watched = self._watched
        self._watched = {}
        if len(watched) > MANY_PARTITIONS:
            self._handler.turns.begin(in_chunks(self._unwatch, watched))
        else:
            self._unwatch(watched)
        return slot

    def _unwatch(self, partitions: Iterable[LocalReplica]) -> None:
        for partition in partitions:
            partition.watchers.pop(self, None)
