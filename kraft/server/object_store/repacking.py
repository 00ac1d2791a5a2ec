"""Moves the extents that a catalog needs out of the objects that also contain removed records.

An object cannot be changed, and stays while any catalog needs any of its bytes. So one line of a topic that
is kept for ever would keep a deleted topic's records in their shared object. Repacking ends that:

1. `survey` finds the *mixed* objects: the catalog needs some of their bytes, but not all.
2. `RepackStep` copies each needed extent of a mixed object into an object of its own, and gives the remote
   logs that refer to the copies. No neighbour can make such an object mixed again.
3. No later catalog needs the mixed objects, so they expire with the earlier catalogs.

Each coroutine raises BucketError.
"""

import asyncio
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence, Set
from typing import Final, NamedTuple

from crc32c import crc32c
from msgspec.structs import replace

from kafkawire.aliases import Buffer, TopicIdPartition
from kraft.server.object_store.reaching import LOGS_PER_STEP
from kraft.server.object_store.reading import ReadExtent, finish_reading
from kraft.server.object_store.store import ObjectStore
from logstore.remote.erasing import remainder
from logstore.remote.extents import DamagedObjectError, Extent, MissingObjectError
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import Span, children, page_of
from logstore.remote.upload.packing import Packer
from replication.backups.catalog import Catalog, CatalogTopic
from replication.backups.names import DATA

COPIES_AT_ONCE: Final = 8
COPIES_PER_STEP: Final = 1000
BYTES_PER_STEP: Final = 64 << 20


class Survey(NamedTuple):
    """The work of one repacking."""

    mixed_objects: Set[str]
    offsets: Mapping[TopicIdPartition, Sequence[int]]
    """For each partition with work, the last offset of each span that must move, ascending."""


class _Use(NamedTuple):
    """A partition's use of an extent. `last_offset` is that of the span, and None for the producers."""

    key: TopicIdPartition
    last_offset: int | None
    extent: Extent
    is_page: bool = False
    has_removed_records: bool = False


async def survey(store: ObjectStore, read: ReadExtent, catalog: Catalog) -> Survey:
    """List the data objects, and read the catalog's index pages.

    An unfinished renewal is not moved: it will replace its log, and the next survey then finds it.
    """
    uses: dict[str, list[_Use]] = defaultdict(list)
    for number, (key, log) in enumerate(catalog.keyed_logs(), 1):
        if number % LOGS_PER_STEP == 0:
            await asyncio.sleep(0)
        for use in await _uses_of(read, key, log):
            uses[use.extent.object_name].append(use)
    mixed: set[str] = set()
    offsets: dict[TopicIdPartition, list[int]] = {}
    async for name, size in store.list(DATA):
        of_object = uses.pop(name, ())
        if of_object and _is_mixed(of_object, size):
            mixed.add(name)
            for use in of_object:
                offsets.setdefault(use.key, []).extend(() if use.last_offset is None else (use.last_offset,))
    return Survey(mixed, {key: sorted(found) for key, found in sorted(offsets.items())})


async def _uses_of(read: ReadExtent, key: TopicIdPartition, log: RemoteLog) -> list[_Use]:
    uses = [_Use(key, None, layer) for layer in log.producer_layers]
    spans = list(log.spans)
    while spans:
        span = spans.pop()
        last_offset = span.next_offset - 1
        uses.append(_Use(key, last_offset, span.content, span.height > 0, _has_removed_records(log, span)))
        if span.aborted is not None:
            uses.append(_Use(key, last_offset, span.aborted))
        if span.height:
            spans += await finish_reading(read, children(span))
    return uses


def _has_removed_records(log: RemoteLog, span: Span) -> bool:
    return not span.height and max(span.base_offset, log.erased_to) < log.start_offset


def _is_mixed(uses: Sequence[_Use], size: int) -> bool:
    """Index pages contain no records, so an object of pages counts only when half of it is waste."""
    if any(use.has_removed_records for use in uses):
        return True
    # A restored topic shares extents with its source, and a truncation may have shortened one of the two.
    longest = dict(sorted((use.extent.position, use.extent.size) for use in uses))
    needed = sum(longest.values())
    return needed < (size / 2 if all(use.is_page for use in uses) else size)


class RepackStep:
    """A bounded part of a repacking, whose new objects are for one catalog. `new_name` names them."""

    def __init__(
        self,
        store: ObjectStore,
        read: ReadExtent,
        new_name: Callable[[], str],
        most_bytes: int = BYTES_PER_STEP,
    ) -> None:
        self._store = store
        self._read = read
        self._new_name = new_name
        self._pages = Packer(new_name)
        self._slots = asyncio.Semaphore(COPIES_AT_ONCE)
        self._bytes_left = min(most_bytes, BYTES_PER_STEP)
        self._copies_left = COPIES_PER_STEP
        self._mixed: Set[str] = frozenset()
        self._put_off: dict[TopicIdPartition, list[int]] = defaultdict(list)
        self.damage: str | None = None
        """Names an extent that could not be read. Its span stays where it is."""

    async def run(
        self, work: Survey, topics: Mapping[bytes, CatalogTopic]
    ) -> tuple[dict[bytes, CatalogTopic], Survey]:
        """The topics with their new remote logs, whose objects are stored, and the work that is left."""
        self._mixed = work.mixed_objects
        partitions = {topic_id: list(topic.partitions) for topic_id, topic in topics.items()}
        waiting = [key for key in work.offsets if key[1] < len(partitions.get(key[0], ()))]
        while waiting and self._has_budget:
            keys = waiting[:COPIES_AT_ONCE]
            waiting = waiting[COPIES_AT_ONCE:]
            logs = await _all(self._log(key, partitions[key[0]][key[1]], work.offsets[key]) for key in keys)
            for (topic_id, index), log in zip(keys, logs, strict=True):
                partitions[topic_id][index] = log
        self._pages.close_all()
        for pages in self._pages.closed:
            await self._store.put(pages.name, pages.take_content())
        left = {key: sorted(offsets) for key, offsets in self._put_off.items()}
        left |= {key: list(work.offsets[key]) for key in waiting}
        moved = {key: replace(topic, partitions=tuple(partitions[key])) for key, topic in topics.items()}
        return moved, work._replace(offsets=left)

    @property
    def _has_budget(self) -> bool:
        return self._bytes_left > 0 and self._copies_left > 0

    def _spend(self, extent: Extent) -> None:
        self._bytes_left -= extent.size
        self._copies_left -= 1

    async def _log(self, key: TopicIdPartition, log: RemoteLog, offsets: Sequence[int]) -> RemoteLog:
        erased_to = log.erased_to

        async def move(span: Span) -> Span:
            nonlocal erased_to
            marked = offsets[bisect_left(offsets, span.base_offset) : bisect_left(offsets, span.next_offset)]
            if not marked or span.next_offset <= log.start_offset:
                return span
            if not self._has_budget:
                self._put_off[key] += marked
                return span
            try:
                if span.height:
                    return await move_page(span)
                if span.content.object_name not in self._mixed:  # the leader has replaced the span
                    return span
                is_first = _has_removed_records(log, span)
                moved = await self._segment(span, log.start_offset if is_first else None)
            except (DamagedObjectError, MissingObjectError) as error:
                self.damage = str(error)
                return span
            if is_first:
                erased_to = log.start_offset
            return moved

        async def move_page(page: Span) -> Span:
            old = await finish_reading(self._read, children(page))
            new = await move_all(old)
            is_unchanged = new == old and page.content.object_name not in self._mixed
            return page if is_unchanged else page_of(new, self._pages.add_page)

        async def move_all(spans: Sequence[Span]) -> tuple[Span, ...]:
            """Pages go one by one, so that a step reaches some segments however deep the index is."""
            if any(span.height for span in spans):
                return tuple([await move(span) for span in spans])
            return tuple(await _all(map(move, spans)))

        spans = await move_all(log.spans)
        layers = [await self._layer(layer) for layer in log.producer_layers]
        return replace(log.with_producer_layers(layers), spans=spans, erased_to=erased_to)

    async def _layer(self, layer: Extent) -> Extent:
        if layer.object_name not in self._mixed:
            return layer
        self._spend(layer)
        try:
            async with self._slots:
                return (await self._put(await self._read(layer), b""))[0]
        except (DamagedObjectError, MissingObjectError) as error:
            self.damage = str(error)
            return layer

    async def _segment(self, span: Span, start: int | None) -> Span:
        """A copy of a remote segment, with only the records from `start` on if that is given."""
        self._spend(span.content)
        async with self._slots:
            batches = await self._read(span.content)
            aborted = b"" if span.aborted is None else await self._read(span.aborted)
            if start is not None:
                rest = await asyncio.to_thread(remainder, span, batches, aborted, start)
                batches = rest.batches
                aborted = rest.aborted
                span = replace(
                    span,
                    base_offset=rest.base_offset,
                    size=len(batches),
                    max_timestamp=rest.max_timestamp,
                    aborted_from=rest.aborted_from,
                )
            content, index = await self._put(batches, aborted)
        return replace(span, content=content, aborted=index)

    async def _put(self, content: Buffer, index: Buffer) -> tuple[Extent, Extent | None]:
        name = self._new_name()
        await self._store.put(name, b"".join((content, index)) if index else content)
        index_extent = Extent(name, len(content), len(index), crc32c(index)) if index else None
        return Extent(name, 0, len(content), crc32c(content)), index_extent


async def _all[T](jobs: Iterable[Awaitable[T]]) -> list[T]:
    """The results of concurrent jobs. An error is raised only when all jobs have ended."""
    results = []
    for result in await asyncio.gather(*jobs, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
        results.append(result)
    return results
