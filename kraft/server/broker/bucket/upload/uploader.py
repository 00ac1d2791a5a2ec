"""Uploads a broker's share of a round.

1. A hold stops retention at the snapshot point's log start, since a later DeleteRecords could otherwise
   remove records that the restore point needs.
2. The logs take turns until each has reached the snapshot point, or the time is over.
3. A compacted log may also have a `renewal`: a new copy that grows over several rounds, and replaces the old
   copy when it reaches the snapshot point. Both copies share the remote segments that have not changed.
4. A log whose put has failed keeps the segments before that put.

A repair uploads a log again from its first damaged offset. Other replicas of a tiered log may have offloaded
the intact records behind the damage. So an unfinished repair of such a log must not replace the old copy. The
repair waits in the catalog as the log's `renewal`, and the next round goes on from there.
"""

import asyncio
from collections.abc import Mapping
from math import inf
from typing import Final, NamedTuple

from msgspec.structs import replace

from kafkawire.aliases import TopicIdPartition
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.upload.log_upload import LogUpload, UploadContext, leads_as_at_snapshot
from kraft.server.broker.bucket.upload.puts import Puts
from kraft.server.broker.bucket.upload.turns import UploadTurns
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import Pace, in_turns
from logstore.disk.storage import StorageError
from logstore.remote.extents import BucketError, Extent
from logstore.remote.remote_log import RemoteLog
from logstore.remote.upload.basis import has_tiered_records, is_current, needs_renewal, with_compaction_noted
from logstore.remote.upload.drafts import Drafts
from logstore.remote.upload.packing import Packer
from metadata.controller.settings.tiering import is_left_out
from metadata.levels import Level, allows
from replication.backups.names import data_name
from replication.backups.partition_snapshots import PartitionSnapshot, Uploaded
from replication.holds import RetentionHold
from replication.partition import LocalReplica

RENEWED_BYTES: Final = 64 << 20
"""Bytes that renewals may add to a round, beyond twice its new records."""
PROBLEM: Final = "upload"


class _Work(NamedTuple):
    """The uploads of one partition, and its result if they fail."""

    before: Uploaded
    upload: LogUpload | None = None
    renewal: LogUpload | None = None
    damaged_at: int | None = None


class Uploader:
    """The uploads of one broker, a round at a time."""

    def __init__(self, access: BucketAccess) -> None:
        self._access = access
        self._clock = access.base.clock
        self._turns = UploadTurns(access)
        self._lock = asyncio.Lock()
        self._found_store_full = False
        self._most_bytes = inf
        self._producer_layers: dict[Extent, bytes] = {}
        """The bytes of the producers' layers in the last round's results."""
        self._attempt: tuple[str, str, int] | None = None
        """The bucket, its catalog, and the next catalog's number in the last round."""
        self._uncommitted: dict[TopicIdPartition, RemoteLog] = {}
        """The results of that round, from which another attempt at the same catalog goes on."""
        self._repairs: dict[TopicIdPartition, tuple[int, RemoteLog]] = {}
        """The unfinished repairs of tiered logs, each with the damaged offset at which it began."""

    def has_work(self, replica: LocalReplica) -> bool:
        """Whether a snapshot point would change the remote log of a partition that this broker leads."""
        if is_left_out(self._access.image.configs.topic(replica.topic)):
            return False
        remote = self._access.remote_log(replica.key)
        log = replica.log
        return (
            remote is None
            or replica.key in self._access.damaged
            or not is_current(log.view, remote, log.start_offset, replica.high_watermark)
            or self._needs_renewal(replica, remote)
            or self._with_compaction_noted(replica, remote) is not remote
        )

    def _with_compaction_noted(self, replica: LocalReplica, remote: RemoteLog) -> RemoteLog:
        noted = with_compaction_noted(replica.log.view, remote)
        return noted if noted is remote or allows(self._access.image, Level.RECORDED_DELETIONS) else remote

    def _needs_renewal(self, replica: LocalReplica, remote: RemoteLog) -> bool:
        now_ms = self._access.base.directories.expiry.now_ms()
        # A copy from the future stems from a wrong clock, and must not put the renewal off.
        is_old = abs(now_ms - remote.began.time_ms) >= self._access.upkeep_period_ms
        return needs_renewal(replica.log.view, remote, is_old=is_old)

    async def upload(
        self, number: int, snapshots: Mapping[TopicIdPartition, PartitionSnapshot], budget_seconds: float
    ) -> Mapping[TopicIdPartition, Uploaded]:
        """The remote logs for the catalog `number`, whose predecessor is loaded.

        No segment is begun after the budget, but puts may outlast it. A partition that the result lacks
        keeps its remote log, and is behind. Failures go to `BucketAccess.note_problem`.
        """
        access = self._access
        holds: dict[LocalReplica, RetentionHold[LocalReplica]] = {}
        deadline = self._clock.monotonic() + budget_seconds
        attempt = access.image.bucket.url, access.image.bucket.catalog, number
        found = ((access.base.replicas.by_key(key), access.remote_log(key)) for key in snapshots)
        logs = {replica: remote for replica, remote in found if replica is not None and remote is not None}
        results: Mapping[TopicIdPartition, Uploaded] = {}
        try:
            for replica, remote in logs.items():
                needed = access.damaged.get(replica.key, remote.end_offset)
                holds[replica] = RetentionHold("upload", max(snapshots[replica.key].start_offset, needed))
                replica.holds.place(holds[replica])
            store = await access.store()
            async with self._lock, asyncio.TaskGroup() as group:
                if attempt != self._attempt:
                    self._attempt = attempt
                    self._uncommitted = {}
                packer = Packer(lambda: data_name(number, access.token()))
                puts = Puts(store, packer, group, is_short_of_room=self._found_store_full)
                pace = Pace(self._clock.monotonic, WorkClass.BACKGROUND)
                context = UploadContext(access, puts, pace, self._producer_layers)
                works = {
                    replica.key: self._plan(context, replica, snapshots[replica.key], remote)
                    async for replica, remote in in_turns(logs.items(), self._clock)
                }
                await self._run(context, works, deadline)
                self._found_store_full = puts.found_store_full
                results = await self._collect(works)
        except* BucketError as errors:
            access.note_problem(PROBLEM, str(errors.exceptions[0]))
        except* StorageError as errors:
            access.base.on_failure(errors.exceptions[0])
        finally:
            for replica, hold in holds.items():
                replica.holds.release(hold)
        return results

    def _plan(
        self, context: UploadContext, replica: LocalReplica, snapshot: PartitionSnapshot, committed: RemoteLog
    ) -> _Work:
        """Choose a partition's uploads: the new records, the rest of a repair, or also a renewal."""
        if not leads_as_at_snapshot(replica, snapshot):
            return _Work(Uploaded(committed, is_complete=False))
        view = replica.log.view
        damaged_at = self._access.damaged.get(replica.key)
        remote = self._uncommitted.get(replica.key, committed)
        if remote.start_offset > max(
            snapshot.start_offset, committed.start_offset
        ):  # from a later snapshot point
            remote = committed
        remote = self._with_compaction_noted(replica, remote)
        is_complete = damaged_at is None and is_current(
            view, remote, snapshot.start_offset, snapshot.end_offset
        )
        repaired_from, repair = self._repairs.get(replica.key, (None, None))
        if repair is not None and (repaired_from, repair) == (damaged_at, remote.renewal):
            resumed = LogUpload(context, replica, snapshot, repair, repair.end_offset)
            return _Work(Uploaded(remote, is_complete=False), resumed, damaged_at=damaged_at)
        self._repairs.pop(replica.key, None)
        upload = None if is_complete else LogUpload(context, replica, snapshot, remote, damaged_at)
        if not self._needs_renewal(replica, remote):
            return _Work(Uploaded(replace(remote, renewal=None), is_complete), upload, damaged_at=damaged_at)
        # Even an empty renewal goes into the catalog: it delays the purges that would restart the copy.
        renewal = remote.renewal if remote.renewal is not None and damaged_at is None else RemoteLog()
        before = Uploaded(replace(remote, renewal=renewal), is_complete)
        is_intact = damaged_at is None and not replica.log.remote_damage
        renewing = LogUpload(context, replica, snapshot, renewal, reusable=remote.spans if is_intact else ())
        return _Work(before, upload, renewing, damaged_at)

    async def _run(
        self, context: UploadContext, works: Mapping[TopicIdPartition, _Work], deadline: float
    ) -> None:
        uploads = [work.upload for work in works.values() if work.upload is not None]
        renewals = [work.renewal for work in works.values() if work.renewal is not None]
        puts = context.puts
        turns = self._turns
        turns.begin_round(works)
        size = await turns.serve(context, uploads, deadline, self._most_bytes)
        if (now := self._clock.monotonic()) < deadline:
            await turns.serve(context, renewals, (now + deadline) / 2, RENEWED_BYTES + 2 * size)
        for place in (Drafts.place, Drafts.fall_back):
            for upload in uploads + renewals:
                place(upload.drafts)
                await puts.send()
                await context.pace.pause()
            await puts.finish()
        self._access.note_problem(PROBLEM, puts.failure or min(turns.failures, default=None))
        self._limit_next_round(puts, size)

    def _limit_next_round(self, puts: Puts, size: int) -> None:
        """Leave room for the index in a store that is nearly full. `size` is the bytes of this round.

        Segments count only with their index pages and producers' state, which are put last. If the segments
        took all the room in each round, the backlog would never advance. So the next round uploads half of
        what has fitted, and the limit then doubles until it no longer binds.
        """
        if not puts.found_store_full:
            self._most_bytes = 2 * size if size >= self._most_bytes else inf
        elif puts.stored_bytes:
            self._most_bytes = puts.stored_bytes / 2

    async def _collect(self, works: Mapping[TopicIdPartition, _Work]) -> dict[TopicIdPartition, Uploaded]:
        results = {}
        layers = {}
        async for key, work in in_turns(works.items(), self._clock):
            results[key] = self._result(work)
            remote, _ = results[key]
            self._uncommitted[key] = remote
            for log in filter(None, (remote, remote.renewal)):
                for layer in log.producer_layers:
                    if layer in self._producer_layers:
                        layers[layer] = self._producer_layers[layer]
        self._producer_layers = layers
        return results

    def _result(self, work: _Work) -> Uploaded:
        """The remote log for the catalog. A repair or a renewal replaces the old copy only once finished."""
        outcome = self._outcome(work.upload)
        if outcome is not None and work.upload is not None and work.damaged_at is not None:
            replica = work.upload.replica
            previous = work.before.remote_log
            offloadable_end = min(replica.log.agreed_end(previous), work.upload.snapshot.end_offset)
            if replica.log.config.remote_storage_enable and outcome.remote_log.end_offset < offloadable_end:
                self._repairs[replica.key] = work.damaged_at, outcome.remote_log
                return Uploaded(replace(previous, renewal=outcome.remote_log), is_complete=False)
            self._repairs.pop(replica.key, None)
            if self._access.damaged.get(replica.key) == work.damaged_at:
                del self._access.damaged[replica.key]
        remote, is_complete = outcome or work.before
        if work.renewal is not None and has_tiered_records(work.renewal.replica.log.view):
            return Uploaded(replace(remote, renewal=None), is_complete)  # the copy may lack these records
        if work.renewal is None:
            return Uploaded(remote, is_complete)
        renewed = self._outcome(work.renewal)
        if renewed is not None and renewed.is_complete:
            return renewed
        renewal = work.before.remote_log.renewal if renewed is None else renewed.remote_log
        return Uploaded(replace(remote, renewal=renewal), is_complete)

    def _outcome(self, upload: LogUpload | None) -> Uploaded | None:
        if upload is None or (draft := upload.drafts.outcome) is None:
            return None
        if draft.producer_layer:
            self._producer_layers[draft.remote.producer_layers[-1]] = draft.producer_layer
        return Uploaded(draft.remote, draft.remote.end_offset == upload.snapshot.end_offset)
