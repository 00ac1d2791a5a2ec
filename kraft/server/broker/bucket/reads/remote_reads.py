"""Runs the requests of the cache of remote reads. No client's timeout cancels a request."""

import asyncio
from functools import partial

from kafkawire.aliases import Buffer, TopicIdPartition
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.reads.problems import ReadProblems
from kraft.server.broker.part import Part
from logstore.log import Log
from logstore.remote.extents import BucketError
from logstore.remote.reads.cache import ExtentRequest
from logstore.remote.reads.cached_segment import find_batches
from logstore.remote.reads.read_cache import ReadCache
from logstore.remote.reads.reader import RemoteReader
from metadata.configs.remote_read_keys import (
    CACHE_BYTES,
    CONCURRENT_READS,
    FETCH_RATE,
    LEAST_CACHE_BYTES,
    effective,
)
from metadata.configs.types import LONG_MAX
from metadata.image import MetadataImage
from replication.fetches.throttles import ByteBudget


class RemoteReads(Part):
    """`requests`, `errors` and `bytes` count the reads of the bucket that readers of records have caused."""

    def __init__(self, access: BucketAccess) -> None:
        self.requests = 0
        self.errors = 0
        self.bytes = 0
        self._access = access
        self._now = access.base.clock.monotonic
        self._has_work = asyncio.Event()
        self._budget = ByteBudget()
        self._problems = ReadProblems(partial(access.note_problem, delays_backup=False), self._now)
        self.cache = ReadCache(0, self._has_work.set, self._problems.failed)
        self.metadata_received(access.image)
        self.tick(self._now())

    def reader(self, log: Log, key: TopicIdPartition) -> RemoteReader:
        """See `PendingWork.remote_reader`."""
        return RemoteReader(self.cache, log, key)

    def metadata_received(self, image: MetadataImage) -> None:
        """See `Part`."""
        current = partial(self._access.base.configuration.current, image)
        self._rate = effective(FETCH_RATE, current(FETCH_RATE))
        self._concurrency = effective(CONCURRENT_READS, current(CONCURRENT_READS))
        cache_bytes = self._access.base.configuration.current_budget(image, CACHE_BYTES)
        self.cache.resize(max(cache_bytes, LEAST_CACHE_BYTES))

    def tick(self, now: float) -> None:
        """See `Part`."""
        self.cache.tick(now)
        self._problems.expire()

    async def run(self) -> None:
        """See `Part`."""
        async with asyncio.TaskGroup() as tasks:
            while True:
                await self._has_work.wait()
                self._has_work.clear()
                while request := self.cache.indexes.next_request(self._concurrency):
                    tasks.create_task(self._load_index(request))
                while self._has_budget() and (request := self.cache.segments.next_request(self._concurrency)):
                    self._budget.spend(request.extent.size, self._rate, self._now())
                    tasks.create_task(self._load_segment(request))

    def _has_budget(self) -> bool:
        return self._rate == LONG_MAX or not self._budget.is_overdrawn(self._rate, self._now())

    async def _load_index(self, request: ExtentRequest) -> None:
        try:
            # A copy, since a small response may lie in a large buffer of the store's client.
            self.cache.indexes.end(request, bytes(await self._read(request)))
        except BucketError as error:
            self.cache.indexes.end(request, self._counted(error))

    async def _load_segment(self, request: ExtentRequest) -> None:
        try:
            steps = find_batches(request.extent, await self._read(request))
            self.cache.segments.end(request, await self._access.base.turns.finish(steps))
        except BucketError as error:
            self.cache.segments.end(request, self._counted(error))

    async def _read(self, request: ExtentRequest) -> Buffer:
        self.requests += 1
        data = await self._access.read(request.extent, request.topic_id)
        self.bytes += len(data)
        self._problems.succeeded(request.extent)
        return data

    def _counted(self, error: BucketError) -> BucketError:
        """The error without its traceback, which may have the bytes of a segment."""
        self.errors += 1
        error.__cause__ = None
        error.__context__ = None
        return error.with_traceback(None)
