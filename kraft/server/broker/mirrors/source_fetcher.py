"""Fetches the partitions that one broker of the source leads, in one fetch session (KIP-227)."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from kafkawire.apis import ApiKey
from kafkawire.codec.primitives import TopicRef
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition, FetchRequest, FetchResult
from kafkawire.frequent.fetch_client import FetchResponse
from kafkawire.private.mirrors import ProblemKind
from kafkawire.steps import Done
from kraft.client.connections import WITH_TOPIC_IDS, Connection, StallTimer
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.mirrors.source import (
    EARLIEST,
    LARGEST_FETCH,
    LATEST,
    REQUEST_TIMEOUT,
    SourceCluster,
    SourceError,
    kind_of,
    records_of,
    source_errors,
)
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.log_waits import until_ready
from kraft.server.stepping.pace import Pace
from kraft.server.stepping.runner import StepPolicy, run_steps
from logstore.busy import Busy
from logstore.disk.storage import StorageError
from logstore.steps import LogStep
from replication.fetches.throttles import THROTTLE_PAUSE, ByteBudget
from replication.mirrors.partition_copy import PartitionCopy, SourcePosition

MAX_WAIT: Final = 0.5
FOLLOWERS_WAIT: Final = 0.01
"""The wait of a fetch that leaves out a partition whose followers are behind."""
_FIRST_WITH_IDS: Final = 13
_OF_DISKS: Final = (ErrorCode.CORRUPT_MESSAGE, ErrorCode.KAFKA_STORAGE_ERROR)

_Ref = tuple[TopicRef, int]


class CopiedBytes:
    """Counts and throttles the bytes of one mirror on this broker. `rate` is bytes a second."""

    def __init__(self) -> None:
        self.total = 0
        self.rate: int | None = None
        self._budget = ByteBudget()

    def allowance(self, now: float) -> int:
        """The bytes of the next fetch; 0 while the fetchers must pause."""
        if self.rate is None:
            return LARGEST_FETCH
        if self._budget.is_overdrawn(self.rate, now):
            return 0
        return min(LARGEST_FETCH, int(self.rate * THROTTLE_PAUSE) + 1)

    def add(self, size: int, now: float) -> None:
        self.total += size
        if self.rate is not None:
            self._budget.spend(size, self.rate, now)


class _Asked(NamedTuple):
    copy: PartitionCopy
    position: SourcePosition


class SourceFetcher:
    """The fetches from `broker_id`. `on_lost` gets each copy that needs a new route, with the reason."""

    def __init__(
        self,
        base: BrokerBase,
        source: SourceCluster,
        broker_id: int,
        copied: CopiedBytes,
        on_lost: Callable[[PartitionCopy, SourceError], None],
    ) -> None:
        self.epochs: dict[PartitionCopy, int] = {}
        """The copies with their leader epochs at the source. The least recently served copy comes first."""
        self._base = base
        self._source = source
        self._broker_id = broker_id
        self._copied = copied
        self._on_lost = on_lost
        self._purpose = source.client.new_purpose("records")
        self._asked: dict[_Ref, _Asked] = {}
        """The partitions of the source's session."""
        self._session_id = 0
        self._session_epoch = 0
        self._has_new_copies = False

    def add(self, copy: PartitionCopy, leader_epoch: int) -> None:
        """Fetch for a copy, from the next request on."""
        copy.compare_again()
        self.epochs[copy] = leader_epoch
        self._has_new_copies = True

    async def run(self) -> None:
        """Fetch on one connection, until it fails or no copy is left."""
        try:
            with self._source.contained(), source_errors(self._source.name_of(self._broker_id)):
                connection = await self._source.client.connection(self._broker_id, self._purpose)
            while self.epochs:
                try:
                    with self._source.contained():
                        await self._fetch(connection)
                except StorageError as error:  # the broker may have other log directories
                    self._base.on_failure(error)
                    await asyncio.sleep(MAX_WAIT)
        except SourceError as error:
            for copy in tuple(self.epochs):
                self._on_lost(copy, error)
        finally:
            self._source.client.close_purpose(self._purpose)

    async def _fetch(self, connection: Connection) -> None:
        clock = self._base.clock
        now = clock.monotonic()
        ready = [copy for copy in self.epochs if not copy.awaits_followers()]
        wait = MAX_WAIT if len(ready) == len(self.epochs) else FOLLOWERS_WAIT
        positions = ((copy, copy.position(now)) for copy in ready)
        wanted = [_Asked(copy, position) for copy, position in positions if position is not None]
        max_bytes = self._copied.allowance(now) if wanted else 0
        if not max_bytes:
            await asyncio.sleep(min(wait, THROTTLE_PAUSE))
            return
        timer = StallTimer(connection, REQUEST_TIMEOUT)
        try:
            with source_errors(self._source.name_of(self._broker_id)):
                response: FetchResponse = await self._send(connection, wanted, wait, max_bytes)
        finally:
            timer.cancel()
        self._source.fetch_limit.note(response)
        if response.error_code:  # such as an evicted session
            self._session_id = 0
            self._session_epoch = 0
            await asyncio.sleep(THROTTLE_PAUSE)
            return
        self._session_id = response.session_id
        self._session_epoch = self._session_epoch % (2**31 - 1) + 1 if response.session_id else 0
        await self._take(response.results)
        if not response.throttle_ms:  # a throttled response is empty, whatever the source has
            now = clock.monotonic()
            now_ms = clock.wall_ms()
            for copy, position in wanted:
                if copy in self.epochs:
                    copy.answered(position, now, now_ms)
        size = sum(len(records_of(result)) for result in response.results)
        disk_wait = self._base.directories.waits.charge(self, size)
        if disk_wait is not None:
            await disk_wait

    def _send(
        self, connection: Connection, wanted: list[_Asked], wait: float, max_bytes: int
    ) -> asyncio.Future[FetchResponse]:
        """Send the changes of the session. A new copy gets a full fetch, whose response omits nothing."""
        knows_topic_ids = all(any(copy.source_topic_id) for copy in self.epochs)
        by_id = knows_topic_ids and connection.version(ApiKey.FETCH, WITH_TOPIC_IDS) >= _FIRST_WITH_IDS
        if self._has_new_copies:
            self._has_new_copies = False
            self._session_epoch = 0
            wait = 0
        if any(position.offset > copy.replica.log.end_offset for copy, position in wanted):
            # A copy skips deleted records when it takes a response, and may need several responses for that.
            # A session would report an idle partition only once.
            self._session_epoch = 0
        before = self._asked if self._session_epoch else {}
        self._asked = {}
        changed = []
        for asked in wanted:
            copy, (offset, last_epoch, size, _) = asked
            ref = (copy.source_topic_id if by_id else copy.replica.topic, copy.replica.index)
            self._asked[ref] = asked
            if before.pop(ref, None) != asked:
                changed.append(FetchPartition(*ref, self.epochs[copy], offset, last_epoch, -1, size))
        request = FetchRequest(
            replica_id=-1,
            max_wait_ms=int(wait * 1000),
            min_bytes=1,
            max_bytes=min(max_bytes, self._source.fetch_limit.max_bytes),
            isolation_level=0,
            session_id=self._session_id,
            session_epoch=self._session_epoch,
            partitions=changed,
            forgotten=list(before),
            rack_id="",
        )
        return connection.send(ApiKey.FETCH, request, WITH_TOPIC_IDS if by_id else None)

    def _is_awaited(self, asked: _Asked) -> bool:
        """Whether the copy still stands where it stood for the request."""
        return (
            asked.copy in self.epochs and asked.copy.position(self._base.clock.monotonic()) is asked.position
        )

    def _is_copied(self, copy: PartitionCopy) -> bool:
        """Whether this fetcher still has the copy, and the copy still agrees with the source."""
        return copy in self.epochs and copy.is_compared

    async def _take(self, results: list[FetchResult]) -> None:
        clock = self._base.clock
        out_of_range = []
        pace = Pace(clock.monotonic, WorkClass.RESPONSES)
        for result in results:
            asked = self._asked.get((result.topic, result.partition))
            now = clock.monotonic()
            if asked is None or not self._is_awaited(asked):
                continue
            copy = asked.copy
            records = records_of(result)
            if result.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                out_of_range.append(asked)
            elif result.error_code:
                self._refused(copy, ErrorCode.of(result.error_code))
            elif result.diverging_epoch is not None and result.diverging_epoch[1] >= 0:
                copy.fail(ProblemKind.DIVERGED)
            else:
                if records:
                    self.epochs[copy] = self.epochs.pop(copy)
                    self._copied.add(len(records), now)
                steps = copy.take(
                    records, result.log_start_offset, result.high_watermark, now, clock.wall_ms()
                )
                copying = _Copying(copy, pace, self._is_copied)
                with contextlib.closing(steps):
                    await run_steps(steps, copying)
        if out_of_range:
            await self._look_up_ranges(out_of_range)

    def _refused(self, copy: PartitionCopy, code: ErrorCode) -> None:
        detail = f"the source refuses the fetch at offset {copy.replica.log.end_offset}: {code.name}"
        kind = ProblemKind.DAMAGED if code in _OF_DISKS else kind_of(code)
        self._on_lost(copy, SourceError(kind, detail))

    async def _look_up_ranges(self, out_of_range: list[_Asked]) -> None:
        """Apache Kafka's error does not say on which side the offset lies."""
        keys = [(copy.replica.topic, copy.replica.index) for copy, _ in out_of_range]
        starts = await self._source.offsets(keys, EARLIEST)
        ends = await self._source.offsets(keys, LATEST)
        for key, asked in zip(keys, out_of_range, strict=True):
            if not self._is_awaited(asked):
                continue
            if key in starts and key in ends:
                asked.copy.out_of_range(starts[key], ends[key], self._base.clock.monotonic())
            else:
                self._refused(asked.copy, ErrorCode.OFFSET_OUT_OF_RANGE)


class _Copying(StepPolicy):
    """Appends one partition's part of a response. All parts share the turns of `pace`.

    After each wait the work ends, unless the copy `is_wanted` still.
    """

    def __init__(self, copy: PartitionCopy, pace: Pace, is_wanted: Callable[[PartitionCopy], bool]) -> None:
        self._pace = pace
        self._copy = copy
        self._is_wanted = is_wanted
        self._is_given_up = False

    async def next_step(self, steps: Iterator[LogStep]) -> LogStep | Done[Any]:
        return Done(None) if self._is_given_up else await super().next_step(steps)

    async def pause(self) -> None:
        if self._pace.is_turn_over:
            await self._pace.next_turn()
            self._begin_turn()

    async def wait_for_log(self, step: Busy) -> None:
        await until_ready(step, self._copy.replica)
        self._begin_turn()

    def _begin_turn(self) -> None:
        self._pace.begin_turn()
        self._is_given_up = not self._is_wanted(self._copy)
