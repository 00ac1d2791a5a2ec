"""Copies a table's current snapshot, after a change of the bucket or a restore. The origin is only read.

The functions raise MissingFileError. A copy counts when the writer has committed a version on top of it.
"""

import contextlib
from collections.abc import Iterable
from typing import Final

from kafkawire.private.iceberg import METADATA_SUFFIX, location_of
from kraft.iceberg.data_files import DataFiles
from kraft.iceberg.files import MissingFileError, OwnedFiles, read_whole
from kraft.iceberg.table import Table, new_table
from kraft.iceberg.versions import file_with, load_table, write_version

_SUBSTITUTES: Final = 3
"""The newest versions that are tried. The very newest may be a failed commit, which lacks files."""


def copy_to_bucket(origin: OwnedFiles, files: OwnedFiles, folder: str, name: str) -> Table:
    """Copy a version into the same folder of another bucket.

    A restore point from before 0.14.0 does not keep its version. A newer version then stands in, and
    `TopicReader.align` removes the rows beyond the restored log, and notes a gap if that loses older rows.
    """
    try:
        return _copy_version(origin, files, folder, name)
    except MissingFileError:
        versions = [other for other in origin.names() if other.endswith(METADATA_SUFFIX)]
        if name not in versions:
            for substitute in sorted(versions, reverse=True)[:_SUBSTITUTES]:
                with contextlib.suppress(MissingFileError):
                    return _copy_version(origin, files, folder, substitute)
        raise


def _copy_version(origin: OwnedFiles, files: OwnedFiles, folder: str, name: str) -> Table:
    table = load_table(origin, folder, name)
    _copy_files(origin, files, table, [*table.file_names(), name])  # see `url_of_files` for the order
    return table._replace(metadata=table.metadata | {"snapshots": table.snapshots[-1:], "metadata-log": []})


def copy_to_folder(origin: OwnedFiles, source: Table, files: OwnedFiles, folder: str, now_ms: int) -> Table:
    """Begin a new table with the rows and the progress of `source`.

    Manifests and delete files contain the table's location, so only the data files are copied as they are.
    Their names have the source's versions, from which the new table therefore counts on.
    """
    inherited = ("last-sequence-number", "last-column-id", "schemas", "properties")
    base = new_table(folder)
    base = base._replace(metadata=base.metadata | {key: source.metadata[key] for key in inherited})
    old = DataFiles(origin, source)
    new = DataFiles(files, base)
    _copy_files(origin, files, source, map(source.name_in_folder, old.data))
    for old_path, file in old.data.items():
        path = f"{location_of(folder)}/{source.name_in_folder(old_path)}"
        new.data[path] = file_with(file, file_path=path)
        new.remove_positions(path, old.deleted(old_path))
    change = new.change(source.columns(), source.progress, is_merge=False)
    return write_version(files, base, change, [], now_ms)


def _copy_files(origin: OwnedFiles, files: OwnedFiles, table: Table, names: Iterable[str]) -> None:
    present = set(files.names())
    for name in set(table.progress.file_names()) - present:
        with contextlib.suppress(MissingFileError):
            files.put(name, read_whole(origin, name))
    for name in names:
        if name not in present:
            files.put(name, read_whole(origin, name))
