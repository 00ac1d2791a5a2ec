"""A reader's part in its group: commits, and the callbacks of rebalances."""

import asyncio
import inspect
import logging
import math
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.cluster import ClusterClient
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.consuming.watched_topics import TopicSelection
from kraft.client.group_consumer import GroupConsumer, Partitions
from kraft.sdk.closing import CloseLimit, cleanup_timeout, close_timeout
from kraft.sdk.errors import CommitFailedError, explained
from kraft.sdk.outputs import Outputs
from kraft.sdk.reading.handout import Handout
from kraft.sdk.reading.holders import AnyThread, RecordHolder
from kraft.sdk.reading.options import RebalanceCallback, reader_fetch_options, reader_group_options
from kraft.sdk.settings import ClientSettings
from kraft.sdk.typed_topic import TypedTopic

_log = logging.getLogger(__name__)

_SHORTEST_INTERVAL = 0.01
"""Minimum seconds between automatic commits."""

_NOT_OWNER = (
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.ILLEGAL_GENERATION,
    ErrorCode.REBALANCE_IN_PROGRESS,
    ErrorCode.STALE_MEMBER_EPOCH,
)
_ADVICE = (
    "The partitions' next owner reads the records again. Continue reading, or raise max_poll_interval_ms."
)
_JOB_ADVICE = "read to the end inside a `with` block, or call commit() when the work is written"


class ReadingMember[K, V]:
    """Owns a group consumer. With `auto_commit`, commits at intervals and before each revocation."""

    def __init__(
        self,
        cluster: ClusterClient,
        topics: TopicSelection,
        settings: ClientSettings,
        topic_named: Callable[[str], TypedTopic[K, V]],
    ) -> None:
        self.consumer = GroupConsumer(
            cluster,
            topics,
            reader_group_options(settings),
            reader_fetch_options(settings),
            on_assigned=self._assigned,
            on_revoked=self._revoked,
            on_lost=self._lost,
        )
        self.handout = Handout(self.consumer.fetcher, topic_named)
        self.auto_commit = settings["enable_auto_commit"]
        self.measured_commit: Callable[[], AbstractContextManager[None]] = nullcontext
        """Surrounds each commit of the group. A client with telemetry replaces this function."""
        self.on_assigned: list[RebalanceCallback] = []
        self.on_revoked: list[RebalanceCallback] = []
        self.on_lost: list[RebalanceCallback] = []
        self._group = settings["group_id"]
        self.outputs = Outputs(f"group {self._group!r} reads its uncommitted records again")
        """The records that the reader's loop or handler has sent. Each commit waits for them."""
        self.close_limit = CloseLimit(close_timeout(settings), self._group)
        self._cleanup_timeout = cleanup_timeout(settings)
        self._interval = max(settings["auto_commit_interval_ms"] / 1000, _SHORTEST_INTERVAL)
        self._committed: dict[TopicPartition, int] = {}
        self._in_order = asyncio.Lock()
        self._timer: asyncio.Task[None] | None = None
        self._commit_on_revoke = self._try_commit
        self._oldest: object = None
        self._warn_at = math.inf
        self._has_warned_of_threads = False

    def add_callbacks(
        self,
        assigned: RebalanceCallback | None,
        revoked: RebalanceCallback | None,
        lost: RebalanceCallback | None,
    ) -> None:
        """Add rebalance callbacks. The newest revocation callback runs first."""
        self.on_assigned += [assigned] if assigned else []
        self.on_revoked[:0] = [revoked] if revoked else []
        self.on_lost[:0] = [lost] if lost else []

    def start(self) -> None:
        """Start the automatic commits."""
        self._timer = asyncio.create_task(self._commit_at_intervals())

    async def close(self, *, failing: bool) -> None:
        """Revoke all partitions and leave. With `failing`, the commit is brief and only logs its failure."""
        assert self._timer is not None
        self._timer.cancel()
        self.close_limit.begin()
        for held in self.handout.in_hand.values():
            _log.info("%r is unfinished, so group %s reads it again", held[0], self._group)
        if not failing and self.auto_commit and self.handout.has_unconfirmed:
            _log.warning("group %s gets this job's records again; %s", self._group, _JOB_ADVICE)
        self._commit_on_revoke = self._try_commit_briefly if failing else self.commit
        try:
            await self.consumer.close()
        finally:
            self.outputs.close()
            await asyncio.gather(self._timer, return_exceptions=True)

    async def commit(self, offsets: Mapping[TopicPartition, int] | None = None) -> None:
        """Commit `offsets`, by default the progress since the last commit."""
        async with self.close_limit.committing(), self._in_order:
            if offsets is not None:
                await self.outputs.stored()
                await self._store(dict(offsets))
                return
            try:
                await self._store(await self._stored_progress())
            except KafkaError as error:
                if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    raise
                with explained():
                    await self.consumer.cluster.refresh()
                progress = await self._stored_progress()
                await self._store(
                    {partition: at for partition, at in progress.items() if self._exists(partition)}
                )

    async def _store(self, offsets: dict[TopicPartition, int]) -> None:
        for topic, index in sorted(offsets.keys() - self.consumer.fetcher.partitions):
            raise CommitFailedError(f"Cannot commit: {topic}-{index} is not assigned. {_ADVICE}")
        self._forget(tuple(offsets))  # a failed commit may have been stored
        try:
            with self.measured_commit() if offsets else nullcontext(), explained():
                await self.consumer.commit(offsets)
        except KafkaError as error:
            if type(error) is KafkaError and error.code in _NOT_OWNER:
                reason = f"group {self._group!r} has rebalanced without this reader"
                raise CommitFailedError(f"Cannot commit: {reason}. {_ADVICE}") from error
            raise
        self._committed.update(offsets)

    async def _stored_progress(self) -> dict[TopicPartition, int]:
        """The progress whose output is stored. A seek or a rebalance during the wait may take some back."""
        offsets = self.handout.committable()
        if not self.outputs.are_stored:
            await self.outputs.stored()
            later = self.handout.committable()
            offsets = {
                partition: min(at, later[partition])
                for partition, at in offsets.items()
                if partition in later
            }
        return {partition: at for partition, at in offsets.items() if at != self._committed.get(partition)}

    def _exists(self, partition: TopicPartition) -> bool:
        topic = self.consumer.cluster.topics.get(partition.topic)
        return topic is not None and topic.topic_id == self.consumer.fetcher.topic_id(partition)

    def _forget(self, partitions: Partitions) -> None:
        for partition in partitions:
            self._committed.pop(partition, None)

    async def _commit_at_intervals(self) -> None:
        while True:
            await asyncio.sleep(self._interval)
            self._watch_hands()
            may_commit = self.auto_commit and self.outputs.failure is None
            if may_commit and self.consumer.group_metadata.member_id:
                await self._try_commit()

    def warn_of_unfinished(self, holder: RecordHolder) -> None:
        """Warn if the last automatic commit stops before records that the holder may have handled."""
        if (
            self.auto_commit
            and not self.handout.has_unconfirmed
            and (held := self.handout.in_hand.get(holder))
        ):
            text = "group %s gets %r again; to finish the records that you took last, call commit()"
            _log.warning(text, self._group, held[0])

    def warn_of_other_threads(self) -> None:
        """Warn once if `commit()` stops before another thread's records, as after a poll in a thread pool."""
        for holder, held in self.handout.in_hand.items():
            if isinstance(holder, AnyThread) and not self._has_warned_of_threads:
                self._has_warned_of_threads = True
                advice = "to commit the records of another thread, pass their offsets"
                _log.warning("commit() stops before %r of thread %s; %s", held[0], holder.name, advice)

    def _watch_hands(self) -> None:
        """Warn of records that stay in a hand while other tasks read on. No commit can pass such records."""
        now = asyncio.get_running_loop().time()
        held = next(iter(self.handout.in_hand.values()), None)
        if not held or self._oldest is not held[0]:
            self._oldest = held[0] if held else None
            self._warn_at = now + self.consumer.options.rebalance_timeout
        elif now > self._warn_at:
            self._warn_at = math.inf
            advice = "the task or thread that took it must ask for more, or call commit()"
            _log.warning("%r holds back the commits of group %s; %s", held[0], self._group, advice)

    async def _try_commit(self) -> None:
        try:
            await self.commit()
        except KafkaError as error:
            _log.warning("the automatic commit of group %s failed: %s", self._group, error)

    async def _try_commit_briefly(self) -> None:
        try:
            async with asyncio.timeout(self._cleanup_timeout):
                await self._try_commit()
        except TimeoutError:
            _log.warning("the last commit of group %s timed out", self._group)

    async def _assigned(self, partitions: Partitions) -> None:
        self._forget(partitions)
        self.handout.restart(partitions)
        await _call(self.on_assigned, partitions)

    async def _revoked(self, partitions: Partitions) -> None:
        self.handout.put_back(set(partitions))
        await _call(self.on_revoked, partitions)
        if self.auto_commit:
            await self._commit_on_revoke()

    async def _lost(self, partitions: Partitions) -> None:
        if not self.consumer.group_metadata.member_id:
            _log.warning("group %s has expelled this reader; uncommitted records are read again", self._group)
        self.handout.put_back(set(partitions))
        await _call(self.on_lost, partitions)


async def _call(callbacks: Sequence[RebalanceCallback], partitions: Partitions) -> None:
    for callback in list(callbacks):
        if partitions and inspect.isawaitable(running := callback(partitions)):
            await running
