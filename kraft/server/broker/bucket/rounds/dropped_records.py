"""Saves the tiered records that a stale leader's log replaces in the bucket.

After an unclean election without the store, the bucket follows the new leader's log. The last catalog before
that may have the only copy of some records. So the round keeps that catalog before it stores the successor.
The newest catalog never expires, and each later expiry finds the kept copy, so no expiry comes in between.

The copy is not repacked, unlike other kept points: a damaged object must not stop the rounds.
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from kafkawire.aliases import TopicIdPartition
from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.broker.bucket.upkeep.kept_records import record_kept
from kraft.server.object_store.reading import list_catalogs
from logstore.remote.remote_log import RemoteLog
from metadata.controller.settings.tiering import is_tiered
from metadata.image import MetadataImage
from metadata.levels import Level, allows
from replication.backups.catalog import Catalog, encode_catalog
from replication.backups.kept_points import dropped_name, released_points


class DroppedRange(NamedTuple):
    """The offsets of a partition that a catalog has, and its successor lacks."""

    topic: str
    partition: int
    offset: int
    end: int


def dropped_ranges(
    before: Catalog, logs: Mapping[TopicIdPartition, RemoteLog], image: MetadataImage
) -> Iterator[DroppedRange]:
    """The tiered records of `before` that the newly uploaded `logs` replace."""
    for key, new in logs.items():
        old = before.remote_log(key)
        topic = image.topics.find(key[0])
        if old is None or topic is None or topic.mirrored is not None:
            continue
        has_only_grown = old.epochs == new.epochs and old.end_offset <= new.end_offset
        if has_only_grown or not is_tiered(image.configs.topic(topic.name)):
            continue
        kept_end = max(old.agreed_end(new.epochs, new.end_offset), new.start_offset, old.start_offset)
        if kept_end < old.end_offset:
            yield DroppedRange(topic.name, key[1], kept_end, old.end_offset)


async def keep_dropped_records(
    access: BucketAccess, calls: Calls, before: Catalog, ranges: Sequence[DroppedRange]
) -> None:
    """Keep `before` until a person releases it, and log the ranges. Raises BucketError, KafkaError."""
    if allows(access.image, Level.CHECKED_BACKUPS):
        await keep_unchanged(access, calls, before, dropped_name(before.name.number))
    for dropped in ranges:
        Events("broker").error(
            "backup.records_dropped",
            topic=dropped.topic,
            partition=dropped.partition,
            offset=dropped.offset,
            end=dropped.end,
            point=before.name.number,
        )


async def keep_unchanged(access: BucketAccess, calls: Calls, before: Catalog, name: str) -> None:
    """Keep a catalog as `name`, without repacking. Raises BucketError, KafkaError."""
    store = await access.store()
    catalogs = await list_catalogs(store, with_kept=True)
    copies = {catalog for catalog in catalogs if catalog.kept_as == name} - released_points(access.image)
    if not copies:  # a failed round may have kept the point
        copy = replace(before, name=before.name.kept_copy(access.token(), name))
        await access.late_puts.put_catalog(store, copy.name, await asyncio.to_thread(encode_catalog, copy))
        copies.add(copy.name)
        Events("broker").info("backup.kept", name=name, point=before.name.number)
    await record_kept(access, calls, store.url, *copies)
