"""Rolls a log: closes its active segment, and begins the next.

A roll saves the producers' state and the segment's indexes, and creates the next segment last. It syncs
nothing: a start recovers the old segment until the log's next sync has passed that segment's end. After a
StorageError the old segment stays active, and the log stays usable.
"""

from logstore.busy import Busy
from logstore.changes import Change, ChangeKind
from logstore.content import LogContent
from logstore.disk.files import ENTRIES, LOG, path_of, write_whole
from logstore.disk.storage import StorageError


def roll(content: LogContent) -> Busy | None:
    """Have the log roll. None means that the active segment is empty now. Raises StorageError.

    The roll runs in the queue, where no caller could catch its error. So the error is kept, and the next call
    raises it in place of another attempt. For example, a producer's batch needs a roll on a full disk: the
    first call answers Busy, and the producer's second call gets StorageFullError.
    """
    content.check_usable()
    busy = content.changes.busy(ChangeKind.APPEND)
    if busy is not None:
        return busy
    if content.end_offset == content.segments.active.base_offset:
        return None
    if content.roll_failure is None:
        busy = content.changes.submit(_rolling_or_keeping_error(content), ChangeKind.BARRIER)
    failure = content.roll_failure
    content.roll_failure = None
    if failure is not None:
        raise failure
    return busy


def _rolling_or_keeping_error(content: LogContent) -> Change:
    try:
        yield from rolling(content)
    except StorageError as error:
        content.roll_failure = error.with_traceback(None)


def rolling(content: LogContent) -> Change:
    """The roll itself, as a part of a BARRIER change. Raises StorageError."""
    yield from content.saving_entries()
    segments = content.segments
    offset = content.end_offset
    storage = segments.files.storage
    path = path_of(content.directory, offset, LOG)
    entries_path = path_of(content.directory, offset, ENTRIES)
    keeps_entries = content.config.keeps_entries
    save_snapshot = None if content.is_barred else content.snapshots.saving(offset, content.producers)
    save_indexes = segments.active.saving()

    def write() -> list[str]:
        unsynced = [*([save_snapshot()] if save_snapshot else []), *save_indexes()]
        write_whole(storage, path, b"")
        if keeps_entries:  # or else the first append would create the file, on the event loop
            write_whole(storage, entries_path, b"")
        return unsynced

    try:
        unsynced = yield from content.changes.in_thread(write)
        segments.roll(offset, content.config, content.now_ms)
    except StorageError:
        for file in (entries_path, path):  # a recovery would end the old segment at this offset
            storage.remove(file)
        raise
    content.durability.unsynced += unsynced
    content.durability.names_changed = True
    content.roll_failure = None
    content.update_manifest(after_roll=True)  # a manifest may lag behind a new segment
