"""One version of a table in Iceberg's format 2: its metadata file, its manifests, and its progress.

A table has no partitions. Records arrive roughly in the order of their times, so the bounds of `_timestamp`
let readers skip files, and scattered times make no small files. Each data file has at most one file of
position deletes, which the next deletion replaces.
"""

import io
import os
import uuid
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec
import pyarrow as pa
from pyiceberg import manifest as manifests
from pyiceberg.io import InputFile, OutputFile
from pyiceberg.manifest import DataFile, DataFileContent, ManifestContent, ManifestEntry, ManifestFile
from pyiceberg.manifest import ManifestEntryStatus as Status
from pyiceberg.partitioning import UNPARTITIONED_PARTITION_SPEC
from pyiceberg.schema import Schema

from kafkawire.private.iceberg import METADATA_SUFFIX, OWN_FILES, TableFileName, TableGap, location_of
from kraft.iceberg.arrow_types import from_iceberg, to_iceberg
from kraft.iceberg.columns import Columns
from kraft.iceberg.files import Files, read_whole, store_new
from kraft.iceberg.statistics import KINDS
from kraft.iceberg.upserts.source import Source

PATH_ID: Final = 2147483546
POSITION_ID: Final = 2147483545
"""The ids of the two columns of a delete file."""
_PROGRESS: Final = "kraft.progress"
_TIMES_CHECKED: Final = "kraft.times-checked"
"""Marks a snapshot whose writer has kept each `Origin.time_type` true. Releases before 0.14.0 do not: they
pass the table's properties on unchanged, but write each summary anew."""
_MAX_GAPS: Final = 20
_LOGGED_VERSIONS: Final = 10
_FULL_MANIFEST: Final = 100
"""A manifest with this many files is kept until one of them goes. Smaller manifests are merged."""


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
        stored = self.snapshots[-1]["summary"][_PROGRESS] if self.snapshots else "{}"
        return msgspec.json.decode(stored, type=Progress)

    def columns(self) -> Columns:
        """The current schema, as a copy that may grow."""
        schema = pa.schema(list(from_iceberg(self.metadata["schemas"][-1])))
        columns = Columns(schema, self.metadata["last-column-id"], self.metadata["properties"])
        columns.has_records = any(
            int(snapshot["summary"].get("total-records", 0)) for snapshot in self.snapshots[-1:]
        )
        if self.snapshots and _TIMES_CHECKED not in self.snapshots[-1]["summary"]:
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


def load_table(files: Files, folder: str, name: str) -> Table:
    """Read a version. Raises MissingFileError."""
    table = Table(folder, name, msgspec.json.decode(read_whole(files, name)), {})
    return table._replace(manifests=read_manifests(files, table, table.snapshots[-1]))


def read_manifests(
    files: Files, table: Table, snapshot: Mapping[str, Any]
) -> dict[ManifestFile, list[ManifestEntry]]:
    """The live files of a snapshot, by their manifests."""
    reader: Any = _Reader(files, table)
    listed = manifests.read_manifest_list(reader.new_input(snapshot["manifest-list"]))
    return {manifest: manifest.fetch_manifest_entry(reader) for manifest in listed}


def deleted_from(delete_file: DataFile) -> str:
    """The location of the data file whose rows a delete file removes."""
    return delete_file.lower_bounds[PATH_ID].decode()


class Change(NamedTuple):
    """The difference between two versions. `removed` has locations."""

    columns: Columns
    progress: Progress
    added: Sequence[DataFile]
    removed: frozenset[str]
    is_merge: bool = False

    @property
    def operation(self) -> str:
        """The snapshot's operation, by which a reader of changes decides to read, to skip or to stop."""
        contents = {file.content for file in self.added}
        if self.is_merge:
            return "replace"
        if not self.removed and DataFileContent.POSITION_DELETES not in contents:
            return "append"
        return "overwrite" if DataFileContent.DATA in contents else "delete"


def write_version(
    files: Files, base: Table, change: Change | None, kept: list[dict[str, Any]], now_ms: int
) -> Table:
    """Store the version after `base`, with the `kept` snapshots. Without a change, no snapshot is added."""
    version = base.version + 1
    schemas = list(base.metadata["schemas"])
    written = base.manifests
    now_ms = max(now_ms, base.metadata.get("last-updated-ms", 0))  # Java refuses times that go back
    snapshots = list(kept)
    if change is not None:
        schema = to_iceberg(pa.struct(change.columns.schema))
        if schema["fields"] != schemas[-1]["fields"]:
            schemas.append(schema | {"schema-id": schemas[-1]["schema-id"] + 1})
        snapshot, written = _write_snapshot(files, base, change, schemas[-1])
        snapshots.append(snapshot | {"timestamp-ms": now_ms})
    used = {snapshot["schema-id"] for snapshot in snapshots}
    current = snapshots[-1]["snapshot-id"]
    metadata = base.metadata | {
        "last-sequence-number": version,
        "last-updated-ms": now_ms,
        "last-column-id": change.columns.last_id if change else base.metadata["last-column-id"],
        "schemas": [schema for schema in schemas if schema["schema-id"] in used],
        "properties": base.metadata["properties"] | (change.columns.properties() if change else {}),
        "current-schema-id": schemas[-1]["schema-id"],
        "current-snapshot-id": current,
        "refs": {"main": {"snapshot-id": current, "type": "branch"}},
        "snapshots": snapshots,
        "snapshot-log": [
            {key: kept_snapshot[key] for key in ("snapshot-id", "timestamp-ms")}
            for kept_snapshot in snapshots
        ],
        "metadata-log": _metadata_log(base, snapshots[0]["sequence-number"]),
    }
    name = store_new(files, version, METADATA_SUFFIX, msgspec.json.encode(metadata))
    return Table(base.folder, name, metadata, written)


def _metadata_log(base: Table, oldest_version: int) -> list[dict[str, Any]]:
    """The latest metadata files up to that of `base`. Those before the oldest snapshot may be deleted."""
    if not base.name:
        return []
    previous = {
        "metadata-file": f"{location_of(base.folder)}/{base.name}",
        "timestamp-ms": base.metadata["last-updated-ms"],
    }
    return [
        entry
        for entry in [*base.metadata.get("metadata-log", ()), previous][-_LOGGED_VERSIONS:]
        if (name := TableFileName.parse(base.name_in_folder(entry["metadata-file"])))
        and name.version >= oldest_version
    ]


def _write_snapshot(
    files: Files, base: Table, change: Change, schema: dict[str, Any]
) -> tuple[dict[str, Any], dict[ManifestFile, Sequence[ManifestEntry]]]:
    version = base.version + 1
    snapshot_id = int.from_bytes(os.urandom(8)) >> 1
    written: dict[ManifestFile, Sequence[ManifestEntry]] = {}
    loose: list[ManifestEntry] = []
    for manifest, entries in base.manifests.items():
        is_unchanged = change.removed.isdisjoint(entry.data_file.file_path for entry in entries)
        if is_unchanged and len(entries) >= _FULL_MANIFEST:
            written[manifest] = entries
        else:
            loose += (_entry_for_next(entry, change, snapshot_id) for entry in entries)
    loose += [
        ManifestEntry.from_args(
            status=Status.ADDED,
            snapshot_id=snapshot_id,
            sequence_number=version,
            file_sequence_number=version,
            data_file=added,
        )
        for added in change.added
    ]
    parsed = Schema.model_validate(schema)
    for content, kind in enumerate((_DataManifestWriter, _DeleteManifestWriter)):
        if entries := [entry for entry in loose if entry.data_file.content == content]:
            output = _Output(files, base)
            with kind(UNPARTITIONED_PARTITION_SPEC, parsed, output, snapshot_id, "deflate") as writer:
                for entry in entries:
                    writer.add_entry(entry)
            manifest = writer.to_manifest_file()
            manifest.sequence_number = version
            written[manifest] = [entry for entry in entries if entry.status != Status.DELETED]
    parent = base.metadata.get("current-snapshot-id")
    output = _Output(files, base)
    with manifests.write_manifest_list(2, output, snapshot_id, parent, version, "deflate") as listing:
        if written:
            listing.add_manifests(list(written))
    every = [entry.data_file for entries in written.values() for entry in entries]
    removed = [entry.data_file for entry in loose if entry.status == Status.DELETED]
    changes = _counts(change.added, "added", "added") | _counts(removed, "deleted", "removed")
    counts = _counts(every, "total", "total") | {name: count for name, count in changes.items() if count}
    summary = {name: str(count) for name, count in counts.items()}
    summary |= {"operation": change.operation, _PROGRESS: msgspec.json.encode(change.progress).decode()}
    summary[_TIMES_CHECKED] = "true"
    if own_files := change.progress.file_names():
        summary[OWN_FILES] = " ".join(own_files)
    snapshot = {
        "snapshot-id": snapshot_id,
        "sequence-number": version,
        "manifest-list": output.location,
        "summary": summary,
        "schema-id": schema["schema-id"],
    }
    return snapshot | ({} if parent is None else {"parent-snapshot-id": parent}), written


def _entry_for_next(entry: ManifestEntry, change: Change, snapshot_id: int) -> ManifestEntry:
    """A live entry, as the manifest of the next snapshot has it."""
    file = entry.data_file
    is_removed = file.file_path in change.removed
    if is_removed and file.content == DataFileContent.DATA:
        # Bounds are values of erased rows, and this snapshot may stay the current one for ever.
        file = file_with(file, lower_bounds={}, upper_bounds={})
    elif file.column_sizes is None:  # written before 0.14.0
        file = file_with(file)
    return ManifestEntry.from_args(
        status=Status.DELETED if is_removed else Status.EXISTING,
        snapshot_id=snapshot_id if is_removed else entry.snapshot_id,
        sequence_number=entry.sequence_number,
        file_sequence_number=entry.file_sequence_number,
        data_file=file,
    )


def file_with(file: DataFile, **changes: Any) -> DataFile:
    """A copy of a file's description. Absent statistics become empty, as PyIceberg's `inspect` needs them."""
    names = ("content", "file_path", "file_format", "partition", "record_count", "file_size_in_bytes")
    fields: dict[str, Any] = {name: getattr(file, name) for name in names}
    statistics = {kind: getattr(file, kind) or {} for kind in KINDS}
    fields.update(statistics | changes)
    return DataFile.from_args(**fields)


def _counts(files: Sequence[DataFile], data_prefix: str, prefix: str) -> dict[str, int]:
    """Fields of a snapshot's summary. Iceberg says "deleted" of data files, and "removed" of the rest."""
    data = [file for file in files if file.content == DataFileContent.DATA]
    deletes = [file for file in files if file.content != DataFileContent.DATA]
    return {
        f"{data_prefix}-records": sum(file.record_count for file in data),
        f"{data_prefix}-data-files": len(data),
        f"{prefix}-delete-files": len(deletes),
        f"{prefix}-position-deletes": sum(file.record_count for file in deletes),
        f"{prefix}-equality-deletes": 0,
        f"{prefix}-files-size": sum(file.file_size_in_bytes for file in files),
    }


class _DataManifestWriter(manifests.ManifestWriterV2):
    @property
    def _meta(self) -> dict[str, str]:
        return super()._meta | {"schema-id": str(self._schema.schema_id)}


class _DeleteManifestWriter(_DataManifestWriter):
    def content(self) -> ManifestContent:
        return ManifestContent.DELETES

    @property
    def _meta(self) -> dict[str, str]:
        return super()._meta | {"content": "deletes"}


class _Input(InputFile):
    def __init__(self, location: str, data: bytes) -> None:
        super().__init__(location)
        self._data = data

    def __len__(self) -> int:
        return len(self._data)

    def exists(self) -> bool:
        return True

    def open(self, seekable: bool = True) -> Any:  # noqa: ARG002
        return io.BytesIO(self._data)


class _Reader(NamedTuple):
    """The part of PyIceberg's `FileIO` that reads manifests."""

    files: Files
    table: Table

    def new_input(self, location: str) -> InputFile:
        return _Input(location, read_whole(self.files, self.table.name_in_folder(location)))


class _Output(OutputFile):
    """A manifest or a manifest list. The file gets its name when it is closed, since a name has the size."""

    def __init__(self, files: Files, base: Table) -> None:
        super().__init__("")
        self._files = files
        self._base = base
        self._data = bytearray()

    def __len__(self) -> int:
        return len(self._data)

    def exists(self) -> bool:
        return bool(self._location)

    def to_input_file(self) -> InputFile:
        return _Input(self._location, bytes(self._data))

    def create(self, overwrite: bool = False) -> Any:  # noqa: ARG002
        return self

    def write(self, data: bytes) -> None:
        self._data += data

    def close(self) -> None:
        name = store_new(self._files, self._base.version + 1, "avro", bytes(self._data))
        self._location = f"{location_of(self._base.folder)}/{name}"
