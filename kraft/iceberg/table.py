"""One version of a table in Iceberg's format 2: its metadata file, its manifests, and its progress.

A table has no partitions. Records arrive roughly in the order of their times, so the bounds of `_timestamp`
let readers skip files, and scattered times make no small files. Each data file has at most one file of
position deletes, which the next deletion replaces.
"""

import uuid
from collections.abc import Iterator, Mapping, Sequence
from enum import IntEnum
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec
import pyarrow as pa

from kafkawire.private.iceberg import TableGap, location_of
from kraft.iceberg.arrow_types import from_iceberg, to_iceberg
from kraft.iceberg.columns import Columns
from kraft.iceberg.upserts.source import Source

if TYPE_CHECKING:
    from pyiceberg.manifest import DataFile, ManifestEntry, ManifestFile

PATH_ID: Final = 2147483546
POSITION_ID: Final = 2147483545
"""The ids of the two columns of a delete file."""
PROGRESS: Final = "kraft.progress"
TIMES_CHECKED: Final = "kraft.times-checked"
"""Marks a snapshot whose writer has kept each `Origin.time_type` true. Releases before 0.14.0 do not: they
pass the table's properties on unchanged, but write each summary anew."""
_MAX_GAPS: Final = 20


class Position(NamedTuple):
    """A partition's next offset, the leader epoch before that offset, and the end of compaction's purges."""

    offset: int = 0
    epoch: int = -1
    purged_to: int = 0

    def has_missed_tombstones(self, purged_to: int) -> bool:
        """Whether compaction, whose purges now end at `purged_to`, may have removed unread tombstones.

        A table at offset 50 has the row of offset 10. If the purges move from 40 to 80, that row's tombstone
        at offset 60 is gone. Purges that ended at 80 all along are harmless: offset 10 was gone then too.
        """
        return purged_to != self.purged_to and 0 < self.offset < purged_to


class Progress(msgspec.Struct, frozen=True):
    """The part of the topic that a snapshot has. The snapshot's summary stores this."""

    positions: Mapping[int, Position] = {}
    gaps: tuple[TableGap, ...] = ()
    has_upserts: bool = False
    bad_records: int = 0
    has_transactions: bool = False
    source: Source = Source()

    def of(self, partition: int) -> Position:
        """The position of a partition, which may be new."""
        return self.positions.get(partition, Position())

    def at(self, partition: int, position: Position) -> Progress:
        """The progress with another position of one partition."""
        return msgspec.structs.replace(self, positions={**self.positions, partition: position})

    def file_names(self) -> list[str]:
        """The files that the progress names, and no manifest. The table can go on without them."""
        return [self.source.deletions.file] if self.source.deletions.file else []

    def counting(self, bad_records: int) -> Progress:
        """The progress with further bad records."""
        return msgspec.structs.replace(self, bad_records=self.bad_records + bad_records)

    def with_gap(self, gap: TableGap) -> Progress:
        """The progress with a further gap. The latest gaps are kept."""
        return msgspec.structs.replace(self, gaps=(*self.gaps, gap)[-_MAX_GAPS:])


class FileContent(IntEnum):
    """The kinds of Parquet file, with Iceberg's numbers."""

    DATA = 0
    POSITION_DELETES = 1


class WrittenFile(NamedTuple):
    """A file that no manifest lists yet. The fields are those of PyIceberg's `DataFile`."""

    content: FileContent
    file_path: str
    record_count: int
    file_size_in_bytes: int
    column_sizes: Mapping[int, int]
    value_counts: Mapping[int, int]
    null_value_counts: Mapping[int, int]
    nan_value_counts: Mapping[int, int]
    lower_bounds: Mapping[int, bytes]
    upper_bounds: Mapping[int, bytes]


type FileDescription = DataFile | WrittenFile


class Table(NamedTuple):
    """A version. `name` is its metadata file, and is empty before the first commit."""

    folder: str
    name: str
    metadata: dict[str, Any]
    manifests: Mapping[ManifestFile, Sequence[ManifestEntry]]

    @property
    def version(self) -> int:
        return int(self.metadata["last-sequence-number"])

    @property
    def snapshots(self) -> list[dict[str, Any]]:
        """Oldest first."""
        return list(self.metadata["snapshots"])

    @property
    def progress(self) -> Progress:
        stored = self.snapshots[-1]["summary"][PROGRESS] if self.snapshots else "{}"
        return msgspec.json.decode(stored, type=Progress)

    def columns(self) -> Columns:
        """The current schema, as a copy that may grow."""
        schema = pa.schema(list(from_iceberg(self.metadata["schemas"][-1])))
        columns = Columns(schema, self.metadata["last-column-id"], self.metadata["properties"])
        columns.has_records = any(
            int(snapshot["summary"].get("total-records", 0)) for snapshot in self.snapshots[-1:]
        )
        if self.snapshots and TIMES_CHECKED not in self.snapshots[-1]["summary"]:
            for origin in columns.origins.values():
                origin.time_type = ""
        return columns

    def warnings(self) -> list[str]:
        """The lines that tell the table's readers how its rows may mislead them."""
        columns = self.columns()
        return [*self.progress.source.warnings(columns.schema), *columns.advice()]

    def entries(self) -> Iterator[ManifestEntry]:
        """The live data files and delete files."""
        for entries in self.manifests.values():
            yield from entries

    def file_names(self) -> list[str]:
        """The names of the files that the current snapshot needs."""
        paths = [entry.data_file.file_path for entry in self.entries()]
        paths += (manifest.manifest_path for manifest in self.manifests)
        paths.append(self.snapshots[-1]["manifest-list"])
        return list(map(self.name_in_folder, paths))

    def name_in_folder(self, path: str) -> str:
        """The name of a file that the metadata name by its location."""
        return path.removeprefix(f"{location_of(self.folder)}/")


def new_table(folder: str) -> Table:
    """A table before its first commit."""
    columns = Columns()
    metadata = {
        "format-version": 2,
        "table-uuid": str(uuid.uuid4()),
        "location": location_of(folder),
        "last-sequence-number": 0,
        "last-column-id": columns.last_id,
        "schemas": [to_iceberg(pa.struct(columns.schema)) | {"schema-id": 0}],
        "partition-specs": [{"spec-id": 0, "fields": []}],
        "default-spec-id": 0,
        "last-partition-id": 999,
        "sort-orders": [{"order-id": 0, "fields": []}],
        "default-sort-order-id": 0,
        "properties": {},
        "snapshots": [],
    }
    return Table(folder, "", metadata, {})


def deleted_from(delete_file: FileDescription) -> str:
    """The location of the data file whose rows a delete file removes."""
    return delete_file.lower_bounds[PATH_ID].decode()


class Change(NamedTuple):
    """The difference between two versions. `removed` has locations."""

    columns: Columns
    progress: Progress
    added: Sequence[FileDescription]
    removed: frozenset[str]
    is_merge: bool = False

    @property
    def operation(self) -> str:
        """The snapshot's operation, by which a reader of changes decides to read, to skip or to stop."""
        contents = {file.content for file in self.added}
        if self.is_merge:
            return "replace"
        if not self.removed and FileContent.POSITION_DELETES not in contents:
            return "append"
        return "overwrite" if FileContent.DATA in contents else "delete"
