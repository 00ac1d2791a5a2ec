"""Closes a log's active segment, and begins the next.

A roll saves the producers' state and the segment's indexes, and creates the next segment last. It syncs
nothing: a start recovers the old segment until the log's next sync has passed its end. After a StorageError
the old segment stays active.
"""

from __future__ import annotations

import contextlib

from logstore.content import LogContent
from logstore.disk.files import LOG, path_of, write_whole
from logstore.disk.storage import StorageError, StorageFullError
from logstore.owed_syncs import SyncedChange, sync_here
from logstore.steps import LogSteps


def roll(content: LogContent) -> None:
    """Roll at once. Raises StorageError."""
    content.check_usable()
    content.settle()
    if content.end_offset > content.segments.active.base_offset:  # unless an owed roll has just done that
        sync_here(_rolling(content))


def rolling_steps(content: LogContent) -> LogSteps[None]:
    """As `roll`, with the waiting in a thread."""
    yield from content.settling_steps()
    content.check_usable()
    if content.end_offset > content.segments.active.base_offset:
        announce_roll(content)
        yield from content.settling_steps()


def announce_roll(content: LogContent) -> bool:
    """Owe a roll if the log has a thread for that, or else roll at once. Returns whether the roll is done."""
    if content.segments.has_roll_failed or not content.owed.observers:  # the caller must get the error
        roll(content)
        return True
    content.owed.owe(_rolling_if_room(content))
    return False


def _rolling_if_room(content: LogContent) -> SyncedChange:
    try:
        yield from _rolling(content)
    except StorageFullError:
        content.segments.has_roll_failed = True


def _rolling(content: LogContent) -> SyncedChange:
    segments, offset = content.segments, content.end_offset
    storage, path = segments.files.storage, path_of(content.directory, offset, LOG)
    save_snapshot, save_segment = (
        content.snapshots.saving(offset, content.producers),
        segments.active.saving(),
    )

    def write() -> list[str]:
        unsynced = [save_snapshot(), *save_segment()]
        write_whole(storage, path, b"")
        return unsynced

    try:
        unsynced = yield from content.owed.in_thread(write)
        segments.roll(offset, content.config, content.now_ms)
    except StorageError:
        storage.remove(path)  # a recovery would cut the old segment there
        raise
    content.durability.unsynced += unsynced
    content.durability.names_changed = True
    segments.has_roll_failed = False
    with contextlib.suppress(StorageError):  # a manifest may lag behind a new segment
        content.update_manifest()
