"""Compares the bucket with the newest catalog. Each coroutine raises BucketError if the store fails.

A scan costs a listing and the index pages. The listing shows each object that is missing or truncated. Only
a download shows a changed bit, so a scan can also download a range of the backup's bytes.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Container, Mapping
from contextlib import aclosing
from uuid import UUID

from msgspec.structs import replace

from kafkawire.aliases import Buffer, TopicIdPartition
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.object_store.owners import MissingMarkerError
from kraft.server.object_store.reading import ReadExtent, read_catalog
from kraft.server.object_store.verification import BAD_OBJECT, Fault, Piece, check_piece, pieces_of_log
from kraft.server.stepping.pace import in_turns
from logstore.remote.extents import BucketError, Extent
from logstore.remote.remote_log import RemoteLog
from metadata.bucket_damage import bucket_wide_damage
from metadata.records import BucketDamage
from replication.backups.catalog import Catalog
from replication.backups.names import DATA, data_number
from replication.backups.rounds import origins


async def check_catalogs(access: BucketAccess, calls: Calls) -> list[BucketDamage]:
    """Check the marker, the newest catalog and the newest restore point. Also raises KafkaError."""
    bucket = access.image.bucket
    try:
        await access.check_marker()
    except MissingMarkerError as error:
        return [bucket_wide_damage("", str(error))]
    for name in dict.fromkeys(filter(None, (bucket.catalog, bucket.restore_point))):
        try:
            await read_catalog(await access.open(bucket.url), name)
        except BAD_OBJECT as error:
            finding = bucket_wide_damage(name, str(error))
            current = (await calls.confirmed_image()).bucket  # an older catalog may have expired
            if name == current.catalog:
                return [finding]
            if name == current.restore_point:  # a later, partial catalog still vouches for the records
                return [replace(finding, end_offset=0)]
    return []


async def scan_objects(
    access: BucketAccess, *, downloaded: range = range(0), suspects: Container[str] = ()
) -> AsyncGenerator[list[BucketDamage]]:
    """Yield the findings of each damaged partition.

    `downloaded` counts bytes of records, with all logs back to back. The scan downloads the segments that
    begin in this range, and those in the `suspects`.
    """
    catalog = await access.current_catalog()
    if catalog is None:
        return
    scan = _Scan(access, await _list_sizes(access), catalog.name.number, downloaded, suspects)
    async for key, log in _current_logs(access, catalog):
        if findings := await scan.check_log(key, log):
            yield findings


async def _current_logs(
    access: BucketAccess, catalog: Catalog
) -> AsyncIterator[tuple[TopicIdPartition, RemoteLog]]:
    topics = sorted(catalog.topics.items())
    keys = ((topic_id, index) for topic_id, topic in topics for index in range(len(topic.partitions)))
    async for key in in_turns(keys, access.base.clock):
        # A scan may take long, and meanwhile the objects of its first catalog may expire.
        if (log := (access.catalog or catalog).remote_log(key)) is not None:
            yield key, log


async def scan_for_objects(access: BucketAccess, names: Container[str]) -> None:
    """Report the damage of each log that needs one of these objects. This scan lists nothing.

    An origin that fails hides the index pages of its own topics. The copying reports that failure, which must
    not delay the repair of other topics.
    """
    catalog = await access.current_catalog()
    if catalog is None:
        return
    scan = _Scan(access, {}, -1, range(0), names)  # each object counts as newer than the listing
    async for key, log in _current_logs(access, catalog):
        try:
            access.damage.report(await scan.check_log(key, log))
        except BucketError:
            topic = access.image.topics.find(key[0])
            if topic is None or topic.restored is None:
                raise


async def scan_restored_logs(
    access: BucketAccess, logs: Mapping[TopicIdPartition, RemoteLog], number: int
) -> None:
    """Report the damage of those logs of the coming catalog `number` that share the objects of another topic.

    A tiered topic that is restored alone takes over the objects of an older point, unread. The known damage
    of these objects is listed under the source's id, and ends when the source has been uploaded again.
    """
    sharing = {
        topic.topic_id.bytes
        for topic, restored in access.image.topics.restored()
        if restored.needs_objects and restored.source_topic_id != topic.topic_id
    }
    keys = [key for key in logs if key[0] in sharing]
    if not keys:
        return
    suspects = {entry.object_name for entry in access.damage.entries}
    scan = _Scan(access, await _list_sizes(access), number, range(0), suspects)
    async for key in in_turns(keys, access.base.clock):
        access.damage.report(await scan.check_log(key, logs[key]))


async def _list_sizes(access: BucketAccess) -> dict[str, int]:
    sizes: dict[str, int] = {}
    for url in (*origins(access.image), access.image.bucket.url):  # the own copy is read first, so it counts
        async for name, size in (await access.open(url)).list(DATA):
            sizes[name] = size
    return sizes


class _Scan:
    """`sizes` is a listing that began after the uploads for the catalog `listed_number`."""

    def __init__(
        self,
        access: BucketAccess,
        sizes: dict[str, int],
        listed_number: int,
        downloaded: range,
        suspects: Container[str],
    ) -> None:
        self._access = access
        self._sizes = sizes
        self._listed_number = listed_number
        self._downloaded = downloaded
        self._suspects = suspects
        self._position = 0

    async def check_log(self, key: TopicIdPartition, log: RemoteLog) -> list[BucketDamage]:
        read = _reader(self._access, key)
        faults = []
        async with aclosing(pieces_of_log(log, read)) as pieces:
            async for piece in pieces:
                is_sampled = self._position in self._downloaded
                self._position += piece.span.size if piece.span else 0
                if is_sampled or piece.page_fault or any(map(self._looks_bad, piece.extents)):
                    faults += await check_piece(piece, read, self._access.image.bucket.catalog)
        return [BucketDamage(UUID(bytes=key[0]), key[1], *fault) for fault in faults]

    def _looks_bad(self, extent: Extent) -> bool:
        """Whether the extent needs a read. Only the read decides, since objects may move during a listing."""
        name = extent.object_name
        if name in self._suspects:
            return True
        if name in self._sizes:
            return self._sizes[name] < extent.position + extent.size
        is_newer_than_listing = (data_number(name) or 0) > self._listed_number
        return not is_newer_than_listing


async def first_fault(
    access: BucketAccess, key: TopicIdPartition, log: RemoteLog, offsets: range, *, not_before: int = 0
) -> Fault | None:
    """Download the segments of a range until one is bad. Skips segments that begin below `not_before`."""
    read = _reader(access, key)
    is_first = True
    async with aclosing(pieces_of_log(log, read, offsets.start)) as pieces:
        async for found in pieces:
            # The range may begin inside the first segment, which is no overlap of two segments.
            piece = found._replace(reached=min(found.reached, found.start_offset)) if is_first else found
            is_first = False
            if min(piece.reached, piece.start_offset) >= offsets.stop:
                break
            if piece.start_offset >= not_before:
                for fault in await check_piece(piece, read, access.image.bucket.catalog):
                    return fault
    return None


async def producers_fault(access: BucketAccess, key: TopicIdPartition, log: RemoteLog) -> Fault | None:
    """Download the state of a log's producers."""
    faults = await check_piece(Piece(log, log.end_offset), _reader(access, key), access.image.bucket.catalog)
    return faults[0] if faults else None


def _reader(access: BucketAccess, key: TopicIdPartition) -> ReadExtent:
    async def read(extent: Extent) -> Buffer:
        return await access.read(extent, key[0], suspects_bad_object=False)

    return read
