"""Runs the steps of one log's upload, while the replica still leads in the epoch of the snapshot point."""

import contextlib
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.upload.puts import Puts
from kraft.server.stepping.disk_threads import in_disk_thread
from kraft.server.stepping.pace import Pace
from kraft.server.stepping.runner import StepPolicy, run_steps
from logstore.producers.producers import ProducerStates
from logstore.producers.snapshots import decode_snapshot
from logstore.remote.extents import DamagedObjectError, Extent, MissingObjectError, Reading
from logstore.remote.producer_layers import merge_layers
from logstore.remote.remote_log import CopyBegin, RemoteLog
from logstore.remote.spans import Span, segments_from, without_head
from logstore.remote.upload.basis import (
    OvertakenError,
    agreed_end,
    bridged,
    checksum_before,
    has_other_history,
    kept_end,
    trimmed,
)
from logstore.remote.upload.drafts import Drafts
from logstore.remote.upload.growth import Growth
from logstore.remote.upload.local_reads import producers_at
from logstore.remote.upload.reuse import SPANS_AHEAD
from logstore.steps import LogSteps, guarded
from metadata.levels import Level, allows
from replication.backups.partition_snapshots import PartitionSnapshot
from replication.leader import LeaderRole
from replication.partition import LocalReplica

_DECODED_AT_ONCE: Final = 32 << 10
"""Bytes of a producer snapshot that the event loop decodes."""


class UploadContext(NamedTuple):
    """The objects that all of a broker's uploads in one round share.

    `producer_layers` has the bytes of the recently stored layers of the producers' state.
    """

    access: BucketAccess
    puts: Puts
    pace: Pace
    producer_layers: Mapping[Extent, bytes]


def leads_as_at_snapshot(replica: LocalReplica, snapshot: PartitionSnapshot) -> bool:
    """Whether the log still has the records of the snapshot point.

    A leader never truncates its log, and a deleted replica ceases to lead. So an unchanged role proves it.
    """
    log = replica.log
    role = replica.role
    is_same_epoch = role.epoch == snapshot.leader_epoch and log.latest_epoch >= 0
    return isinstance(role, LeaderRole) and is_same_epoch and log.failed is None


class LogUpload:
    """Extends the remote log `previous` up to the snapshot point, one remote segment at a time.

    With `damaged_at`, the bucket's copy is damaged from that offset on, and is uploaded again from there.
    A renewal gets the index of the copy that it replaces as `reusable`.
    """

    def __init__(
        self,
        context: UploadContext,
        replica: LocalReplica,
        snapshot: PartitionSnapshot,
        previous: RemoteLog,
        damaged_at: int | None = None,
        reusable: Sequence[Span] = (),
    ) -> None:
        self._context = context
        self._view = replica.log.view
        self._previous = previous
        self._reusable = reusable
        self._growth: Growth | None = None
        self.replica = replica
        self.snapshot = snapshot
        self.damaged_at = damaged_at
        self.drafts = Drafts(context.puts.packer, context.puts.stored)
        self.is_done = False

    async def advance(self, most_bytes: int) -> int:
        """Add a remote segment to `drafts`, and return its size.

        Raises OvertakenError, BucketError, StorageError, and KafkaError if the local log is damaged.
        """
        if self._growth is None:
            self._growth = await self._begin()
            if self._only_drops_head(self._growth.remote):
                self.drafts.add(await self._run(self._growth.draft()), None)
        growth = self._growth
        span = None
        new_object = None
        if growth.remote.end_offset < self.snapshot.end_offset:
            old = await self._old_segments(growth.remote.end_offset)
            span = await self._run(growth.add_segment(self._context.puts.packer, most_bytes, old))
            if span is not None and all(span.content != old_span.content for old_span in old):
                new_object = span.content.object_name
        self.drafts.add(await self._run(growth.draft()), new_object)
        if growth.remote.end_offset == self.snapshot.end_offset:
            self.is_done = True
            self._growth = None
        return 0 if span is None else span.size

    async def _old_segments(self, offset: int) -> list[Span]:
        """The next reusable remote segments. A renewal does without them if their index is damaged."""
        if self._reusable:
            try:
                return await self._read(segments_from(self._reusable, offset, SPANS_AHEAD))
            except DamagedObjectError, MissingObjectError:
                self._reusable = ()
        return []

    def _only_drops_head(self, remote: RemoteLog) -> bool:
        """Whether `remote` is the previous log with a later start, and has work ahead.

        Such a log is worth a draft of its own. A full bucket takes no new segment, and gets room only from a
        catalog that drops the records which retention has deleted.
        """
        previous = self._previous
        has_later_start = bool(previous.spans) and remote.start_offset > previous.start_offset
        keeps_end = previous.end_offset <= remote.end_offset < self.snapshot.end_offset
        return has_later_start and keeps_end and self.damaged_at is None

    async def _begin(self) -> Growth:
        view = self._view
        start = self.snapshot.start_offset
        end = self.snapshot.end_offset
        remote = await self._read(trimmed(view, self._previous, start, await self._kept_end()))
        with contextlib.suppress(DamagedObjectError, MissingObjectError):  # such a page expires later
            remote = replace(remote, spans=await self._read(without_head(remote.spans, remote.start_offset)))
        remote = bridged(view, remote, start)
        if remote.end_offset > end:  # a later snapshot point is in the catalog
            raise OvertakenError
        if not remote.spans:
            now_ms = self._context.access.base.directories.expiry.now_ms()
            remote = replace(remote, began=CopyBegin(now_ms, view.compacted_to, view.purged_to))
        if view.compacts and allows(self._context.access.image, Level.RECORDED_DELETIONS):
            remote = replace(remote, trails_compaction=True)
        producers = await self._producers(remote)
        self._check()
        may_add_layer = self.damaged_at is None and allows(self._context.access.image, Level.CHECKED_BACKUPS)
        return Growth(view, remote, producers, end, self._known_layers(remote) if may_add_layer else {})

    def _known_layers(self, remote: RemoteLog) -> dict[Extent, bytes]:
        """The layers of the producers' state with their bytes. Empty unless this broker has all of them."""
        known = self._context.producer_layers
        has_all = all(layer in known for layer in remote.producer_layers)
        return {layer: known[layer] for layer in remote.producer_layers} if has_all else {}

    async def _kept_end(self) -> int:
        """The offset up to which the previous remote log is intact, and has the records of this log."""
        self._check()
        view = self._view
        previous = self._previous
        agreed = agreed_end(view, previous, self.snapshot.start_offset)
        trusted_end = previous.end_offset if self.damaged_at is None else self.damaged_at
        compared = min(agreed, trusted_end)
        try:
            checksum = await self._read(checksum_before(previous, compared))
        except DamagedObjectError, MissingObjectError:
            if self.damaged_at is None:
                raise
            checksum = None  # a repair must not need what is missing
        compare = partial(has_other_history, view, compared, checksum)
        is_foreign = await self._run(self.replica.log.loads.in_steps(compare))
        return kept_end(view, previous, agreed, 0 if is_foreign else trusted_end)

    async def _read[T](self, reading: Reading[T]) -> T:
        return await self._context.access.finish(reading, self.replica.key[0])

    async def _producers(self, remote: RemoteLog) -> ProducerStates:
        """The state at the end of `remote`. A new leader prefers its own log, which costs no request."""
        offset = remote.end_offset
        local = partial(producers_at, self._view, offset)
        is_stored_state_void = not remote.spans or offset != self._previous.end_offset
        if is_stored_state_void or self.damaged_at is not None:
            states = await self._run(local())
            if states.incomplete:
                raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"a batch before offset {offset} is damaged")
            return states
        if remote.producers is None:
            return ProducerStates()
        layers = list(self._known_layers(remote).values())
        # Compaction may have removed the local batches of a transaction that is open in the bucket.
        if not layers and remote.undecided_from is None:
            states = await self._run(local())
            if not states.incomplete and states.first_undecided() is None:
                return states
        layers = layers or await self._context.access.read_producer_layers(remote, self.replica.key[0])

        def decode() -> ProducerStates:
            return ProducerStates(decode_snapshot(merge_layers(layers)))

        return decode() if sum(map(len, layers)) <= _DECODED_AT_ONCE else await in_disk_thread(decode)

    def _check(self) -> None:
        if not leads_as_at_snapshot(self.replica, self.snapshot):
            raise OvertakenError

    async def _run[T](self, steps: LogSteps[T]) -> T:
        with contextlib.closing(guarded(steps, self._check)) as checked:
            return await run_steps(checked, _Paced(self._context.pace))


class _Paced(StepPolicy):
    """All uploads of a round share one turn in each pass of the event loop."""

    def __init__(self, pace: Pace) -> None:
        self._pace = pace

    async def pause(self) -> None:
        await self._pace.pause()
