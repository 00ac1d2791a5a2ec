"""Shortens a log at its end: truncates it, empties it, or lets it begin at another offset.

Each operation has two parts. The first part runs at once on a log without queued changes. It changes the
log's state, and renames the files of dropped segments. The second part is a queued BARRIER change, which
makes the result durable before any new batch is written. Without that barrier, a power loss could leave new
batches in front of old ones, or bring back a dropped segment behind a shorter log.

All functions raise StorageError, which fails the log.
"""

import contextlib
from collections.abc import Callable

from kafkawire.records import BatchHeader
from logstore.busy import Busy
from logstore.changes import Change, ChangeKind
from logstore.checkpoints import LEADER_EPOCHS, epochs_text
from logstore.content import LogContent
from logstore.disk.storage import DirectoryNames, StorageError, StorageFullError
from logstore.epochs import NO_EPOCH, EpochCache
from logstore.invariants import violated
from logstore.manifest import Listing
from logstore.producers.producers import ProducerStates
from logstore.recovery.state import ProducerReplay
from logstore.remote.remote_log import RemoteLog
from logstore.segments.damage import Damage, add_damage
from logstore.segments.segment import Segment
from logstore.segments.segment_files import FileSync
from logstore.segments.walk import Batch, LogFacts, walk_here
from logstore.steps import run


def truncate(content: LogContent, offset: int, *, keeps_holes: bool) -> Busy | None:
    """Remove the batch that contains `offset`, all later batches, and the state derived from them.

    `offset` must not precede the first segment. The manifest must stop listing a segment before that segment
    goes, or the next start would take the missing segment for damage. That write is queued, and answers Busy.
    """
    first = content.segments.first_offset
    if offset < first:
        violated("a truncation ends within the segments", log=content.directory, offset=offset, first=first)
    content.changes.require_none(ChangeKind.BACKGROUND, "truncate")
    if offset >= content.end_offset:
        content.drop_empty_epoch()
        return None
    kept = content.segments.all[: content.segments.holding(offset) + 1]
    listing = Listing.of(content.local_start, kept, content.purges.end, content.log_start)
    if content.manifest.differs_from(listing):
        recording = content.recording(listing, durable=content.syncs_each_append)
        if (busy := content.changes.submit(recording, ChangeKind.BARRIER)) is not None:
            return busy
    with content.all_or_failed():
        _drop_batches(content, offset, keeps_holes)
    return None


def _drop_batches(content: LogContent, offset: int, keeps_holes: bool) -> None:
    content.note_truncation(offset)
    active = content.segments.active
    content.segments.drop_after(offset)
    truncated = content.segments.active
    ends_in_hole = truncate_segment(truncated, content.facts, offset, keeps_holes=keeps_holes)
    end = truncated.next_offset
    content.end_offset = end
    content.durability.lower(end)
    content.cleaned_to = min(content.cleaned_to, end)
    content.local_start = min(content.local_start, end)
    content.log_start = min(content.log_start, end)
    content.update_manifest()
    content.snapshots.remove_after(end)
    torn_from = content.durability.torn_from
    stays_barred = content.epochs.is_guessed or (torn_from is not None and torn_from < end)
    if content.producers.depends_on(end) and not stays_barred:
        replay = ProducerReplay(content.snapshots, content.facts, content.producer_expiry)
        content.producers = run(replay.derive(content.segments.all, end))
    if ends_in_hole:
        _roll_behind_hole(content)
    # The removal of snapshots can wait for the next sync. After a power loss, recovery detects stale files.
    content.durability.names_changed = True
    drops_epochs = content.epochs.truncate_end(end)
    has_new_active = content.segments.active is not active
    change = _truncating_files(content, truncated, has_new_active, drops_epochs)
    content.changes.submit(change, ChangeKind.BARRIER)


def truncate_segment(segment: Segment, facts: LogFacts, offset: int, *, keeps_holes: bool) -> bool:
    """Forget the batch that contains `offset`, and all later batches. Returns whether a hole is now last.

    Damage must not move the end of an electable follower's truncation. If that follower were elected with a
    shorter log, the other replicas would drop committed records too. So `keeps_holes` keeps the part of a
    hole that lies below `offset`. Any other replica ends before the hole, since it may be told to truncate
    inside a batch, and no fetch could continue there.
    """
    position = 0
    end = segment.base_offset
    ends_in_hole = False
    last: list[tuple[int, BatchHeader]] = []
    for found in walk_here(segment, facts, start=offset - 1, headers_only=True):
        if found.position > position:  # the walk has begun within the segment
            position = found.position
            end = min(found.start, offset)
        if isinstance(found, Batch) and found.end <= offset:
            last.append((found.position, found.header))
            position = found.end_position
            end = found.end
            ends_in_hole = False
        elif isinstance(found, Damage) and found.start < offset and (keeps_holes or found.end < offset):
            add_damage(segment.damage, found)
            position = found.end_position
            end = min(found.end, offset)
            ends_in_hole = True
        else:
            break
    segment.truncate(position, end, last)
    return ends_in_hole


def _roll_behind_hole(content: LogContent) -> None:
    """Begin a segment at the log's end. Only its name can tell the next start where the hole ends."""
    segments = content.segments
    end = content.end_offset
    segments.active.save_aborted()
    with contextlib.suppress(StorageFullError):  # the batches can replace these files
        content.durability.unsynced += segments.active.save()
        if not content.is_barred:
            content.durability.unsynced.append(content.snapshots.save(end, content.producers))
    segments.roll(end, content.config, content.now_ms)
    content.update_manifest()


def _truncating_files(
    content: LogContent, truncated: Segment, has_new_active: bool, has_dropped_epochs: bool
) -> Change:
    if has_new_active:  # a power loss must neither restore a dropped segment, nor drop a new one
        yield DirectoryNames(content.storage, content.directory)
    file = truncated.file
    entries = truncated.entries
    yield from content.changes.in_thread(
        entries.truncating(truncated.size, content.durability.recovery_point)
    )
    yield from content.changes.in_thread(file.truncating(truncated.size))
    file.note_truncated()
    file.edits += 1  # a load that has begun meanwhile may have read the dropped bytes
    yield file.for_write_back()  # so that no power loss mixes old and new bytes
    if has_dropped_epochs:  # not earlier: batches that a power loss restores would contradict the checkpoint
        # Recovery could not rebuild a torn checkpoint from the batches of a hole.
        yield from content.saving_epochs(durable=bool(truncated.damage))


def reset(content: LogContent, offset: int) -> None:
    """Drop everything, and start empty at `offset`."""
    content.changes.require_none(ChangeKind.BACKGROUND, "reset")
    _drop_all(content, offset, keeps_purges=False)
    content.changes.submit(_syncing_empty_log(content), ChangeKind.BARRIER)


def _drop_all(content: LogContent, offset: int, *, keeps_purges: bool) -> None:
    with content.all_or_failed():
        content.note_truncation(offset)
        content.manifest.remove(content.directory)
        _replace_segments(content, offset)
        content.log_start = offset
        content.local_start = offset
        content.end_offset = offset
        content.cleaned_to = offset
        if content.purges.end and not keeps_purges:
            content.purges.store(0)
        content.epochs.truncate_end(0)
        content.epochs.is_guessed = False


def _replace_segments(content: LogContent, offset: int) -> None:
    """Replace all segments by an empty one at `offset`, and forget the producers."""
    # The mark of the first segment must never lie before that segment, so it rises first and falls last.
    first = content.segments.first_offset
    content.mark_first(first, max(first, offset))
    content.segments.reset(offset, content.config, content.now_ms)
    content.mark_first(max(first, offset), offset)
    content.snapshots.remove_after(-1)
    content.producers = ProducerStates()
    content.durability.names_changed = True


def _syncing_empty_log(content: LogContent) -> Change:
    yield from content.recording_present_parts()
    yield from content.saving_epochs()
    yield FileSync(content.storage, f"{content.directory}/{LEADER_EPOCHS}")
    yield DirectoryNames(content.storage, content.directory)


def preparing_start_inside_batch(content: LogContent, base_offset: int) -> Change:
    """The part of a BARRIER change that must precede `begin_inside_batch`."""
    try:
        has_remains = content.epochs.latest != NO_EPOCH or content.segments.size > 0
        if has_remains:
            # The old batches and epochs must go durably, or a power loss could bring them back. The purge
            # offset stays, because the leader has sent it for the coming batches.
            _drop_all(content, content.local_start, keeps_purges=True)
            yield from _syncing_empty_log(content)
        # Only the manifest will know the log start. Without it, a crash would revive the deleted records.
        listing = Listing(content.local_start, (), base_offset, content.purges.end)
        yield from content.recording(listing, durable=content.syncs_each_append)
    except StorageError as error:
        content.fail(str(error))
        raise


def begin_inside_batch(content: LogContent, base_offset: int) -> None:
    """Let the segment of an empty log start below the log start.

    DeleteRecords may put a leader's log start inside a batch, and a follower must copy that batch whole. For
    example, the log starts at 7, and the first batch has the offsets 5 to 9. The segment then begins at 5.
    """
    with content.all_or_failed():
        content.note_truncation(base_offset)
        _replace_segments(content, base_offset)
        content.end_offset = base_offset
        content.cleaned_to = base_offset


def taking_remote_head(
    content: LogContent, remote: RemoteLog, producers: ProducerStates, on_taken: Callable[[], None]
) -> Change:
    """Let a log that is empty at the start of `remote` go on from the end of `remote`.

    The new segment comes last, since it makes the other files count. A full disk leaves the log empty, and
    `on_taken` is then not called.
    """
    storage = content.storage
    directory = content.directory
    end = remote.end_offset
    epochs = EpochCache(remote.epochs)
    epochs.truncate_start(remote.start_offset)
    epochs.truncate_end(end)
    try:
        yield FileSync(storage, content.snapshots.save(end, producers))
        yield from content.changes.replace_file(
            storage,
            directory,
            LEADER_EPOCHS,
            epochs_text(epochs.entries, with_checksum=content.config.checksums_epochs),
        )
    except StorageFullError:
        content.snapshots.remove(end)
        return
    with content.all_or_failed():
        _begin_behind(content, remote, producers, epochs)
    yield from content.recording(content.requested_listing(), durable=True)
    yield DirectoryNames(storage, directory)
    content.durability.recovery_point = end
    on_taken()


def _begin_behind(
    content: LogContent, remote: RemoteLog, producers: ProducerStates, epochs: EpochCache
) -> None:
    start = remote.start_offset
    end = remote.end_offset
    content.truncations += 1
    content.producers = producers
    content.epochs = epochs
    if start < end:
        content.manifest.remove(content.directory)
        content.mark_first(start, end)
        content.segments.reset(end, content.config, content.now_ms)
        content.local_start = end
        content.end_offset = end
        content.durability.names_changed = True
    content.cleaned_to = min(remote.compacted_to, end)
    if remote.compacted_to:
        content.purges.store(min(remote.purged_to, end))
    if start < end and len(producers):
        with contextlib.suppress(StorageFullError):
            content.durability.unsynced.append(content.snapshots.save_head(end, producers))
