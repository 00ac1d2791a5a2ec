"""The base of `process` and `handle`: takes records from a feed, and commits the finished records."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Container, Sequence
from contextlib import AsyncExitStack

from kafkawire.errors import KafkaError
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.group_consumer import Partitions
from kraft.sdk.errors import CLOSED, ClientClosedError, CommitFailedError, explained
from kraft.sdk.flows.committer import ProgressCommitter
from kraft.sdk.flows.writer import BURST_TIMEOUT_MS, TransactionWriter, unique_id
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.reading.ends import EndOffsets
from kraft.sdk.reading.feed import RecordFeed
from kraft.sdk.reading.records import ConsumerRecord
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.settings.options import producer_options

_log = logging.getLogger(__name__)

_CHECK_INTERVAL = 0.05
"""Seconds after which a waiting flow checks whether it has failed or ended."""


class RecordFlow[K, V]:
    """Takes over the commits of an open feed, and closes the feed in the end.

    A `transactional` flow never commits plainly: a delayed plain commit could undo a transaction's offsets.
    """

    def __init__(
        self, runtime: ClientRuntime, feed: RecordFeed[K, V], *, transactional: bool, copies: bool
    ) -> None:
        self._committer: ProgressCommitter | None = None
        self._runtime = runtime
        self._feed = feed
        self._writer: TransactionWriter | None = None
        self._finished: dict[TopicPartition, int] = {}
        self._ends: dict[TopicPartition, int] | None = None
        self._end_offsets = EndOffsets(runtime, feed)
        self._closing = asyncio.Lock()
        self._is_open = True
        self._is_stopping = False
        """Whether the flow takes no more records. Positions may then lie beyond unfinished records."""
        self._closed_by_client = False
        runtime.on_close(self._close_with_client)
        feed.progress = self._progress
        if (member := feed.member) is None:
            return
        settings = feed.settings
        if transactional:
            prefix = settings.get("transactional_id", settings["group_id"])
            self._writer = TransactionWriter(runtime, unique_id(prefix), BURST_TIMEOUT_MS, copies=copies)
        interval = settings["auto_commit_interval_ms"] / 1000
        retry_timeout = producer_options(settings).delivery_timeout
        self._committer = ProgressCommitter(
            member.consumer, member.outputs, self._writer, interval, retry_timeout, member.measured_commit
        )
        member.auto_commit = False
        member.add_callbacks(None, self._revoked, self._lost)

    def _progress(self) -> dict[TopicPartition, int]:
        """The first unfinished offset of each assigned partition."""
        handout = self._feed.handout
        known = handout.first_offsets | self._finished
        return {
            partition: known.get(partition, position) for partition, position in handout.positions().items()
        }

    def hand_over(self) -> None:
        """Leave the open feed to another flow. Call this only before the first record is taken."""
        self._is_open = False
        self._runtime.forget(self._close_with_client)
        self._forget_finished()

    def _forget_finished(self) -> None:
        """Let the next idle `fill` look at all positions again."""
        fetcher = self._feed.consumer.fetcher
        self._finished.clear()
        fetcher.moved = dict.fromkeys(fetcher.partitions)

    def check(self) -> None:
        """Raise the failure of the commits, or ClientClosedError."""
        if self._closed_by_client:
            raise ClientClosedError(CLOSED)
        if self._committer is not None:
            self._committer.check()

    async def stop_at_end(self) -> None:
        """Limit the flow to the records that the topics have at this moment."""
        self._ends = await self._end_offsets.find()

    async def fill(self, busy: Container[TopicPartition] = ()) -> bool:
        """Handle rebalances, and wait briefly for records. Returns False once the flow has ended.

        The `busy` partitions have records that were taken and are not finished.
        """
        feed = self._feed
        self.check()
        if self._committer is not None and self._committer.is_behind:
            await self._flush()
        if self._ends:
            self._ends = await self._end_offsets.renew()
        feed.consumer.fetcher.hold(self._unwanted())
        is_open = await feed.fill(_CHECK_INTERVAL, self._poll_size())
        self.check()
        if not is_open or self._is_stopping:
            return False
        feed.handout.unpack()
        if feed.handout.ready:
            return True
        # Positions also move without a record: past transaction markers, and by `auto_offset_reset`.
        for partition, offset in feed.handout.moved_positions(busy).items():
            self.finish(partition, offset)
        if await self._is_at_end():
            return False
        if self._ends and not any(partition in busy for partition in self._ends):
            await self._end_offsets.check_transactions()
        return True

    def _poll_size(self) -> int:
        """The number of records that the flow wants at once."""
        return self._feed.settings["max_poll_records"]

    def _unwanted(self) -> set[TopicPartition]:
        """The partitions of which the flow wants no further records at the moment."""
        return set() if self._ends is None else self._end_offsets.reached()

    def take(self) -> ConsumerRecord[K, V] | None:
        """Take the next record that `fill` has found."""
        handout = self._feed.handout
        while handout.ready and not self._is_stopping:
            record = handout.ready[0]
            if self._ends is None or record.offset < self._ends.get(record.topic_partition, 0):
                return handout.ready.popleft()
            handout.put_back({record.topic_partition})
        return None

    def finish(self, partition: TopicPartition, offset: int, output: Sequence[EncodedRecord] = ()) -> None:
        """Count a partition's records before `offset` as finished, and queue their new output."""
        if self._is_open and (output or offset != self._finished.get(partition)):
            self._finished[partition] = offset
            if self._committer is not None:
                self._committer.add(partition, offset, output)

    async def commit(self) -> None:
        """Wait until the finished records are committed; raises CommitFailedError."""
        if self._committer is not None and not await self._flush():
            await self._committer.discard()  # so that the end of the block does not raise again
            raise CommitFailedError(
                f"Cannot commit: group {self._feed.settings['group_id']!r} has expelled this member. The "
                "next owner repeats the uncommitted records. Continue reading, or raise "
                "max_poll_interval_ms."
            )

    async def _flush(self) -> bool:
        """`ProgressCommitter.flush`, for no longer than `close_timeout_ms` once the reader is closing."""
        assert self._committer is not None
        assert self._feed.member is not None
        async with self._feed.member.close_limit.committing():
            return await self._committer.flush()

    async def _is_at_end(self) -> bool:
        ends = self._ends
        member = self._feed.member
        if ends is None:
            return False
        if any(
            self._finished.get(partition, 0) < ends.get(partition, 0)
            for partition in self._feed.consumer.fetcher.partitions
        ):
            return False
        if member is None or self._committer is None:
            return True
        if member.on_assigned and not member.consumer.has_joined:  # the callback may seek
            return False
        await self._flush()
        async with member.close_limit.committing():
            with explained():
                stored = await member.consumer.committed(ends)
        return all(
            end <= (stored[partition].offset if partition in stored else 0) for partition, end in ends.items()
        )

    async def _stop_work(self, partitions: Partitions, *, orderly: bool) -> None:
        """End the work on records of these partitions, in a subclass that works in the background."""

    async def _revoked(self, partitions: Partitions) -> None:
        if self._is_open:
            await self._stop_work(partitions, orderly=True)
            if self._committer is not None:
                if not await self._flush():
                    await self._lost(self._feed.consumer.fetcher.partitions)
                self._committer.forget(partitions)
            for partition in partitions:
                self._finished.pop(partition, None)

    async def _lost(self, partitions: Partitions) -> None:
        await self._stop_work(partitions, orderly=False)
        self._forget_finished()
        assert self._committer is not None
        if self._committer.is_expelled:
            await self._committer.discard()
        else:
            self._committer.forget(partitions)

    async def close(self, *, failing: bool) -> None:
        """Commit the finished records, and close the feed. A second call waits for the first.

        With `failing`, another exception is under way: the commit is brief, and only logs its failure.
        """
        self._feed.limit_waits()
        async with self._closing, AsyncExitStack() as cleanup:  # runs from the last line up
            if not self._is_open:
                return
            self._is_stopping = True
            cleanup.callback(self._runtime.forget, self._close_with_client)
            cleanup.push_async_callback(self._feed.close, failing=failing)
            if self._writer is not None:
                cleanup.push_async_callback(self._abort, self._writer.close)
            if self._committer is not None:
                cleanup.push_async_callback(self._abort, self._committer.discard)
            try:
                await self._stop_work(self._feed.consumer.fetcher.partitions, orderly=not failing)
            finally:
                self._is_open = False
            await (self._commit_briefly() if failing else self.commit())

    async def _abort(self, step: Callable[[], Awaitable[None]]) -> None:
        """Run a step that aborts the open transaction. After a timeout, the coordinator aborts by itself."""
        assert self._feed.member is not None
        async with self._feed.member.close_limit.trying():
            await step()

    async def _commit_briefly(self) -> None:
        try:
            async with asyncio.timeout(self._feed.cleanup_timeout):
                await self.commit()
        except (KafkaError, TimeoutError) as error:
            _log.warning("the last commit failed, so the group repeats some records: %r", error)

    async def _close_with_client(self) -> None:
        self._closed_by_client = self._is_open
        await self.close(failing=True)
