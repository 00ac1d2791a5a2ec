"""Finds a substitute for a committed catalog that is damaged or missing.

1. A broker may still have the catalog in memory.
2. Without tiered topics, the disks give a new backup.
3. An earlier catalog serves if the leaders' disks have all records beyond it.

Each coroutine raises BucketError.
"""

import asyncio
import contextlib
from collections.abc import Mapping

from kafkawire.aliases import TopicIdPartition
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Remains
from kraft.server.object_store.reading import list_catalogs, read_catalog
from logstore.remote.extents import BucketError, DamagedObjectError, MissingObjectError
from metadata.controller.settings.tiering import tiered_topics
from metadata.image import MetadataImage
from replication.backups.catalog import Catalog, encode_catalog


async def is_lost(access: BucketAccess, catalog: str) -> bool:
    """Whether a catalog is damaged, or missing in a prefix that still has its marker."""
    try:
        await read_catalog(await access.store(), catalog)
    except MissingObjectError, DamagedObjectError:
        await access.check_marker()
        await access.check_replaceable(catalog)
        return True
    return False


async def remains_of(access: BucketAccess, name: str) -> Remains:
    """This broker's reply about the lost catalog `name`."""
    if (catalog := access.catalog) is not None and str(catalog.name) == name:
        return Remains(await asyncio.to_thread(encode_catalog, catalog))
    heads: dict[TopicIdPartition, int] = {
        replica.key: replica.log.local_start_offset
        for replica in access.base.replicas
        if replica.log.has_remote_head
    }
    return Remains(local_starts=heads)


async def earlier_catalog(access: BucketAccess, image: MetadataImage) -> Catalog | None:
    """The newest catalog that can be read, and has not expired."""
    store = await access.store()
    for name in reversed(await list_catalogs(store)):
        if image.bucket.expired_below <= name.number < image.bucket.next_number:
            with contextlib.suppress(MissingObjectError, DamagedObjectError):
                return await read_catalog(store, str(name))
    return None


def check_covers(earlier: Catalog | None, image: MetadataImage, remains: Mapping[int, Remains]) -> None:
    """Raise BucketError if going on from `earlier` could leave a gap in a tiered topic."""
    lost = f"{image.bucket.catalog} is damaged or missing. Put the object back, or"
    for topic in tiered_topics(image):
        for index, partition in enumerate(topic.partitions):
            key = topic.topic_id.bytes, index
            remote = earlier.remote_log(key) if earlier else None
            end = remote.end_offset if remote else 0
            if topic.restored and not end:  # the source catalog has the records
                continue
            if partition.leader not in remains:
                raise BucketError(f"{lost} give {topic.name}-{index} a leader")
            if (start := remains[partition.leader].local_starts.get(key, 0)) > end:
                raise BucketError(f"{lost} delete the records of {topic.name}-{index} before offset {start}")
