"""Fetches partitions from their leaders, for consumers with and without a group.

Each leader has one fetch in flight, for all its partitions, on a dedicated connection. Responses are decoded
on arrival, and compressed batches as memory allows; `take` returns the records. After a leader change, the
epoch of the last record is validated against the new leader's log. This detects truncation by an unclean
election (KIP-320).
"""

import asyncio
import logging
import math
from collections import defaultdict
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.fetch import FetchResult
from kafkawire.frequent.fetch_client import FetchResponse, Received
from kafkawire.records import DecodedRecord
from kraft.client.bell import Bell
from kraft.client.cluster import Backoff, ClusterClient, Leader
from kraft.client.connections import CONNECTION_FAILURES, StallTimer
from kraft.client.consuming.decoding import Decoded, Packed, decode
from kraft.client.consuming.fetch_requests import (
    SESSION_ERRORS,
    FetchRequestOptions,
    LeaderFetches,
    LedPartitions,
    mark_failed,
)
from kraft.client.consuming.leader_check import LeaderCheck
from kraft.client.consuming.offset_lookup import (
    NO_EPOCH,
    UNRESOLVED,
    Found,
    OffsetLookup,
    OffsetReset,
    TopicPartition,
)
from kraft.client.consuming.partition_buffer import PartitionBuffer
from kraft.client.errors import TruncatedError
from kraft.client.events import listed
from kraft.client.retries import Patience, may_read_again

__all__ = ["MAX_CHUNKS", "NO_EPOCH", "Decoded", "FetchOptions", "Fetched", "Fetcher", "decode"]

_log = logging.getLogger(__name__)

MAX_CHUNKS = 2
"""Buffered responses per partition at which fetching pauses."""

_BRIEF_WAIT = 0.01
"""Seconds that a fetch may wait if it omits a partition with a backlog, which the next fetch must serve."""

_VISITS_PER_POLL = 4
"""Partitions that `start` visits for each `poll`, on average, while records are buffered."""
_LONGEST_REST = 0.05
"""Seconds after which `poll` runs `start` in any case."""

_QUICK_MISSES = 5
"""Metadata responses without a topic before the fetcher backs off. A broker may lag behind."""

_Positions = dict[TopicPartition, Found]
_SharedLookup = Callable[[TopicPartition], Awaitable[Found | None]]


class FetchOptions(FetchRequestOptions, frozen=True):
    """Fetch settings. Sizes are bytes, times are seconds.

    A response may be silent for `max_wait` plus `stall`. After each such timeout the broker gets twice the
    time, up to the cluster's `request_timeout`: reads of tiered storage are slow.

    `reset` (EARLIEST or LATEST) applies when an offset is out of range; with None, the consumer raises an
    error instead. Fetching pauses while more than `buffer_bytes` wait to be taken. With `lazy`,
    `Fetched.records` are `LazyRecords` instead of a tuple.
    """

    reset: OffsetReset | None = None
    buffer_bytes: int = 64 * 1024 * 1024
    lazy: bool = False


class Fetched(msgspec.Struct, frozen=True):
    """Consecutive records of one partition, control records left out."""

    partition: TopicPartition
    records: Sequence[DecodedRecord]
    high_watermark: int


class Fetcher:
    """Fetches and buffers records. `bell` rings when `start` or `take` may make progress.

    Each jump of a position is logged. The owner of a `quiet` fetcher reports the jumps from `take_reset`.
    """

    def __init__(
        self, cluster: ClusterClient, options: FetchOptions, bell: Bell, *, quiet: bool = False
    ) -> None:
        self._quiet = quiet
        self.paused: set[TopicPartition] = set()
        """Partitions that are neither fetched nor taken. Their records are kept while memory allows."""
        self._held: set[TopicPartition] = set()
        self.jumped_from: dict[TopicPartition, int] = {}
        """The offset from which deleted or truncated records have last moved each position."""
        self.recreated: set[TopicPartition] = set()
        """Partitions whose topic was recreated after `add`. These partitions are not fetched."""
        self.moved: dict[TopicPartition, None] = {}
        """The partitions whose position may have changed. An owner removes those that it has looked at."""
        self._cluster = cluster
        self._options = options
        self._bell = bell
        self.lookup = OffsetLookup(cluster, options.stall, committed_only=options.committed_only)
        self._leaders = LeaderCheck(cluster, bell)
        self._purpose = cluster.new_purpose("fetch")
        self._tracked: dict[TopicPartition, PartitionBuffer] = {}
        self._awake = self._tracked
        """The partitions that do not rest in a fetch session. While none rests, this is `_tracked` itself."""
        self._fetches: dict[int, LeaderFetches] = defaultdict(LeaderFetches)
        self._basis: tuple[object, ...] = ()
        """A copy of the metadata on which the fetch sessions rely."""
        self._takable: dict[TopicPartition, None] = {}
        """The partitions that may have records or an error, the least recently served first."""
        self._polls = 0
        self._started_at = -math.inf
        self._metadata: tuple[float, int] | None = None
        """The cluster's `refreshed_at` and `replacements` at the latest `start`."""
        self._has_packed = False
        self._in_flight: set[int] = set()
        self._opening: set[int] = set()
        self._refreshing: set[TopicPartition] = set()
        self._tasks: dict[asyncio.Task[None], None] = {}  # ordered, to keep simulations deterministic
        self._backoffs: dict[TopicPartition, Backoff] = {}
        """The partitions whose latest fetch has failed. One partition's outage does not slow the others."""
        self._patience: dict[int, Patience] = {}
        self._misses = 0
        self._failure: BaseException | None = None

    @property
    def partitions(self) -> tuple[TopicPartition, ...]:
        """The assigned partitions."""
        return tuple(sorted(self._tracked))

    @property
    def positions(self) -> dict[TopicPartition, int]:
        """The next offset of each assigned partition."""
        return {partition: position.offset for partition, position in self.exact_positions.items()}

    @property
    def exact_positions(self) -> dict[TopicPartition, Found]:
        """The next offset of each assigned partition, with the leader epoch of the preceding record."""
        return {
            key: tracked.position
            for key, tracked in self._tracked.items()
            if tracked.position is not UNRESOLVED
        }

    def positions_of(self, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, int]:
        """The `positions` of some assigned partitions."""
        found = ((partition, self._tracked[partition].position) for partition in partitions)
        return {partition: position.offset for partition, position in found if position is not UNRESOLVED}

    def lag(self, offsets: Mapping[TopicPartition, int]) -> int | None:
        """The distance from `offsets` to the high watermarks of the latest fetches; None before the first."""
        lags = [
            max(0, tracked.high_watermark - offsets[partition])
            for partition, tracked in self._tracked.items()
            if min(tracked.high_watermark, offsets.get(partition, -1)) >= 0
        ]
        return sum(lags) if lags else None

    def assign(self, positions: Mapping[TopicPartition, Found]) -> None:
        """Read these partitions, from these offsets, and no others."""
        self._stop()
        self.remove(self.partitions)
        self.add(positions)

    def topic_id(self, partition: TopicPartition) -> bytes | None:
        """The topic id with which a partition was added."""
        return self._tracked[partition].topic_id if partition in self._tracked else None

    def add(
        self, positions: Mapping[TopicPartition, Found], topic_ids: Mapping[str, bytes] | None = None
    ) -> None:
        """Read these partitions too, from these offsets. With `topic_ids`, never read a recreated topic."""
        for partition, found in positions.items():
            self._end_sessions()
            topic_id = self.topic_id(partition) if topic_ids is None else topic_ids[partition.topic]
            self._tracked[partition] = PartitionBuffer(
                found, found, topic_id, replacements=self._cluster.replacements
            )
            self.moved[partition] = None
        self._bell.ring()

    def remove(self, partitions: Iterable[TopicPartition]) -> None:
        """Stop reading these partitions."""
        for partition in partitions:
            self._end_sessions()
            self.paused.discard(partition)
            self.recreated.discard(partition)
            self.moved.pop(partition, None)
            self._backoffs.pop(partition, None)
            if (tracked := self._tracked.pop(partition, None)) and tracked.asking:
                tracked.asking.cancel()

    def resume(self, partitions: Iterable[TopicPartition]) -> None:
        """Take partitions out of `paused`, and wake a waiting poll."""
        self.paused.difference_update(partitions)
        self._bell.ring()

    def hold(self, partitions: set[TopicPartition]) -> None:
        """Treat these partitions as paused until the next call. `paused` stays the application's choice."""
        self._held = partitions

    def seek(self, partition: TopicPartition, offset: int) -> None:
        """Continue at `offset`, and discard records fetched from the previous position."""
        if partition not in self._tracked:
            raise ValueError(f"{partition.topic}-{partition.partition} is not assigned")
        self.add({partition: Found(offset)})

    async def close(self) -> None:
        """Cancel all fetches and close their connections."""
        self._tracked = {}
        self.moved = {}
        self._end_sessions()
        self._cluster.close_purpose(self._purpose)
        await asyncio.gather(*self._stop(), return_exceptions=True)

    def _stop(self) -> list[asyncio.Task[None]]:
        tasks = [*self._tasks, *self._leaders.tasks]
        for task in tasks:
            task.cancel()
        self._refreshing.clear()  # a task that has not started yet cannot clean up
        self._opening.clear()
        return tasks

    def poll(self, max_records: int | None = None) -> list[Fetched]:
        """`take`, with `start` as often as that is needed.

        `start` visits every partition that does not rest. While records are buffered, it therefore runs only
        in some of the polls. New metadata need a visit at once, because a new leader may lack these records.
        """
        cluster = self._cluster
        now = asyncio.get_running_loop().time()
        is_new = self._metadata != (cluster.refreshed_at, cluster.replacements)
        fetched = [] if is_new else self.take(max_records)
        if not fetched:
            self.start()
            fetched = self.take(max_records)
        self._polls += 1
        is_due = self._polls * _VISITS_PER_POLL >= len(self._awake) or now > self._started_at + _LONGEST_REST
        if fetched and is_due:
            self.start()
        return fetched

    def start(self) -> None:
        """Send a fetch to every leader that has fetchable partitions and no fetch in flight."""
        self._polls = 0
        self._started_at = asyncio.get_running_loop().time()
        self._metadata = self._cluster.refreshed_at, self._cluster.replacements
        self._leaders.look()
        self._unpack()
        wanted: dict[int, dict[TopicPartition, tuple[PartitionBuffer, Leader]]] = {
            node_id: {} for node_id in self._check_sessions() if node_id not in self._in_flight
        }
        unplaced: dict[int, dict[TopicPartition, tuple[PartitionBuffer, Leader]]] = {}
        stale: set[TopicPartition] = set()
        backlogged: set[int] = set()
        buffered = 0
        for partition, tracked in self._awake.items():
            if tracked.replacements != self._cluster.replacements:
                self._leave_former_cluster(tracked)
            if (
                self._is_recreated(partition, tracked)
                or tracked.asking
                or tracked.error
                or partition in self.paused
                or partition in self._held
            ):
                continue
            leader = self._cluster.known_leader(*partition)
            buffered += tracked.size if tracked.packed is None else tracked.size + len(tracked.packed.data)
            if tracked.packed is not None and leader is not None and leader.epoch != tracked.checked_epoch:
                tracked.go_to(tracked.position)  # the new leader may lack the packed records
            if len(tracked.chunks) >= MAX_CHUNKS or tracked.packed is not None:
                backlogged.add(-1 if leader is None else leader.node_id)
                continue
            if tracked.chunks and leader is not None and leader.epoch != tracked.checked_epoch:
                tracked.go_to(tracked.position)  # the new leader may lack the buffered records
            if leader is None or leader == tracked.failed:
                stale.add(partition)
            elif tracked.ahead is UNRESOLVED or (
                leader.epoch != tracked.checked_epoch and tracked.ahead.epoch >= 0
            ):
                unplaced.setdefault(leader.node_id, {})[partition] = (tracked, leader)
            elif leader.node_id not in self._in_flight:
                wanted.setdefault(leader.node_id, {})[partition] = (tracked, leader)
        for led in unplaced.values():
            self._place(led)
        if buffered <= self._options.buffer_bytes:
            for node_id, led in wanted.items():
                self._fetch(node_id, led, _BRIEF_WAIT if node_id in backlogged else self._options.max_wait)
        if stale := stale - self._refreshing:
            self._refreshing |= stale
            self._spawn(self._refresh(sorted(stale)))

    def _check_sessions(self) -> list[int]:
        """The leaders of resting partitions. New metadata or a closed connection end the fetch sessions."""
        cluster = self._cluster
        sessions = {node_id: fetches for node_id, fetches in self._fetches.items() if fetches.has_session}
        if not sessions:
            return []
        is_moved = any(
            fetches.connection is not cluster.connected(node_id, self._purpose)
            for node_id, fetches in sessions.items()
        )
        if is_moved or self._basis != (cluster.replacements, cluster.brokers, cluster.topics):
            self._end_sessions()
            return []
        for partition in sorted((self.paused | self._held).difference(self._awake)):
            for fetches in sessions.values():
                if partition in fetches.led:
                    self._wake(partition, fetches)
        return [node_id for node_id, fetches in sessions.items() if len(fetches.awake) < len(fetches.led)]

    def _wake(self, partition: TopicPartition, fetches: LeaderFetches) -> None:
        fetches.awake.add(partition)
        self._awake[partition] = self._tracked[partition]

    def _end_sessions(self) -> None:
        """Wake all partitions. Whatever concerns a partition that may rest must call this."""
        self._awake = self._tracked
        for fetches in self._fetches.values():
            fetches.end_session()

    def _let_rest(self, partitions: Iterable[TopicPartition]) -> None:
        if self._awake is self._tracked:
            self._awake = self._tracked.copy()
        for partition in partitions:
            del self._awake[partition]

    def _leave_former_cluster(self, tracked: PartitionBuffer) -> None:
        """Drop a position that follows its topic's name, so that `reset` applies.

        A position with a topic id needs nothing: in the new cluster, its topic counts as recreated.
        """
        tracked.replacements = self._cluster.replacements
        if tracked.topic_id is None:
            if tracked.asking:
                tracked.asking.cancel()
            tracked.asking = None
            tracked.go_to(UNRESOLVED)

    def _is_recreated(self, partition: TopicPartition, tracked: PartitionBuffer) -> bool:
        topic = self._cluster.topics.get(partition.topic)
        if topic is None or tracked.topic_id in (None, topic.topic_id):
            return False
        if partition not in self.recreated:
            if not self._quiet and tracked.topic_id:
                _log.warning("%s-%d was deleted and recreated: its unread records are gone", *partition)
            self.recreated.add(partition)
            self._bell.ring()
        return True

    def take(self, max_records: int | None = None) -> list[Fetched]:
        """Return up to `max_records` buffered records. A fatal error is raised once."""
        if self._failure is not None:
            failure = self._failure
            self._failure = None
            raise failure
        fetched: list[Fetched] = []
        left = max_records
        for partition in list(self._takable):
            if left == 0:
                break
            tracked = self._tracked.get(partition)
            if tracked is None or not (tracked.chunks or tracked.error):
                del self._takable[partition]
                continue
            if partition in self.paused or partition in self._held:
                continue
            if tracked.error is not None and not tracked.chunks and not fetched:
                error = tracked.error
                tracked.error = None
                raise error
            while tracked.chunks and (left is None or left > 0):
                records, high_watermark = tracked.take(left)
                self.moved[partition] = None
                if records:
                    taken = records if self._options.lazy else tuple(records)
                    fetched.append(Fetched(partition, taken, high_watermark))
                    left = None if left is None else left - len(records)
                    # For fairness, a served partition moves to the end.
                    self._awake[partition] = self._awake.pop(partition)
                    self._takable[partition] = self._takable.pop(partition)
        return fetched

    def take_reset(self, partition: TopicPartition) -> int | None:
        """The new offset, if the log's start or a truncation has moved the position since the last call."""
        return self._tracked[partition].take_reset()

    # -- fetches ----------------------------------------------------------------------------------

    def _fetch(self, node_id: int, led: LedPartitions, max_wait: float) -> None:
        connection = self._cluster.connected(node_id, self._purpose)
        if connection is None or connection.is_crowded:
            if node_id not in self._opening:
                self._opening.add(node_id)
                self._spawn(self._open(node_id, led))
            return
        fetches = self._fetches[node_id]
        cluster = self._cluster
        future = fetches.send(connection, led, self._options, max_wait)
        if fetches.has_session:
            self._let_rest(partition for partition in led if partition not in fetches.awake)
        elif fetches.is_opening and len({tracked.has_topic_id for tracked in self._tracked.values()}) > 1:
            fetches.end_session()  # a session has either ids or names
        elif fetches.is_opening:
            self._basis = cluster.replacements, cluster.brokers.copy(), cluster.topics.copy()
        self._in_flight.add(node_id)
        # A stalled response blocks all later responses, so its connection is closed.
        if node_id not in self._patience:
            self._patience[node_id] = Patience(self._options.stall, self._cluster.options.request_timeout)
        timer = StallTimer(connection, self._options.max_wait + self._patience[node_id].seconds)
        future.add_done_callback(partial(self._handle_response, node_id, timer))

    async def _open(self, node_id: int, led: LedPartitions) -> None:
        """Connect to a leader, and wait out the connection's throttle time (KIP-219)."""
        try:
            connection = await self._cluster.connection(node_id, self._purpose)
            if connection.is_crowded:
                await connection.vacancy()
        except CONNECTION_FAILURES as failure:
            mark_failed(led, failure)
        finally:
            self._opening.discard(node_id)

    def _handle_response(
        self, node_id: int, timer: StallTimer, future: asyncio.Future[FetchResponse]
    ) -> None:
        timer.cancel()
        self._in_flight.discard(node_id)
        self._bell.ring()
        failure = future.exception()
        fetches = self._fetches[node_id]
        led = fetches.led
        had_session = fetches.has_session
        if failure or future.result().error_code or not fetches.answered(future.result().session_id):
            self._end_sessions()
        if timer.has_expired:
            self._patience[node_id].timed_out()
        if isinstance(failure, CONNECTION_FAILURES):
            mark_failed(led, TimeoutError() if timer.has_expired else failure)
            return
        if failure is not None:
            self._failure = failure
            return
        response = future.result()
        now = future.get_loop().time()
        self._patience[node_id].answered(now - timer.began - self._options.max_wait, now)
        if response.error_code in SESSION_ERRORS and had_session:
            return
        if response.error_code:
            code = ErrorCode.of(response.error_code)
            if may_read_again(code):
                mark_failed(led, response.error_code)
            else:
                self._failure = KafkaError(code, "Fetch")
            return
        for result in response.results:
            partition = TopicPartition(fetches.names.get(result.topic) or str(result.topic), result.partition)
            if partition not in led:
                continue
            tracked, leader = led[partition]
            is_unmoved = tracked.ahead.offset == fetches.asked[partition].fetch_offset
            is_current = is_unmoved and self._tracked.get(partition) is tracked
            is_wanted = is_current and not (tracked.asking or tracked.packed)
            if is_wanted:
                self._wake(partition, fetches)
                self._take_over(partition, tracked, leader, result)
            if result.error_code or not is_wanted:
                self._end_sessions()  # a session would not repeat a discarded high watermark
        self._unpack()

    def _take_over(
        self, partition: TopicPartition, tracked: PartitionBuffer, leader: Leader, result: FetchResult
    ) -> None:
        code = result.error_code
        if code == ErrorCode.NONE:
            self._keep(tracked, result)
            tracked.failed = None
            tracked.high_watermark = result.high_watermark
            tracked.checked_epoch = leader.epoch
            self._backoffs.pop(partition, None)
        elif code == ErrorCode.OFFSET_OUT_OF_RANGE and self._options.reset is not None:
            self._ask(partition, tracked, partial(self._out_of_range, partition, tracked.ahead, leader))
        elif may_read_again(ErrorCode.of(code)):
            tracked.failed = leader
            tracked.cause = code
        else:
            tracked.error = KafkaError(ErrorCode.of(code), f"{partition.topic}-{partition.partition}")
            self._takable[partition] = None

    def _keep(self, tracked: PartitionBuffer, result: FetchResult) -> None:
        assert isinstance(result.records, Received)
        if not result.records.size:
            return
        # A connection copies each response to `bytes` of its own, so the position counts from their start.
        tracked.packed = Packed(result.records.view, result.aborted, result.records.position)
        self._has_packed = True

    def _unpack(self) -> None:
        """Decode the batches of each partition that has no decompressed records waiting.

        The partitions share a quarter of `buffer_bytes`, since decoded records copy their batch. A batch is
        decompressed whole, and may exceed its share. Beyond a third of `buffer_bytes`, paused partitions lose
        their records, and the other partitions wait. The other two thirds are for the batches of the previous
        `take` and their decoded copies.
        """
        if not self._has_packed:
            return
        self._has_packed = False
        options = self._options
        share = options.buffer_bytes // 4 // max(1, len(self._tracked))
        idle = self.paused | self._held
        packed = {key: tracked for key, tracked in self._awake.items() if tracked.packed is not None}
        due = {
            key for key, tracked in packed.items() if not (tracked.inflated or tracked.asking or key in idle)
        }
        room = (
            options.buffer_bytes // 3 - sum(tracked.inflated for tracked in self._awake.values())
            if due
            else 0
        )
        if room < 0:
            for partition, tracked in self._awake.items():
                # A running lookup may return the old `ahead`, which would skip the discarded records.
                if room < 0 and tracked.inflated and partition in idle and not tracked.asking:
                    room += tracked.inflated
                    tracked.go_to(tracked.position)  # these records are fetched again
        for partition, tracked in packed.items():
            if partition in due and room >= 0:
                try:
                    tracked.unpack(min(share, room), committed_only=options.committed_only, lazy=options.lazy)
                except KafkaError as error:
                    where = f"{partition.topic}-{partition.partition}"
                    tracked.error = KafkaError(error.code, f"{where}: {error.message}")
                room -= tracked.inflated
                self._takable[partition] = None
                self._bell.ring()
            tracked.detach()
            self._has_packed |= tracked.packed is not None

    # -- positions --------------------------------------------------------------------------------

    def _place(self, led: LedPartitions) -> None:
        """Find the missing positions of one leader's partitions, and validate their other positions."""
        unresolved = [partition for partition, (tracked, _) in led.items() if tracked.ahead is UNRESOLVED]
        epochs = {
            partition: tracked.ahead.epoch
            for partition, (tracked, leader) in led.items()
            if 0 <= tracked.ahead.epoch <= leader.epoch
        }
        starts = None
        ends = None
        if len(unresolved) > 1 and (reset := self._options.reset) is not None:
            starts = self._share(partial(self.lookup.after_reset, unresolved, reset))
        if len(epochs) > 1:
            ends = self._share(partial(self.lookup.epoch_ends, epochs))
        for partition, (tracked, leader) in led.items():
            if tracked.ahead is UNRESOLVED:
                self._ask(partition, tracked, partial(self._reset, partition, starts))
            else:
                self._ask(
                    partition, tracked, partial(self._check_epoch, partition, tracked, leader.epoch, ends)
                )

    def _share(self, look_up: Callable[[], Awaitable[_Positions]]) -> _SharedLookup:
        """One lookup for many partitions. After a failure each asks alone, so that none delays another."""
        found: _Positions = {}
        done = asyncio.Event()

        async def run() -> None:
            with suppress(KafkaError, TimeoutError):
                async with asyncio.timeout(self._options.stall):
                    found.update(await look_up())

        async def position_of(partition: TopicPartition) -> Found | None:
            await done.wait()
            return found.get(partition)

        self._spawn(run()).add_done_callback(lambda _: done.set())
        return position_of

    def _ask(
        self, partition: TopicPartition, tracked: PartitionBuffer, how: Callable[[], Awaitable[Found]]
    ) -> None:
        tracked.asking = self._spawn(self._asked(partition, tracked, how))

    async def _asked(
        self, partition: TopicPartition, tracked: PartitionBuffer, how: Callable[[], Awaitable[Found]]
    ) -> None:
        try:
            position = await how()
        except KafkaError as error:
            tracked.error = error
            self._takable[partition] = None
        else:
            if position != tracked.ahead:
                self._log_jump(partition, tracked.position, position)
                tracked.go_to(position)
                if partition in self._tracked:
                    self.moved[partition] = None
        tracked.asking = None

    def _log_jump(self, partition: TopicPartition, old: Found, new: Found) -> None:
        if old is UNRESOLVED:
            _log.info("%s-%d starts at offset %d", *partition, new.offset)
        elif new.offset != old.offset and not self._quiet:
            self.jumped_from[partition] = old.offset
            harm = (
                "the records in between are skipped" if new.offset > old.offset else "the log was truncated"
            )
            _log.warning("%s-%d jumps from offset %d to %d: %s", *partition, old.offset, new.offset, harm)

    async def _out_of_range(self, partition: TopicPartition, at: Found, leader: Leader) -> Found:
        await self._leaders.ask_all()  # a replaced leader lacks its successor's offsets
        return await self._reset(partition) if self._cluster.known_leader(*partition) == leader else at

    async def _reset(self, partition: TopicPartition, shared: _SharedLookup | None = None) -> Found:
        if self._options.reset is None:
            where = f"{partition.topic}-{partition.partition}"
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE, f"{where} has no offset to start from")
        found = await shared(partition) if shared else None
        return found or (await self.lookup.after_reset([partition], self._options.reset))[partition]

    async def _check_epoch(
        self, partition: TopicPartition, tracked: PartitionBuffer, epoch: int, shared: _SharedLookup | None
    ) -> Found:
        """The position under a new leader: unchanged, or the offset at which the leader's log diverges."""
        if epoch < tracked.ahead.epoch:  # a committed offset may be newer than the metadata
            await self._leaders.ask_all()
        found = await shared(partition) if shared else None
        end = found or (await self.lookup.epoch_ends({partition: tracked.ahead.epoch}))[partition]
        is_there = end.offset >= tracked.ahead.offset and end.epoch >= 0
        if not is_there and self._options.reset is None:
            where = f"{partition.topic}-{partition.partition} at {tracked.ahead.offset}"
            raise TruncatedError(where, end.offset)
        tracked.checked_epoch = epoch
        if is_there:
            return tracked.ahead
        return end if end.epoch >= 0 else await self._reset(partition)

    async def _refresh(self, partitions: list[TopicPartition]) -> None:
        """Pause, and look up the leaders of partitions that have failed or have no leader."""
        topics = {partition.topic for partition in partitions}
        try:
            await asyncio.sleep(self._pause_of(partitions))
            await self._cluster.refresh(topics)
            self._cluster.check_topics(sorted(topics))
            await self._back_off_if_unknown(topics)
        except CONNECTION_FAILURES:
            pass
        finally:
            self._refreshing.difference_update(partitions)
        for partition in partitions:
            if (tracked := self._tracked.get(partition)) is not None:
                tracked.failed = None
                tracked.cause = None

    def _pause_of(self, partitions: list[TopicPartition]) -> float:
        """Record a failure of each partition, and return the shortest of their pauses."""
        cluster = self._cluster
        now = asyncio.get_running_loop().time()
        tracked = {
            partition: self._tracked[partition] for partition in partitions if partition in self._tracked
        }
        backoffs = [
            self._backoffs.setdefault(partition, Backoff(cluster.options.retry)) for partition in tracked
        ]
        if any(partition.topic in cluster.topics for partition in tracked):
            causes = (buffer.cause for buffer in tracked.values() if buffer.cause is not None)
            oldest = max(backoffs, key=lambda backoff: backoff.waited)
            cause = next(causes, ErrorCode.LEADER_NOT_AVAILABLE)
            cluster.events.retry(ApiKey.FETCH, listed(tracked), cause, oldest)
        return min((backoff.fail(now) for backoff in backoffs), default=0.0)

    async def _back_off_if_unknown(self, topics: set[str]) -> None:
        self._misses = self._misses + 1 if topics.isdisjoint(self._cluster.topics) else 0
        if self._misses == _QUICK_MISSES:
            _log.warning("assigned topics do not exist: %s", ", ".join(sorted(topics)))
        if self._misses >= _QUICK_MISSES:
            await asyncio.sleep(self._cluster.options.metadata_timeout)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._done)
        return task

    def _done(self, task: asyncio.Task[None]) -> None:
        self._tasks.pop(task, None)
        if not task.cancelled() and task.exception() is not None:
            self._failure = task.exception()
        self._bell.ring()
