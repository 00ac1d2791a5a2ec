"""Stores the times at which deleted records must leave the disks, so that a restart does not postpone them.

The file `erasure-deadlines` has a line `TOPIC_ID PARTITION OFFSET DUE_MS` for each deadline. Each log
directory has the broker's whole list, since a log may move to another directory. The file decides only when
a log is rewritten, and never which records go. If the file is lost, the deadlines begin again.
"""

import contextlib
from collections.abc import Iterable
from typing import Final

from kafkawire.aliases import TopicIdPartition
from logstore.disk.storage import Storage
from logstore.erasure import Deadline

DEADLINES_FILE: Final = "erasure-deadlines"

Deadlines = dict[TopicIdPartition, tuple[Deadline, ...]]


def read_deadlines(storage: Storage, paths: Iterable[str]) -> Deadlines:
    """The deadlines in all these log directories, without damaged lines. Raises StorageError."""
    found: dict[TopicIdPartition, set[Deadline]] = {}
    for path in paths:
        for line in (storage.read_text(f"{path}/{DEADLINES_FILE}") or "").splitlines():
            with contextlib.suppress(ValueError):
                topic_id, partition, offset, due_ms = line.split()
                deadline = Deadline(int(offset), int(due_ms))
                found.setdefault((bytes.fromhex(topic_id), int(partition)), set()).add(deadline)
    return {key: tuple(sorted(deadlines)) for key, deadlines in found.items()}


def write_deadlines(storage: Storage, path: str, deadlines: Deadlines) -> None:
    """Replace the file of one log directory durably. Raises StorageError."""
    lines = [
        f"{topic_id.hex()} {partition} {offset} {due_ms}\n"
        for (topic_id, partition), of_log in deadlines.items()
        for offset, due_ms in of_log
    ]
    if lines:
        storage.write_text_atomically(f"{path}/{DEADLINES_FILE}", "".join(lines))
    else:
        storage.remove(f"{path}/{DEADLINES_FILE}")
