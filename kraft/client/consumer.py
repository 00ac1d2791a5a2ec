"""A consumer of manually assigned partitions. `group_consumer` has the consumer for groups."""

import asyncio
from collections.abc import Iterable, Mapping
from types import TracebackType
from typing import Self

from kraft.client.bell import Bell
from kraft.client.cluster import ClusterClient
from kraft.client.consuming.fetcher import Fetched, Fetcher, FetchOptions
from kraft.client.consuming.offset_lookup import EARLIEST, LATEST, Found, OffsetLookup, TopicPartition

__all__ = ["EARLIEST", "LATEST", "Consumer", "ConsumerOptions", "Fetched", "TopicPartition"]

ConsumerOptions = FetchOptions


class Consumer:
    """Reads assigned partitions from given offsets; an async context manager."""

    def __init__(self, cluster: ClusterClient, options: ConsumerOptions | None = None) -> None:
        self.cluster = cluster
        self.options = options or ConsumerOptions()
        self._bell = Bell()
        self._closed = False
        self.fetcher = Fetcher(cluster, self.options, self._bell)
        self._lookup = OffsetLookup(cluster, self.options.stall, committed_only=self.options.committed_only)

    async def __aenter__(self) -> Self:
        self._closed = False
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """Stop fetching, and end a waiting `poll`."""
        self._closed = True
        self._bell.ring()
        await self.fetcher.close()

    @property
    def positions(self) -> dict[TopicPartition, int]:
        """The next offset of each assigned partition."""
        return self.fetcher.positions

    def assign(self, positions: Mapping[TopicPartition, int]) -> None:
        """Read these partitions, from these offsets, and no others."""
        self.fetcher.assign({partition: Found(offset) for partition, offset in positions.items()})

    def seek(self, partition: TopicPartition, offset: int) -> None:
        """Continue at `offset`, and discard records fetched from the previous position."""
        self.fetcher.seek(partition, offset)

    async def poll(self, max_wait: float | None = None, max_records: int | None = None) -> list[Fetched]:
        """Return up to `max_records` records, or an empty list after `max_wait` seconds without any.

        `max_wait` defaults to the options' value. Partitions without a reachable leader are retried in the
        next call. Fatal errors raise KafkaError. Without `reset`, OFFSET_OUT_OF_RANGE (including
        TruncatedError) is fatal: call `seek` to continue.
        """
        await asyncio.sleep(0)  # lets the event loop run, even if the caller never yields
        until = asyncio.get_running_loop().time() + (self.options.max_wait if max_wait is None else max_wait)
        fetcher = self.fetcher
        while not self._closed:
            self._before_fetching()
            if fetched := fetcher.poll(max_records):
                return fetched
            if not await self._bell.wait(until):
                break
        return []

    def _before_fetching(self) -> None:
        """Let a subclass change the assignment."""

    async def offsets(
        self, partitions: Iterable[TopicPartition], timestamp: int
    ) -> dict[TopicPartition, int]:
        """The first offset at or after `timestamp` (ms), or EARLIEST or LATEST; -1 where there is none."""
        found = await self._lookup.by_time(partitions, timestamp)
        return {partition: position.offset for partition, position in found.items()}
