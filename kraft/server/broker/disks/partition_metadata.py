"""Stores the id of a log's topic in the log's directory, twice.

Kafka's `partition.metadata` has no checksum, so a flipped bit there looks like the id of another topic. An
empty file therefore has the id in its name. A log belongs to a topic if either copy says so.
"""

import base64
import binascii
import re
from typing import Final, NamedTuple
from uuid import UUID

from kraft.system.files import NOT_A_DIRECTORY
from logstore.disk.storage import Storage, StorageError

PARTITION_METADATA: Final = "partition.metadata"
_TOPIC_ID: Final = ".topic-id"
_PARTITION_IN_NAME: Final = re.compile(r"-[0-9]+($|[.-])")
_NAMED_ID: Final = re.compile(r"[0-9a-f]{32}" + re.escape(_TOPIC_ID))


class TopicIds(NamedTuple):
    """The two copies of a log's topic id; None for a missing or unreadable copy.

    Logs of formats 1 and 2 have no `named` copy until they are opened.
    """

    named: UUID | None
    written: UUID | None

    @property
    def readable(self) -> list[UUID]:
        """The distinct ids, the more reliable copy first."""
        return [topic_id for topic_id in dict.fromkeys(self) if topic_id is not None]


def read_topic_ids(storage: Storage, directory: str) -> TopicIds:
    """Read both copies. Raises StorageError."""
    name = next((name for name in storage.list(directory) if _NAMED_ID.fullmatch(name)), None)
    named = None if name is None else UUID(name.removesuffix(_TOPIC_ID))
    return TopicIds(named, read_topic_id(storage, directory))


def has_topic_id(storage: Storage, directory: str) -> bool:
    """Whether `directory` has a file with a topic id, and so holds a log. Raises StorageError."""
    try:
        has_metadata = storage.exists(f"{directory}/{PARTITION_METADATA}")
        return has_metadata or any(map(_NAMED_ID.fullmatch, storage.list(directory)))
    except StorageError as error:
        is_file = isinstance(error.__cause__, OSError) and error.__cause__.errno in NOT_A_DIRECTORY
        is_named_like_log = _PARTITION_IN_NAME.search(directory.rpartition("/")[2]) is not None
        is_foreign = isinstance(error.__cause__, PermissionError) and not is_named_like_log  # as lost+found
        if is_file or is_foreign:
            return False
        raise  # an unreadable log is not a missing log


def keep_only_partition_metadata(storage: Storage, directory: str) -> None:
    """Remove the named copy, once `partition.metadata` agrees with that copy. Raises StorageError."""
    stored = read_topic_ids(storage, directory)
    if stored.named is not None:
        write_topic_id(storage, directory, stored.named, stored)
        storage.remove(f"{directory}/{stored.named.hex}{_TOPIC_ID}")


def write_topic_id(storage: Storage, directory: str, topic_id: UUID, stored: TopicIds | None = None) -> None:
    """Write the copies that differ from `topic_id`; `stored` is None for a new log. Raises StorageError.

    Only the correction of an existing `partition.metadata` is synced here.
    """
    named, written = stored or (None, None)
    if named != topic_id:
        if named is not None:
            storage.remove(f"{directory}/{named.hex}{_TOPIC_ID}")
        storage.open(f"{directory}/{topic_id.hex}{_TOPIC_ID}", create=True).close()
    if written != topic_id:
        text = base64.urlsafe_b64encode(topic_id.bytes).decode().rstrip("=")
        storage.write_text_atomically(
            f"{directory}/{PARTITION_METADATA}", f"version: 0\ntopic_id: {text}\n", durable=stored is not None
        )


def read_topic_id(storage: Storage, directory: str) -> UUID | None:
    """The topic id in `partition.metadata`, or None. Raises StorageError."""
    text = storage.read_text(f"{directory}/{PARTITION_METADATA}") or ""
    values = dict(line.partition(": ")[::2] for line in text.splitlines())
    try:
        return UUID(bytes=base64.urlsafe_b64decode(values.get("topic_id", "").strip() + "=="))
    except ValueError, binascii.Error:
        return None
