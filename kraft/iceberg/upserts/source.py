"""What an upsert table remembers about its source between commits. Times are in microseconds.

Some differences between a table and its source cannot be repaired from the topic. Each of them is recorded
with the time of the last affected event, and is reported until the table has no row of that age left. A new
snapshot of the source replaces all rows, and so ends the warnings.
"""

from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import Final, NamedTuple

import msgspec
import pyarrow as pa
from msgspec.structs import force_setattr, replace

DELETIONS_MICROSECONDS: Final = 3_600_000_000
"""The time for which a table remembers a deletion."""
_MAX_LAYOUTS: Final = 8
_RESEND: Final = "Take a new snapshot of the source table"


class Doubt(StrEnum):
    """A reason why rows may differ from their source. Snapshots store these codes."""

    NO_SCHEMA = "events-without-schema"
    NO_KEY = "events-without-key"
    UNORDERED = "unordered-changes"
    OLD_TYPES = "types-before-0.14"
    UNWRAPPED = "unwrapped-events"
    SWITCHED = "debezium-setting-changed"
    SPREAD_KEYS = "keys-in-several-partitions"


WARNINGS: Final[Mapping[str, str]] = {
    Doubt.NO_SCHEMA: (
        "change events have no schema, so decimals and bytes are base64 text, and dates are numbers. "
        f"Set value.converter.schemas.enable=true in the connector. {_RESEND} afterwards"
    ),
    Doubt.NO_KEY: (
        "change events have no key, so updates and deletions cannot be applied. Give the source table a "
        "primary key, or set message.key.columns in the connector, and capture the table into a new topic"
    ),
    Doubt.UNORDERED: (
        "changes in different partitions could not be put in order, so some rows may be outdated, missing or "
        "already deleted. Use a topic with one partition, or rebuild the table with `kraft iceberg drop`"
    ),
    Doubt.OLD_TYPES: (
        "rows that were written before kraft-node 0.14 may have bytes as base64 text, and intervals, maps "
        f"and plain NUMERIC in Debezium's encoding, unlike newer rows. {_RESEND}"
    ),
    Doubt.UNWRAPPED: (
        "some records are plain rows instead of change events, so the table misses each TRUNCATE, and "
        "deletions that the connector drops. Remove ExtractNewRecordState from the connector, and use a new "
        "topic"
    ),
    Doubt.SWITCHED: (
        "iceberg.debezium.enable was changed, and the older rows were not decoded again, so they have other "
        "columns and may be outdated. `kraft iceberg drop` rebuilds the table from the topic's remaining "
        "records"
    ),
    Doubt.SPREAD_KEYS: (
        "some keys occur in several partitions, as after partitions were added, so they may have outdated "
        "rows. Send each such key a tombstone in its old partition and then its value, and rebuild the table "
        "with `kraft iceberg drop`"
    ),
}
_OF_SENTENCES: Final = {
    "change events have no schema": Doubt.NO_SCHEMA,
    "change events have no key": Doubt.NO_KEY,
    "changes in different partitions": Doubt.UNORDERED,
    "rows that were written before": Doubt.OLD_TYPES,
    "some records are plain rows": Doubt.UNWRAPPED,
    "iceberg.debezium.enable was changed": Doubt.SWITCHED,
    "some keys occur in several": Doubt.SPREAD_KEYS,
}
"""Releases before 0.20 stored whole warnings, with these beginnings. Their other warnings are withdrawn."""
LACKING: Final = (
    "some rows have Debezium's placeholder instead of a large unchanged value; see their `_error`. "
    f"Set REPLICA IDENTITY FULL in PostgreSQL. {_RESEND} afterwards"
)
_NOT_OPENED: Final = (
    "the column `payload` has Debezium's change events. To get the source's rows, set "
    "iceberg.debezium.enable=true on the topic"
)


def _has_wrapped_events(schema: pa.Schema) -> bool:
    """Whether a table has Debezium's events as Kafka Connect's JSON converter wraps them."""
    payloads = (column.type for column in schema if column.name == "payload")
    return any(
        pa.types.is_struct(kind) and {"op", "source"} <= {field.name for field in kind} for kind in payloads
    )


class Layout(NamedTuple):
    """The columns of the source table. `filled` are the columns that have a default or are NOT NULL."""

    columns: tuple[str, ...]
    filled: tuple[str, ...] = ()
    key: tuple[str, ...] = ()


class Truncation(NamedTuple):
    """The event of a TRUNCATE."""

    offset: int
    time: int


class Deletions(NamedTuple):
    """The file of recent deletions, and the times of the newest deletions in it and no longer in it."""

    file: str = ""
    newest: int = 0
    forgotten: int = 0
    salt: str = ""
    """The salt of the keys' digests in the file. It stays the same when a restore changes the folder."""

    def all_forgotten(self) -> Deletions:
        """The state without the file."""
        return Deletions(forgotten=max(self.newest, self.forgotten))


class Source(msgspec.Struct, frozen=True, omit_defaults=True):
    """A part of a snapshot's `Progress`."""

    has_decoded_keys: bool = False
    """Whether all rows have been compared by their decoded keys. Releases before 0.14 compared bytes."""
    truncations: Mapping[int, Truncation] = {}
    """The latest TRUNCATE in each partition."""
    deletions: Deletions = Deletions()
    lacks_values: bool = False
    """Whether some row has a placeholder that no earlier version could fill."""
    borrowed: int = 0
    """The time of the newest row that took an unchanged value from a row of another partition."""
    layouts: tuple[tuple[int, Layout], ...] = ()
    """Each layout that rows may still have, with the time of its last event. Oldest first."""
    doubts: Mapping[str, int] = {}
    """The codes of `Doubt`, each with the time of the last event that it concerns."""

    def __post_init__(self) -> None:
        codes: dict[str, int] = {}
        for key, time in self.doubts.items():
            mapped = (code for start, code in _OF_SENTENCES.items() if key.startswith(start))
            if code := next(mapped, None) if " " in key else key:
                codes[code] = max(time, codes.get(code, time))
        force_setattr(self, "doubts", codes)

    def with_doubt(self, doubt: Doubt, time: int) -> Source:
        """The state with a doubt about the rows up to a time."""
        return replace(self, doubts={**self.doubts, doubt: max(time, self.doubts.get(doubt, time))})

    def with_layout(self, layout: Layout, time: int) -> Source:
        """The state after an event with these columns. Of equal times, the later call counts as newer."""
        times = {known: last for last, known in self.layouts}
        times[layout] = max(time, times.pop(layout, time))
        layouts = [(times[known], known) for known in sorted(times, key=times.__getitem__)]
        if len(layouts) > _MAX_LAYOUTS:  # the rows of the second layout then count as rows of the first
            layouts[:2] = [(layouts[1][0], layouts[0][1])]
        return replace(self, layouts=tuple(layouts))

    def with_truncation(self, partition: int, truncation: Truncation) -> Source:
        """The state after a TRUNCATE."""
        latest = max(truncation, self.truncations.get(partition, truncation))
        return replace(self, truncations={**self.truncations, partition: latest})

    def before_second_reading(self) -> Source:
        """The state without the events that the log may have lost. A second reading gets the others."""
        return replace(self, truncations={}, deletions=Deletions(), borrowed=0)

    def aged(self, now: int) -> Source:
        """The state without a file of deletions that are all old, so that an idle table forgets them too."""
        is_recent = abs(now - self.deletions.newest) < DELETIONS_MICROSECONDS
        return self if is_recent else replace(self, deletions=self.deletions.all_forgotten())

    def since(self, oldest_row: int) -> Source:
        """The state without whatever concerns only rows before this time."""
        earlier = [(time, layout) for time, layout in self.layouts[:-1] if time >= oldest_row]
        doubts = {code: time for code, time in self.doubts.items() if time >= oldest_row}
        return replace(self, layouts=(*earlier, *self.layouts[-1:]), doubts=doubts)

    def warnings(self, schema: pa.Schema | None = None) -> list[str]:
        """The known reasons why a table with this schema may differ from its source."""
        found = [*(WARNINGS.get(code, code) for code in self.doubts), *self._schema_changes()]
        if self.lacks_values:
            found.append(LACKING)
        if schema is not None and _has_wrapped_events(schema) and not self.has_decoded_keys:
            found.append(_NOT_OPENED)
        return found

    def _schema_changes(self) -> Iterator[str]:
        """ALTER TABLE changes the existing rows of the source without an event for each row."""
        if not self.layouts:
            return
        *earlier, current = (layout for _, layout in self.layouts)
        added = {name for old in earlier for name in set(current.filled).difference(old.columns)}
        removed = {name for old in earlier for name in set(old.columns).difference(current.columns)}
        if added:
            yield f"older rows lack the source's default for {', '.join(sorted(added))}. {_RESEND}"
        if removed:
            names = ", ".join(sorted(removed))
            yield f"the source has dropped or renamed {names}, which older rows still have. {_RESEND}"
        if any(old.key != current.key for old in earlier):
            yield (
                "the source's key has changed to other columns, so updates and deletions may miss older "
                "rows. Capture the table into a new topic"
            )
