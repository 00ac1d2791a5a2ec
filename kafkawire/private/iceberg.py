"""The calls of `kraft iceberg` and `kraft sql`, and the names of a table's files. Any broker answers."""

import re
from typing import Final, NamedTuple

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.private.call import Nothing, PrivateCall

NO_EXTRA: Final = "Iceberg tables need the extra `iceberg`"
FOR_OTHER_ENGINES: Final = "outside `kraft sql`, "
"""The start of those lines in a table's `warnings` that only describe its columns."""
TABLES_FOLDER: Final = "iceberg"
"""The folder of the bucket that has a folder for each table."""
METADATA_SUFFIX: Final = "metadata.json"
OWN_FILES: Final = "kraft.files"
"""The key of a snapshot's summary that lists, with spaces, the files that only the writer reads."""
MAX_READ_BYTES: Final = 1 << 20
IDLE_COMMIT_MS: Final = 3_600_000
"""The time after which a table without new records tells the cluster that the table is still current."""

_FILE: Final = re.compile(r"(?:data|metadata)/([0-9]{12})-([0-9a-f]{16})-([0-9]{1,12})\.([a-z.]+)")


def location_of(folder: str) -> str:
    """A table's location in its metadata. The location names no real bucket: the brokers serve the files."""
    return f"s3://iceberg/files/{folder}"


class TableFileName(NamedTuple):
    """The name of a file in a table's folder. The file was written for `version`, and has `size` bytes."""

    version: int
    token: str
    size: int
    suffix: str

    def __str__(self) -> str:
        kind = "data" if self.suffix == "parquet" else "metadata"
        return f"{kind}/{self.version:012}-{self.token}-{self.size}.{self.suffix}"

    @classmethod
    def parse(cls, name: str) -> TableFileName | None:
        """None for any other name."""
        found = _FILE.fullmatch(name)
        return None if found is None else cls(int(found[1]), found[2], int(found[3]), found[4])


class TableSettings(msgspec.Struct, frozen=True):
    """The keys of a topic that shape its table."""

    has_upserts: bool = False
    opens_envelopes: bool = False
    uses_latest_schema: bool = False
    interval_ms: int = 0
    retention_ms: int = -1
    max_lag_ms: int = 0
    is_mirrored: bool = False


class TableGap(msgspec.Struct, frozen=True):
    """Offsets from `start` to before `end`, which left the topic before they reached the table."""

    partition: int
    start: int
    end: int


class TableStatus(msgspec.Struct, frozen=True):
    """A topic's table. `offsets` has each partition's next offset, and is empty before the first commit."""

    topic: str
    is_enabled: bool
    writer: int | None = None
    """The broker whose child writes the table."""
    has_upserts: bool = False
    offsets: tuple[int, ...] = ()
    current_ms: int | None = None
    """The last time at which the table is known to have had all committed records, or else its beginning."""
    interval_ms: int = 0
    rows: int = 0
    files: int = 0
    size: int = 0
    bad_records: int = 0
    gaps: tuple[TableGap, ...] = ()
    gap_ms: int | None = None
    """The time at which the last gap was found."""
    problem: str | None = None
    warnings: tuple[str, ...] = ()
    """The ways in which the table's rows may mislead a reader."""
    retention_ms: int = -1
    awaits_copy: bool = False
    """Whether the writer still has to copy the table, after a restore or a change of the bucket."""
    is_restorable: bool = False
    """Whether the restore of the topic from a new restore point would return the table."""
    is_captured: bool = False
    """Whether the topic has Debezium's change events."""


class OpenedTable(msgspec.Struct, frozen=True):
    """A topic's settings, with the folder and the metadata file of its table, if there is a table."""

    settings: TableSettings = TableSettings()
    folder: str = ""
    metadata: str = ""


class FlushTable(msgspec.Struct, frozen=True):
    """A call with the `ticket` of an earlier call waits for that call's round, and asks for no other."""

    topic: str
    ticket: int


class TableFileRange(msgspec.Struct, frozen=True):
    """At most MAX_READ_BYTES of a file of a topic's table."""

    topic: str
    name: str
    position: int
    size: int
    needs_checksums: bool = False
    """Whether the broker refuses a file that it cannot verify, with CORRUPT_MESSAGE."""


_DESCRIBE = AclOperation.DESCRIBE
_READ = AclOperation.READ

LIST_TABLES: Final = PrivateCall(
    "iceberg.list", Nothing, list[TableStatus], _DESCRIBE, changes=False, is_checked_by_handler=True
)
"""The tables of the topics that the caller may describe."""
FLUSH_TABLE: Final = PrivateCall(
    "iceberg.flush", FlushTable, bool, _READ, changes=False, is_checked_by_handler=True
)
"""Asks a table's writer for a round now. Returns whether such a round has succeeded, within a second."""
DROP_TABLE: Final = PrivateCall(
    "iceberg.drop", str, Nothing, AclOperation.DELETE, changes=True, is_checked_by_handler=True
)
OPEN_TABLE: Final = PrivateCall(
    "iceberg.open", str, OpenedTable, _READ, changes=False, is_checked_by_handler=True
)
READ_TABLE_FILE: Final = PrivateCall(
    "iceberg.read", TableFileRange, bytes, _READ, changes=False, is_checked_by_handler=True
)
READ_VERIFIED_FILE: Final = PrivateCall(
    "iceberg.read_verified", TableFileRange, bytes, _READ, changes=False, is_checked_by_handler=True
)
"""READ_TABLE_FILE for `needs_checksums`. A broker that would ignore that field does not know this call."""
DESCRIBE_PURGES: Final = PrivateCall(
    "iceberg.purges", str, dict[int, int], _READ, changes=False, is_checked_by_handler=True
)
"""For each partition that the broker leads, the offset below which tombstones may have been removed."""

ICEBERG_CALLS: Final = (
    LIST_TABLES,
    FLUSH_TABLE,
    DROP_TABLE,
    OPEN_TABLE,
    READ_TABLE_FILE,
    READ_VERIFIED_FILE,
    DESCRIBE_PURGES,
)
