"""One run of the local retention of tiered topics; see `logstore.remote.offloading`."""

from functools import partial

from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.disks.durability import SEGMENTS_AT_ONCE, remove_segments
from kraft.server.broker.disks.log_syncs import LogSyncs
from kraft.server.stepping.loading import when_at_hand
from kraft.server.stepping.pace import in_turns
from logstore.busy import Busy
from logstore.remote.offloading import DueSegments
from logstore.segments.loads import Load
from replication.partition import LocalReplica
from replication.tiers.limits import offloadable_end


async def offload_segments(access: BucketAccess, syncs: LogSyncs) -> None:
    """Remove the due segments of all replicas. The run makes no request. Raises StorageError."""
    base = access.base
    due: dict[LocalReplica, DueSegments] = {}
    async for replica in in_turns(
        (replica for replica in base.replicas if replica.log.config.offloads), base.clock
    ):
        found: DueSegments | None = await when_at_hand(partial(_choose, access, replica))
        if found is not None:
            due[replica] = found
    # No power loss needs this sync: an offload ends at the recovery point, which the sync only raises.
    await syncs.sync(due)
    for replica, segments in due.items():
        if removed := await remove_segments(replica, partial(_offload_some, access, replica, segments)):
            Events("log").info(
                "log.offloaded",
                topic=replica.topic,
                partition=replica.index,
                segments=removed,
                local_start=replica.log.local_start_offset,
            )


def _offload_some(access: BucketAccess, replica: LocalReplica, due: DueSegments) -> int | Busy:
    return replica.log.offload(due, _limit(access, replica), SEGMENTS_AT_ONCE)


def _limit(access: BucketAccess, replica: LocalReplica) -> int:
    """The offset below which records may leave the disk. No hold counts: dead letters read the bucket."""
    if access.base.replicas.by_key(replica.key) is not replica or replica.log.failed is not None:
        return 0
    return 0 if access.may_have_dropped(replica.key[0]) else offloadable_end(replica)


def _choose(access: BucketAccess, replica: LocalReplica) -> DueSegments | Busy | Load | None:
    log = replica.log
    directories = access.base.directories
    if not (limit := _limit(access, replica)):
        return None
    is_tight = directories.reserve.volume_of(log.directory).is_tight
    if not is_tight:  # as in Kafka, an open transaction stays on the disk
        limit = min(limit, log.last_stable_offset(replica.high_watermark))
    choose = partial(log.close_due_segments, limit, directories.expiry.now_ms(), urgently=is_tight)
    return log.loads.attempt("local retention", choose)
