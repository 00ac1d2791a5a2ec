"""Compares Kafka's logs with the node's, for the previews of a release and of a discard. Changes nothing."""

from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path
from typing import NamedTuple
from uuid import UUID

from kafkawire.records import BATCH_OVERHEAD
from kraft.server.broker.disks.partition_metadata import read_topic_id
from kraft.server.config.taken_over import OWN_FOLDER
from kraft.server.takeover.directories import partition_folders
from kraft.server.takeover.fingerprints import KafkaFiles
from kraft.server.takeover.logs import examine_segment, segment_files
from logstore.disk.storage import LocalStorage


class Reason(Enum):
    """Why the other side lacks some records."""

    NEVER_SHARED = auto()
    """The records were written after the takeover, or their log was not taken over."""
    DELETED = auto()


OnlyCopies = Mapping[tuple[str, Reason], int]
"""The number of offsets, by topic and reason."""


class _Log(NamedTuple):
    topic: str
    topic_id: UUID | None
    offsets: range

    def is_same(self, other: _Log) -> bool:
        return self.topic_id is None or other.topic_id in (None, self.topic_id)


def only_copies(directories: Iterable[Path], records: Iterable[KafkaFiles], *, of_kafka: bool) -> OnlyCopies:
    """The records that only Kafka's files have, or only the node's. Raises OSError, StorageError.

    `directories` are all of the node's, since a log may have moved between them.
    """
    paths = list(directories)
    kafkas = _logs_in(paths)
    own = _logs_in(path / OWN_FOLDER for path in paths)
    removed, kept = (kafkas, own) if of_kafka else (own, kafkas)
    shared_ends = {end.folder: end.last.next_offset for record in records for end in record.ends}
    found: Counter[tuple[str, Reason]] = Counter()
    for name, log in removed.items():
        start = log.offsets.start
        end = log.offsets.stop
        other = kept.get(name)
        shared_end = shared_ends.get(name, 0)
        if other is not None and not other.is_same(log):  # the topic was created anew on one side
            other = None
            shared_end = 0
        deleted_end = shared_end if other is None else min(shared_end, other.offsets.start)
        found[log.topic, Reason.DELETED] += len(range(start, min(end, deleted_end)))
        found[log.topic, Reason.NEVER_SHARED] += len(range(max(start, shared_end), end))
    return +found


def _logs_in(directories: Iterable[Path]) -> dict[str, _Log]:
    logs = {}
    for directory in filter(Path.is_dir, directories):
        for folder, topic, suffix in partition_folders(directory):
            with suppress(FileNotFoundError):  # a running node may remove a log
                if suffix not in ("delete", "future"):
                    topic_id = read_topic_id(LocalStorage(), str(folder))
                    logs[folder.name] = _Log(topic, topic_id, _offsets_in(folder))
    return logs


def _offsets_in(folder: Path) -> range:
    """From the first segment to the last batch. What Kafka has appended to a shared segment lies behind."""
    segments = segment_files(folder)
    start = min(segments, default=0)
    limit = 2**63
    for base, path in reversed(segments.items()):
        with suppress(FileNotFoundError):  # a running node may remove a segment
            if path.stat().st_size > BATCH_OVERHEAD:  # more than the empty batch that fills a gap
                return range(start, min(examine_segment(base, path).end, limit))
        limit = base
    return range(start, start)
