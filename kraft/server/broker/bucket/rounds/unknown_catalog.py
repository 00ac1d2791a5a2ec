"""Combines the committed catalog with a newer one that this cluster has not announced.

`replication.backups.adoption` has the rule. If each catalog has tiered records that the other lacks, the
catalog that is not followed is kept until a person releases it.

The cluster may be an original that finds its clone's catalog, or a clone that finds its original's. So both
catalogs are kept, and reported until their release. A clone then cannot expire the last point of a stopped
original, and the original goes on from that kept point. Coroutines raise BucketError, KafkaError.
"""

import asyncio
import contextlib
from collections.abc import Mapping

from msgspec.structs import replace

from kafkawire.aliases import TopicIdPartition
from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.announcing import announce
from kraft.server.broker.bucket.rounds.calls import REMAINS, Calls, Remains, serving_brokers
from kraft.server.broker.bucket.rounds.dropped_records import (
    DroppedRange,
    keep_dropped_records,
    keep_unchanged,
)
from kraft.server.broker.bucket.rounds.lost_catalog import is_lost
from kraft.server.object_store.reading import list_catalogs, read_catalog
from kraft.server.object_store.secrets import split_metadata
from kraft.server.stepping.pace import in_turns
from logstore.remote.extents import DamagedObjectError, MissingObjectError, StoreFullError
from logstore.remote.remote_log import RemoteLog
from logstore.retention_policy import RetentionPolicy
from metadata.controller.commands.bucket_commands import CommitCatalog
from metadata.image import MetadataImage
from metadata.levels import Level, allows
from replication.backups import adoption, rounds
from replication.backups.catalog import Catalog, encode_catalog
from replication.backups.deleted_topics import deleted_topics
from replication.backups.kept_points import fork_name
from replication.backups.lineage import successor_mark
from replication.backups.moments import judge
from replication.backups.names import CatalogName


async def reconcile(access: BucketAccess, calls: Calls, image: MetadataImage, unknown: CatalogName) -> bool:
    """Commit a catalog that keeps the records which `unknown` lacks. False if `unknown` can be adopted."""
    if (committed := CatalogName.parse(image.bucket.catalog)) is None:
        return False
    own = await _own_catalog(access, committed)
    remains, _ = await calls.ask_each(REMAINS, dict.fromkeys(serving_brokers(image), ""))
    if own is not None and _has_offloaded_beyond(own, image, remains):
        return False
    other = await _read_unless_lost(access, str(unknown))
    Events("broker").warning("backup.forked", catalog=str(unknown), is_own_lost=own is None)
    await _keep_fork(access, calls, own, other)
    if own is None:
        return False
    other = other or replace(own, name=unknown, topics={})
    retained = await _retained_logs(access, calls, image, own, other, remains)
    if retained:
        await _commit(access, calls, image, own, other, retained)
        Events("broker").warning("backup.foreign_catalog", catalog=str(unknown), partitions=len(retained))
    return bool(retained)


async def _own_catalog(access: BucketAccess, name: CatalogName) -> Catalog | None:
    """The committed catalog, or else a kept copy of it."""
    listed = await list_catalogs(await access.store(), with_kept=True)
    for source in dict.fromkeys((name, *filter(name.is_same_point, listed))):
        if (catalog := await _read_unless_lost(access, str(source))) is not None:
            return catalog
    return None


async def _keep_fork(access: BucketAccess, calls: Calls, own: Catalog | None, other: Catalog | None) -> None:
    if allows(access.image, Level.RESTORABLE_TABLES):
        for catalog in filter(None, (own, other)):
            with contextlib.suppress(StoreFullError):  # a full store must not stop the elections
                await keep_unchanged(access, calls, catalog, fork_name(catalog.name.number))


async def _read_unless_lost(access: BucketAccess, name: str) -> Catalog | None:
    try:
        return await read_catalog(await access.store(), name)
    except MissingObjectError, DamagedObjectError:
        if not await is_lost(access, name):
            raise
        return None


def _has_offloaded_beyond(own: Catalog, image: MetadataImage, remains: Mapping[int, Remains]) -> bool:
    """Whether a disk proves that this cluster has committed later catalogs, which its metadata have lost."""
    restored = {topic.topic_id.bytes for topic, _ in image.topics.restored()}
    return any(
        key[0] not in restored and start > own.restored_log(key).end_offset
        for reply in remains.values()
        for key, start in reply.local_starts.items()
    )


async def _retained_logs(
    access: BucketAccess,
    calls: Calls,
    image: MetadataImage,
    own: Catalog,
    other: Catalog,
    remains: Mapping[int, Remains],
) -> dict[TopicIdPartition, RemoteLog]:
    """The logs of `own` that `other` must not replace. Keeps each catalog whose records are left out."""
    base = access.base
    retained = {}
    left_in_own: list[DroppedRange] = []
    left_in_other: list[DroppedRange] = []
    async for key, own_log in in_turns(own.keyed_logs(), base.clock):
        if (topic := image.topics.find(key[0])) is None:
            continue
        config = base.configuration.log_config(image, topic.name)
        policy = RetentionPolicy.of_log(config, base.directories.expiry.now_ms(), finished_end=0, by_age=True)
        other_log = other.remote_log(key) or RemoteLog()
        change = await access.finish(adoption.compare(own_log, other_log, policy), key[0])
        if not change.removes:
            continue
        # A replica that has not replied may have offloaded the added records, and would be left with a gap.
        may_need_other = change.adds and remains.keys().isdisjoint(topic.partitions[key[1]].replicas)
        if not may_need_other:
            retained[key] = own_log
        if change.adds and config.remote_storage_enable:
            ranges, log = (left_in_own, own_log) if may_need_other else (left_in_other, other_log)
            ranges.append(DroppedRange(topic.name, key[1], log.start_offset, log.end_offset))
    for catalog, ranges in ((own, left_in_own), (other, left_in_other)):
        if ranges:
            await keep_dropped_records(access, calls, catalog, ranges)
    return retained


async def _commit(
    access: BucketAccess,
    calls: Calls,
    image: MetadataImage,
    own: Catalog,
    other: Catalog,
    retained: Mapping[TopicIdPartition, RemoteLog],
) -> None:
    """Write a partial catalog beyond `other`, with the logs of `other` except for those `retained`."""
    bucket = image.bucket
    finish = access.base.turns.finish
    snapshot = await finish(judge(image, {}, ()))
    topics = await finish(
        rounds.catalog_topics(snapshot, own, lambda key: retained.get(key) or other.remote_log(key))
    )
    saved = rounds.without_pending(image, topics)
    metadata, secrets = await asyncio.to_thread(split_metadata, saved, access.secrets_key)
    time_ms = max(own.name.time_ms, other.name.time_ms) + 1
    name = CatalogName(other.name.number + 1, time_ms, successor_mark(bucket) + access.token(), False)
    deleted = deleted_topics(other, saved.topics.by_name, bucket.expired_below)
    catalog = replace(own, name=name, topics=topics, metadata=metadata, secrets=secrets, deleted=deleted)
    data = await asyncio.to_thread(encode_catalog, replace(catalog, origins=rounds.origins(image)))
    commit = CommitCatalog(
        bucket.next_number, str(name), name.number + 1, revives=True, expired_below=bucket.expired_below
    )
    store = await access.store()
    await announce(calls, image, commit)
    await access.late_puts.put_catalog(store, name, data, revives=commit.revives)
    await calls.command(commit)
