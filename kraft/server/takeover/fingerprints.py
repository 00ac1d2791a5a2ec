"""Describes Kafka's files at the takeover, so that a later start can tell whether Kafka has changed a log.

Kafka appends to its active segments, which are closed segments of the node's logs. The description holds no
times and no inodes, so it stays true when the volume is copied or gets another owner.
"""

import contextlib
import hashlib
from collections.abc import Iterable
from pathlib import Path
from uuid import UUID

import msgspec

from kafkawire.records import BatchHeader
from kraft.server.config.taken_over import KAFKA_FILES
from kraft.server.takeover.directories import KafkaDirectory, kafka_folders, partition_folders
from kraft.server.takeover.logs import segment_files
from kraft.server.takeover.model import TakeoverError
from logstore.checkpoints import CLEAN_SHUTDOWN, LEADER_EPOCHS
from logstore.disk.storage import LocalStorage


class SharedEnd(msgspec.Struct, frozen=True, array_like=True):
    """The last segment with batches in one of Kafka's logs. The batch `last` ends at the byte `size`."""

    folder: str
    name: str
    size: int
    last: BatchHeader


class KafkaFiles(msgspec.Struct, frozen=True):
    """The content of KAFKA_FILES. `size` is the bytes of Kafka's segments.

    The record of release 0.20.0 lacks the digest `of_partitions`.
    """

    metadata_id: UUID
    fingerprint: str
    size: int
    ends: tuple[SharedEnd, ...]
    of_partitions: str | None = None

    def describes(self, directory: Path) -> bool:
        """Whether the logs of Kafka's partitions are as the takeover has found them. Raises OSError."""
        if self.of_partitions is None:
            return fingerprint_of(directory) == self.fingerprint
        return _digest_of_partitions(directory) == self.of_partitions


def fingerprint_of(directory: Path) -> str:
    """A digest that each start of Kafka changes. Raises OSError.

    A start removes the marker of the clean stop, begins new leader epochs, and appends to the metadata log.
    """
    return _digest(
        _content(directory / CLEAN_SHUTDOWN), kafka_folders(directory) if directory.exists() else ()
    )


def _digest_of_partitions(directory: Path) -> str:
    """Omits what the node does not share. Even a failed start of Kafka appends to the metadata log."""
    return _digest(b"", (folder for folder, _, _ in partition_folders(directory)))


def _digest(first: bytes, folders: Iterable[Path]) -> str:
    digest = hashlib.sha256(first)
    for folder in folders:
        sizes = [(base, path.stat().st_size) for base, path in segment_files(folder).items()]
        digest.update(f"{folder.name} {sizes}".encode() + _content(folder / LEADER_EPOCHS))
    return digest.hexdigest()


def _content(path: Path) -> bytes:
    with contextlib.suppress(FileNotFoundError):
        return b"\n" + path.read_bytes()
    return b""


def size_of_segments(directory: Path) -> int:
    """The bytes of all of Kafka's segments in a directory. Raises OSError."""
    folders = kafka_folders(directory)
    return sum(path.stat().st_size for folder in folders for path in segment_files(folder).values())


def describe_files(directory: KafkaDirectory, fingerprint: str, metadata_id: UUID) -> KafkaFiles:
    """Raises OSError."""
    ends = []
    for log in directory.logs:
        segment = next((candidate for candidate in reversed(log.segments) if candidate.last), None)
        if segment is not None and segment.last is not None:
            ends.append(SharedEnd(log.folder.name, segment.path.name, segment.whole_size, segment.last))
    size = size_of_segments(directory.path)
    of_partitions = _digest_of_partitions(directory.path)
    return KafkaFiles(metadata_id, fingerprint, size, tuple(ends), of_partitions)


def write_record(folder: Path, record: KafkaFiles) -> None:
    """Store the description durably in the node's `folder`. Raises StorageError."""
    LocalStorage().write_text_atomically(str(folder / KAFKA_FILES), msgspec.json.encode(record).decode())


def read_record(folder: Path) -> KafkaFiles | None:
    """None after the release, and in an unfinished draft. Raises TakeoverError, OSError."""
    try:
        return msgspec.json.decode((folder / KAFKA_FILES).read_bytes(), type=KafkaFiles)
    except FileNotFoundError:
        return None
    except msgspec.DecodeError:
        raise TakeoverError(
            f"{folder / KAFKA_FILES}: is damaged, so nothing tells whether Kafka has run since the takeover. "
            "Remove the file if Kafka has not run."
        ) from None
