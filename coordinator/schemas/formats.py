"""The records of `__kraft_schemas`. A key is the text `KIND NUMBER NAME`, and a value is JSON.

| kind    | number  | name    | value                           |
| ------- | ------- | ------- | ------------------------------- |
| schema  | id      | context | `StoredSchema`                  |
| version | version | subject | `VersionValue`                  |
| counter | 0       | context | the highest id that it ever had |
| config  | 0       | scope   | `Config`                        |
| mode    | 0       | scope   | `Mode`                          |

Each record replaces the value of its own key, and affects no other key. So compaction cannot change the
state. Only counters have no tombstones.
"""

from enum import StrEnum

import msgspec

from coordinator.decision import LogRecord
from coordinator.schemas.values import Version


class Kind(StrEnum):
    """The first word of a key."""

    SCHEMA = "schema"
    VERSION = "version"
    COUNTER = "counter"
    CONFIG = "config"
    MODE = "mode"


class VersionValue(msgspec.Struct, frozen=True):
    """The id of a version, and whether the version is soft-deleted."""

    id: int
    deleted: bool


def record_of(kind: Kind, name: str, value: object, number: int = 0) -> LogRecord:
    """A record. The value None makes a tombstone."""
    return LogRecord(
        f"{kind} {number} {name}".encode(), None if value is None else msgspec.json.encode(value)
    )


def version_record(version: Version) -> LogRecord:
    """The record that stores a version."""
    value = VersionValue(version.schema_id.number, version.is_deleted)
    return record_of(Kind.VERSION, version.subject, value, version.number)


def parse_key(key: bytes) -> tuple[Kind, int, str]:
    """Raises ValueError."""
    kind, number, name = key.decode().split(" ", 2)
    return Kind(kind), int(number), name
