"""Chooses the versions of an Iceberg table whose files stay. docs/design/iceberg.md has the reasons.

A version names only its predecessor's files, and files that were written for the version itself. So a file
that one snapshot has dropped is dead for all later snapshots, and the version in the oldest restore point
says what all later restore points, and the table itself, may still need.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from typing import NamedTuple

from kafkawire.private.iceberg import METADATA_SUFFIX, TableFileName
from logstore.invariants import violated
from metadata.image import MetadataImage
from metadata.levels import Level, allows
from metadata.records import IcebergTableRecord


class TablesAt(NamedTuple):
    """The tables of a restore point, or of the running cluster, by folder."""

    records: Mapping[str, IcebergTableRecord]
    live: Mapping[str, IcebergTableRecord]
    keeps_files: bool
    """False below level 15, where a node of an older release may have deleted the files."""

    @classmethod
    def of(cls, image: MetadataImage) -> TablesAt:
        """The tables of an image."""
        live = {table.folder: table for table in image.live_iceberg_tables().values()}
        return cls(image.iceberg_tables, live, allows(image, Level.RESTORABLE_TABLES))

    def is_past_copy(self, folder: str) -> bool:
        """Whether a restored table is known not to need its source any more."""
        is_waiting = folder in self.live and not self.live[folder].metadata
        return folder in self.records and not is_waiting


class History(NamedTuple):
    """A table from one of its snapshots on: the snapshot's version, and its files."""

    version: int
    files: Container[str]

    def may_need(self, name: str) -> bool:
        """Whether this snapshot or a later one may need a file. Files with foreign names stay."""
        parsed = TableFileName.parse(name)
        if parsed is None or name in self.files:
            return True
        if parsed.suffix == METADATA_SUFFIX:
            # No snapshot names a metadata file, but a pointer or the metadata log may name this snapshot's.
            return parsed.version >= self.version
        return parsed.version > self.version


class Needed(NamedTuple):
    """A version's metadata file. Unless it `must_exist`, a missing file is no damage."""

    metadata: str
    must_exist: bool


class FolderPlan(NamedTuple):
    """Of the `histories`, all snapshots stay, and all later ones. Of `singles`, only the current snapshot."""

    histories: frozenset[Needed]
    singles: frozenset[Needed]


def plan_folder(
    folder: str, url: str, oldest: Sequence[TablesAt], later: Sequence[TablesAt], kept: Sequence[TablesAt]
) -> FolderPlan | None:
    """The versions that stay in a folder of the bucket `url`. None if all files stay.

    `oldest` has the attempts at the oldest restore point. `later` has the running cluster, and each point
    that may not descend from the oldest. `kept` has the points that stay without their successors.
    """
    if not oldest or any(folder not in point.records for point in oldest):
        return None  # the table is younger than the oldest restore point
    histories = set[Needed]()
    singles = set[Needed]()
    for point in (*oldest, *later):
        if table := point.live.get(folder):
            if not table.metadata or table.url != url:
                return None  # the table has got its first version in this bucket after that point
            histories.add(Needed(table.metadata, point.keeps_files))
        for copy in (table for table in point.records.values() if table.source.folder == folder):
            if not all(earlier.is_past_copy(copy.folder) for earlier in (*oldest, point)):
                singles.add(Needed(copy.source.metadata, copy.url == url))
    for point in kept:
        for table in point.live.values():
            if table.version.folder == folder and table.version.metadata:
                singles.add(Needed(table.version.metadata, point.keeps_files and table.url == url))
    return FolderPlan(frozenset(histories), frozenset(singles))


def check_table_deletion(names: Iterable[str], folder: str, now: TablesAt, in_use: Container[str]) -> None:
    """Stop the node before expiry deletes a file that must stay.

    `in_use` has the files that the cluster's tables and the oldest restore point read in the folder. The
    checks do not use the plan, so they also catch a wrong plan.
    """
    if folder not in now.records:
        violated("expiry deletes only in the folders of recorded tables", folder=folder)
    table = now.live.get(folder)
    current = TableFileName.parse(table.metadata) if table else None
    for name in names:
        if name in in_use:
            violated("expiry deletes no file of a table or a restore point", folder=folder, name=name)
        parsed = TableFileName.parse(name)
        if table and (parsed is None or current is None or parsed.version > current.version):
            violated("expiry deletes no file that a table's next commit may name", folder=folder, name=name)
