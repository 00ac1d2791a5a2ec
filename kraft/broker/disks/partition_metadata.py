"""Reads and writes `partition.metadata`, Kafka's file in each log's directory: the id of the log's topic."""

from __future__ import annotations

import base64
import binascii
from typing import Final
from uuid import UUID

from logstore.disk.storage import Storage

PARTITION_METADATA: Final = "partition.metadata"


def write_topic_id(storage: Storage, directory: str, topic_id: UUID) -> None:
    """Write the log's topic id, without a sync. Raises StorageError."""
    text = base64.urlsafe_b64encode(topic_id.bytes).decode().rstrip("=")
    storage.write_text_atomically(
        f"{directory}/{PARTITION_METADATA}", f"version: 0\ntopic_id: {text}\n", durable=False
    )


def read_topic_id(storage: Storage, directory: str) -> UUID | None:
    """The topic id of a log's directory, or None. Raises StorageError."""
    text = storage.read_text(f"{directory}/{PARTITION_METADATA}") or ""
    values = dict(line.partition(": ")[::2] for line in text.splitlines())
    try:
        return UUID(bytes=base64.urlsafe_b64decode(values.get("topic_id", "").strip() + "=="))
    except (ValueError, binascii.Error):
        return None
