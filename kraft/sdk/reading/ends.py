"""Limits reading to the records that the topics had at one moment."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.sdk.errors import CommitFailedError, UnreachableError, explained
from kraft.sdk.reading.feed import RecordFeed
from kraft.sdk.reading.open_transactions import held_back, latest_offsets, require_stable, wait_deadline
from kraft.sdk.reading.own_transactions import refuse_own_transaction
from kraft.sdk.runtime import ClientRuntime

CHECK_INTERVAL = 0.05
"""Seconds between checks for the end. A position passes transaction markers without any record."""


class EndOffsets[K, V]:
    """The end offset of each partition of an open feed's topics."""

    def __init__(self, runtime: ClientRuntime, feed: RecordFeed[K, V]) -> None:
        self.offsets: dict[TopicPartition, int] = {}
        self._runtime = runtime
        self._feed = feed
        self._topic_ids: dict[str, bytes] = {}
        self._held: dict[TopicPartition, int] = {}
        """The last stable offset of each partition in which a transaction was open before the end."""
        self._deadline = 0.0

    async def find(self) -> dict[TopicPartition, int]:
        """Ask for the present end offsets; raises UnknownTopicError or UnreachableError.

        Raises OpenTransactionError if the caller's own transaction keeps the feed from reaching them.
        """
        before_end = self._feed.before_end
        self._feed.before_end = None
        if before_end is not None:
            await before_end()
        self.offsets = await self._ask(self._feed.consumer.topics.names)
        return self.offsets

    async def renew(self) -> dict[TopicPartition, int]:
        """Drop the unreachable end offsets of deleted topics. A recreated topic gets new end offsets."""
        topics = self._feed.consumer.topics
        ends = self.offsets
        ids = topics.ids(ends)
        recreated = [name for name, now in ids.items() if now not in (b"", self._topic_ids[name])]
        renewed = await self._ask(recreated) if recreated else {}
        kept = set(topics.names).difference(topics.missing, recreated)
        if not kept.issuperset(ids):
            self.offsets = {
                partition: end for partition, end in ends.items() if partition.topic in kept
            } | renewed
        return self.offsets

    async def _ask(self, names: Sequence[str]) -> dict[TopicPartition, int]:
        chosen = self._feed.indexes
        partitions = [
            TopicPartition(name, index)
            for name in names
            for index in range(await self._runtime.partition_count(name))
            if chosen is None or index in chosen
        ]
        cluster = self._runtime.cluster
        ids = self._feed.consumer.topics.ids(partitions)
        is_committed = self._feed.settings["isolation_level"] == "read_committed"
        may_wait = is_committed and not self._feed.stable_only
        if may_wait:
            refuse_own_transaction(cluster, partitions)
        ends = await latest_offsets(cluster, partitions, stable=is_committed and not may_wait)
        if may_wait:
            self._deadline = wait_deadline()
            self._held |= await held_back(cluster, ends)
        self._topic_ids |= ids
        return ends

    async def wait_until_stable(self) -> None:
        """Wait until no open transaction lies before the ends; raises OpenTransactionError."""
        ends = {partition: end for partition, end in self.offsets.items() if partition in self._held}
        await require_stable(self._runtime.cluster, ends, self._deadline)
        self._held.clear()

    async def check_transactions(self) -> None:
        """Raise OpenTransactionError if the wait is over, and the feed has read all that it can read."""
        if not self._held or asyncio.get_running_loop().time() < self._deadline:
            return
        readable = self.offsets | self._held
        positions = self._feed.handout.positions()
        if not positions and (member := self._feed.member) is not None:  # as before its first assignment
            with explained():
                stored = await member.consumer.committed(readable)
            positions = {key: stored[key].offset if key in stored else 0 for key in readable}
        if all(at >= readable.get(partition, 0) for partition, at in positions.items()):
            await self.wait_until_stable()

    def reached(self) -> set[TopicPartition]:
        """The assigned partitions that need no further fetch."""
        positions = self._feed.consumer.fetcher.positions
        return {partition for partition, at in positions.items() if at >= self.offsets.get(partition, 0)}

    def behind(self) -> dict[TopicPartition, int]:
        """The position of each partition that the application has not read to its end; 0 if unknown."""
        positions = self._feed.handout.positions()
        return {
            partition: at
            for partition, end in self.offsets.items()
            if (at := positions.get(partition, 0)) < end
        }

    async def while_advancing[T](self, wait: Callable[[], Awaitable[T]]) -> T:
        """Await `wait`. Raises UnreachableError if no partition nears its end within the request timeout."""
        limit = self._runtime.cluster.options.request_timeout
        while True:
            before = self.behind()
            timeout = asyncio.timeout(limit)
            try:
                async with timeout:
                    return await wait()
            except TimeoutError:
                if not timeout.expired():
                    raise
            if before and self.behind() == before:
                topic, partition = min(before)
                raise UnreachableError(
                    f"No record of {topic}-{partition} has arrived for {limit:g} s. "
                    "Check that the brokers are running, or raise request_timeout_ms."
                )


class FeedUntilEnd[K, V]:
    """Fills a reader's handout with the records before the `ends`, and with no later record."""

    def __init__(self, runtime: ClientRuntime, feed: RecordFeed[K, V]) -> None:
        self.ends = EndOffsets(runtime, feed)
        self._feed = feed
        self._cluster = runtime.cluster
        self._flowing_since: float | None = None
        """The metadata's `refreshed_at`, if the latest fill has found records, and none beyond the ends."""

    async def fill(self, max_wait: float, max_records: int) -> bool:
        """Like `RecordFeed.fill`. Also returns False at the end."""
        feed = self._feed
        handout = self._feed.handout
        if feed.has_ended:
            return False
        # While records flow, the next fill needs no look at every partition.
        is_flowing = self._flowing_since == self._cluster.refreshed_at
        self._flowing_since = None
        refreshed_at = self._cluster.refreshed_at
        if not is_flowing:
            await self.ends.renew()
            feed.consumer.fetcher.hold(self.ends.reached())
        may_wait = not is_flowing and self.ends.behind()
        if not await feed.fill(min(max_wait, CHECK_INTERVAL) if may_wait else 0, max_records):
            return False
        has_surplus = handout.put_back_from(self.ends.offsets)
        if handout.ready or handout.waiting:
            self._flowing_since = None if has_surplus else refreshed_at
            return True
        if is_flowing:
            return await self.fill(max_wait, max_records)
        if await self._is_at_end():
            return False
        await self.ends.check_transactions()
        return True

    async def _is_at_end(self) -> bool:
        """Whether this reader has read its partitions, and its group has committed the other partitions."""
        behind = self.ends.behind()
        member = self._feed.member
        if member is None:
            return not behind
        assigned = member.consumer.assignment
        if member.on_assigned and not member.consumer.has_joined:  # the callback may seek
            await self._feed.fill(CHECK_INTERVAL, 0)
            return False
        if any(partition in behind for partition in assigned):
            return False
        # Members that commit after their loops would wait for each other.
        commits_later = not member.auto_commit or self._feed.handout.has_unconfirmed
        if not behind or (assigned and commits_later):
            return True
        if assigned:
            with suppress(CommitFailedError):  # the next fill joins again
                await member.commit()
        with explained():
            stored = await member.consumer.committed(behind)
        return all(
            partition in stored and stored[partition].offset >= self.ends.offsets[partition]
            for partition in behind
        )
