"""Finds the streams groups (KIP-1071) in Kafka's `__consumer_offsets`. A node keeps only their offsets."""

import contextlib
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from kafkawire.errors import KafkaError
from kafkawire.records import records
from kraft.server.takeover.logs import KafkaLog, despite_deletions, reading, segment_files
from logstore.segments.scan import scan_valid

_TOPIC: Final = "__consumer_offsets"
_GROUP_KEY: Final = b"\0\x11"
"""The type of Kafka's `StreamsGroupMetadataKey`. An int16 length and the group's id follow."""


def streams_groups(logs: Iterable[KafkaLog]) -> list[str]:
    """The ids of the groups that were not deleted. Reads the topic whole. Raises OSError, StorageError."""
    exists: dict[str, bool] = {}
    for log in logs:
        if log.topic == _TOPIC:
            exists |= despite_deletions(_groups_in, log.folder)
    return sorted(group for group in exists if exists[group])


def _groups_in(folder: Path) -> dict[str, bool]:
    return dict(change for path in segment_files(folder).values() for change in _changes(path))


def _changes(segment: Path) -> Iterator[tuple[str, bool]]:
    with reading(segment) as file, contextlib.suppress(KafkaError):  # the node finds the damage
        for position, header in scan_valid(file, 0, file.size()):
            for record in records(file.read_at(position, header.size), header=header):
                if not header.is_control and (key := bytes(record.key or b"")).startswith(_GROUP_KEY):
                    yield key[4:].decode(errors="replace"), record.value is not None
