"""Reads and writes the versions of a table: their metadata files, manifest lists and manifests.

Only this module needs PyIceberg, so a query of a topic without a table does without that library.
"""

import io
import os
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec
import pyarrow as pa
from pyiceberg import manifest as manifests
from pyiceberg.io import InputFile, OutputFile
from pyiceberg.manifest import (
    DataFile,
    DataFileContent,
    FileFormat,
    ManifestContent,
    ManifestEntry,
    ManifestFile,
)
from pyiceberg.manifest import ManifestEntryStatus as Status
from pyiceberg.partitioning import UNPARTITIONED_PARTITION_SPEC
from pyiceberg.schema import Schema
from pyiceberg.typedef import Record

from kafkawire.private.iceberg import METADATA_SUFFIX, OWN_FILES, TableFileName, location_of
from kraft.iceberg.arrow_types import to_iceberg
from kraft.iceberg.files import Files, read_whole, store_new
from kraft.iceberg.statistics import KINDS
from kraft.iceberg.table import PROGRESS, TIMES_CHECKED, Change, FileDescription, Table

_LOGGED_VERSIONS: Final = 10
_FULL_MANIFEST: Final = 100
"""A manifest with this many files is kept until one of them goes. Smaller manifests are merged."""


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
            data_file=file_with(added),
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
    summary |= {"operation": change.operation, PROGRESS: msgspec.json.encode(change.progress).decode()}
    summary[TIMES_CHECKED] = "true"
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


def file_with(file: FileDescription, **changes: Any) -> DataFile:
    """A copy of a file's description. Absent statistics become empty, as PyIceberg's `inspect` needs them."""
    fields: dict[str, Any] = {
        "content": DataFileContent(file.content),
        "file_path": file.file_path,
        "file_format": FileFormat.PARQUET,
        "partition": Record(),
        "record_count": file.record_count,
        "file_size_in_bytes": file.file_size_in_bytes,
    }
    statistics = {kind: getattr(file, kind) or {} for kind in KINDS}
    fields.update(statistics | changes)
    return DataFile.from_args(**fields)


def _counts(files: Sequence[FileDescription], data_prefix: str, prefix: str) -> dict[str, int]:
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
