"""Names the directories of logs that are not in use: deleted, stray and future logs."""

from typing import Final
from uuid import UUID

from logstore.disk.storage import Storage

DELETED: Final = "-delete"


def parent_of(directory: str) -> str:
    """The log directory that holds the directory of a log."""
    return directory.rpartition("/")[0]


def stem_of(parent: str, name: str, topic_id: UUID | None) -> str:
    """The path of the log `name` with its topic id, shortened to fit 255 characters with a suffix."""
    topic, _, index = name.rpartition("-")
    return f"{parent}/{topic[:200]}-{index}.{topic_id.hex if topic_id else 'unknown'}"


def deleted_name(storage: Storage, stem: str) -> str:
    """A unique path for a deleted log, since an earlier deletion of the replica may be pending."""
    number = 0
    while storage.exists(renamed := f"{stem}{f'.{number}' if number else ''}{DELETED}"):
        number += 1
    return renamed
