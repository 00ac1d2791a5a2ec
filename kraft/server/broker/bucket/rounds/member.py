"""A broker's answers to the backup coordinator."""

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import Final

import msgspec

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.steps import Steps
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import (
    HOLD,
    POLL,
    RELEASE,
    REMAINS,
    UPLOAD,
    Calls,
    Hold,
    Poll,
    Polled,
    Upload,
    Uploads,
)
from kraft.server.broker.bucket.rounds.hold import WatermarkHold
from kraft.server.broker.bucket.rounds.lost_catalog import remains_of
from kraft.server.broker.bucket.upload.uploader import PROBLEM, Uploader
from kraft.server.broker.part import Part
from metadata.delta import MetadataDelta
from replication.backups.moments import Moment, Notes
from replication.backups.partition_snapshots import Uploaded
from replication.leader import LeaderRole
from replication.partition import LocalReplica

UPLOAD_BUDGET: Final = 25.0
"""Seconds after which a round's upload ends, so that its progress counts."""
COMMIT_PAUSES: Final = (0.01, 0.04, 0.15, 0.3)
"""Seconds between the looks at records that were acknowledged with acks=1, and are not committed yet."""


class RoundMember(Part):
    """Reports changes, holds and uploads."""

    def __init__(self, access: BucketAccess, calls: Calls, uploader: Uploader) -> None:
        self._access = access
        self._base = access.base
        self._calls = calls
        self._uploader = uploader
        self._uploading = asyncio.Lock()
        self._hold = WatermarkHold(self._base.replicas, self._base.clock)
        self._ticket = ""
        self._log_ends: list[tuple[LocalReplica, int, int]] = []
        """The uncommitted replicas at the ticket's first poll, each with its leader epoch and log end."""
        calls.serve(POLL, self._poll)
        calls.serve(HOLD, self._begin_hold)
        calls.serve(RELEASE, self._release)
        calls.serve(UPLOAD, self._upload)
        calls.serve(REMAINS, partial(remains_of, access))

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """See `Part`."""
        self._forget_failure(delta.old.bucket.url)

    def _forget_failure(self, url: str) -> None:
        if url != self._access.image.bucket.url:
            self._access.note_problem(PROBLEM, None)

    async def close(self) -> None:
        """See `Part`."""
        self._hold.end()

    async def _poll(self, poll: Poll) -> Polled:
        base = self._base
        await self._calls.image_from(poll.offset)
        await self._access.current_catalog()
        uncommitted = await self._await_commits(poll.ticket) if poll.ticket else []
        notes = await base.turns.finish(Moment(base.replicas).notes())
        has_work = await base.turns.finish(self._has_work(notes))
        if not has_work:  # the failed partitions may have moved, or were deleted
            self._access.note_problem(PROBLEM, None)
        now_ms = base.directories.expiry.now_ms()
        return Polled(has_work, notes, uncommitted, now_ms, bool(self._access.secrets_key))

    async def _await_commits(self, ticket: str) -> list[TopicIdPartition]:
        """Wait a little until the log ends of the ticket's first poll are committed. Returns the laggards.

        With acks=1 a record is acknowledged before its commit, and a requested point must have it too.
        """
        if ticket != self._ticket:
            self._ticket = ticket
            self._log_ends = [
                (replica, replica.leader_epoch, replica.log.end_offset)
                for replica in self._base.replicas
                if isinstance(replica.role, LeaderRole)
                and replica.high_watermark < replica.log.end_offset
                and replica.settings.has_bucket
            ]
        for pause in COMMIT_PAUSES:
            if self._log_ends:
                await asyncio.sleep(pause)
            # A later leader reports no offsets until it has committed all that has survived the election.
            self._log_ends = [
                (replica, epoch, end)
                for replica, epoch, end in self._log_ends
                if isinstance(replica.role, LeaderRole)
                and replica.leader_epoch == epoch
                and replica.high_watermark < end
            ]
        return [replica.key for replica, _, _ in self._log_ends]

    def _has_work(self, notes: Notes) -> Steps[bool]:
        for key, snapshot in notes.partitions.items():
            replica = self._base.replicas.by_key(key)
            if replica is None:
                return True
            has_new_epoch = replica.leader_epoch != snapshot.leader_epoch
            if has_new_epoch or self._uploader.has_work(replica):
                return True
            yield
        return False

    async def _begin_hold(self, hold: Hold) -> int:
        return self._hold.begin(hold.token, hold.limit).image.offset

    async def _release(self, token: str) -> Notes:
        moment = self._hold.release(token)
        await asyncio.sleep(0)  # the released responses leave first
        return await self._base.turns.finish(moment.notes())

    async def _upload(self, upload: Upload) -> Uploads:
        async with self._uploading:
            await self._access.current_catalog()
            if self._access.image.bucket.next_number != upload.number:
                raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "another round has ended meanwhile")
            url = self._access.image.bucket.url
            uploaded = await self._uploader.upload(upload.number, upload.partitions, UPLOAD_BUDGET)
            self._forget_failure(url)
        return await self._base.turns.finish(self._changes(upload, uploaded))

    def _changes(self, upload: Upload, uploaded: Mapping[TopicIdPartition, Uploaded]) -> Steps[Uploads]:
        changes = Uploads()
        catalog = self._access.catalog
        for key in upload.partitions:
            found = uploaded.get(key)
            if found is None or not found.is_complete:
                changes.unfinished.append(key)
            if found is not None and (catalog is None or found.remote_log != catalog.remote_log(key)):
                changes.logs[key] = msgspec.msgpack.encode(found.remote_log)
            yield
        return changes
