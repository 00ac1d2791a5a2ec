"""Reads Kafka's metadata log: the newest snapshot, and the batches that follow it."""

import json
import re
import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from kafkawire.codec.reader import FieldReader
from kafkawire.errors import KafkaError
from kafkawire.records import BatchHeader, records
from kraft.server.takeover.logs import reading, segment_files
from kraft.server.takeover.metadata_records import MetadataReplay, UnknownRecordError
from kraft.server.takeover.model import KafkaMetadata, TakeoverError
from logstore.segments.salvage import find_valid_batch
from logstore.segments.scan import scan_valid
from metadata.configs.takeover_keys import WITHOUT_NODES

_SNAPSHOT: Final = re.compile(r"[0-9]{20}-[0-9]{10}\.checkpoint")
_SNAPSHOT_FOOTER: Final = b"\0\0\0\4"
_VOTERS: Final = b"\0\0\0\6"
"""The keys of two control records: a version and a type."""
_MALFORMED: Final = (KafkaError, LookupError, ValueError, struct.error)


class MetadataCopy(msgspec.Struct, frozen=True):
    """One node's copy of Kafka's metadata. A copy from ZooKeeper has neither a position nor voters."""

    metadata: KafkaMetadata
    position: tuple[int, int] = (-1, -1)
    """The leader epoch and the offset at the log's end. Raft would elect the voter with the highest pair."""
    voters: tuple[int, ...] = ()


def read_metadata_log(folder: Path, cluster_id: str, *, may_be_torn: bool) -> MetadataCopy:
    """Raises TakeoverError, OSError, StorageError. A log that `may_be_torn` can end in half a batch."""
    reader = _Reader(folder)
    snapshot = max((file for file in folder.iterdir() if _SNAPSHOT.fullmatch(file.name)), default=None)
    if snapshot is not None:
        reader.read_snapshot(snapshot)
    segments = segment_files(folder)
    first = max((base for base in segments if base <= reader.end), default=0)
    for base, path in segments.items():
        if base >= first:
            reader.read_segment(path, may_be_torn=may_be_torn and base == max(segments))
    if reader.end < max(segments, default=1):
        raise _damaged(folder, f"the records from offset {reader.end} on are missing")
    if reader.replay.is_migrating:
        raise TakeoverError(
            f"{folder}: Kafka's migration from ZooKeeper is unfinished. Finish or revert it with Kafka."
        )
    return MetadataCopy(reader.replay.result(cluster_id), (reader.epoch, reader.end), reader.voters)


class _Reader:
    def __init__(self, folder: Path) -> None:
        self.replay = MetadataReplay()
        self.epoch = 0
        self.end = 0
        self.voters = _static_voters(folder)
        self._last_control = b""

    def read_snapshot(self, path: Path) -> None:
        for header, batch in _batches(path, may_be_torn=False):
            self._apply(path, header, batch, 0)
        if self._last_control != _SNAPSHOT_FOOTER:
            raise _damaged(path, "the snapshot lacks its end")
        self.end, self.epoch = map(int, path.stem.split("-"))

    def read_segment(self, path: Path, *, may_be_torn: bool) -> None:
        for header, batch in _batches(path, may_be_torn=may_be_torn):
            if header.next_offset <= self.end:
                continue
            if header.base_offset > self.end or header.partition_leader_epoch < self.epoch:
                raise _damaged(path, f"the records do not continue at offset {self.end}")
            self._apply(path, header, batch, self.end)
            self.epoch = header.partition_leader_epoch
            self.end = header.next_offset

    def _apply(self, path: Path, header: BatchHeader, batch: bytes, first_offset: int) -> None:
        try:
            for record in records(batch, 0):
                if header.is_control:
                    self._last_control = bytes(record.key or b"")
                    if self._last_control == _VOTERS:
                        self.voters = _voters_in(bytes(record.value or b""))
                elif record.offset >= first_offset:
                    self.replay.apply(bytes(record.value or b""))
        except UnknownRecordError as error:
            raise TakeoverError(
                f"{path}: has an unknown record at offset {header.base_offset}, with {error}. A takeover "
                "reads the metadata logs of Kafka 3.0 to 4.4. Move other clusters with `kraft mirrors`."
            ) from None
        except _MALFORMED:
            raise _damaged(path, f"a record at offset {header.base_offset} is invalid") from None


def _batches(path: Path, *, may_be_torn: bool) -> Iterator[tuple[BatchHeader, bytes]]:
    """The file's batches. A bad batch is a torn write only if no valid batch follows."""
    with reading(path) as file:
        size = file.size()
        end = 0
        for position, header in scan_valid(file, 0, size):
            yield header, file.read_at(position, header.size)
            end = position + header.size
        if end < size and (not may_be_torn or find_valid_batch(file, end, size, after=0, limit=2**63)):
            raise _damaged(path, f"the batch at byte {end} is corrupt")


def _static_voters(folder: Path) -> tuple[int, ...]:
    """The voters in `quorum-state`. A dynamic quorum has them in its log instead (KIP-853)."""
    with suppress(FileNotFoundError, ValueError, LookupError, TypeError):
        state = json.loads((folder / "quorum-state").read_bytes())
        return tuple(int(voter["voterId"]) for voter in state["currentVoters"])
    return ()


def _voters_in(value: bytes) -> tuple[int, ...]:
    fields = FieldReader(memoryview(value), compact=True, position=2)
    voters = []
    for _voter in fields.items():
        voters.append(fields.int32())
        _directory = fields.uuid()
        for _endpoint in fields.items():
            _name = fields.string()
            _host = fields.string()
            _port = fields.int16()
            fields.skip_tags()
        _lowest_version = fields.int16()
        _highest_version = fields.int16()
        fields.skip_tags()
        fields.skip_tags()
    return tuple(voters)


def _damaged(path: Path, problem: str) -> TakeoverError:
    return TakeoverError(
        f"{path}: Kafka's metadata log is damaged: {problem}. Restore the file from a backup. "
        f"If other voters are intact, name this node in {WITHOUT_NODES} on all nodes."
    )
