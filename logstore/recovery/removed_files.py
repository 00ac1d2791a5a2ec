"""Writes a segment file again that another program has removed while the log had the file open."""

from __future__ import annotations

import contextlib
from functools import partial
from typing import Final

from logstore.changes import ChangeKind
from logstore.content import LogContent
from logstore.segments.segment import Segment
from logstore.steps import LogSteps, in_thread

_CHUNK: Final = 1 << 20


def restore_file(content: LogContent, segment: Segment) -> LogSteps[None]:
    """Copy the open file back to its name. Gives up if the segment is truncated, moved or deleted meanwhile.

    Raises StorageError, FileNotFoundError.
    """
    file, storage = segment.file, content.segments.files.storage
    path, edits, read_at = file.path, file.edits, file.reader()
    temporary = f"{path}.tmp"

    def is_unchanged() -> bool:
        is_kept = not content.segments.has_deleted(segment)
        return is_kept and (file.path, file.edits, content.failure) == (path, edits, None)

    def copy(position: int) -> None:
        target.write_at(position, read_at(position, _CHUNK))
        target.sync()

    try:
        with contextlib.closing(storage.open(temporary, create=True)) as target:
            target.truncate(0)
            copied = 0
            while is_unchanged():
                if segment.size - copied > _CHUNK:
                    yield from in_thread(partial(copy, copied))
                    copied += _CHUNK
                elif (busy := content.changes.busy(ChangeKind.APPEND)) is not None:
                    yield busy  # a thread may be writing to the removed file
                else:
                    break
            if is_unchanged():
                target.write_at(copied, read_at(copied, _CHUNK))  # without a pause: no append is missed
                storage.rename(temporary, path)
                file.reopen()
                yield from in_thread(target.sync)
                yield from content.sync_names()
    finally:
        storage.remove(temporary)
