"""The description of a replay: its records, their destinations, and the changes to their headers."""

from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import Final

import msgspec

from kafkawire.records import DecodedRecord
from kafkawire.task_errors import dead_letter_error
from kraft.admin.operations.records.decoding.decoders import FoundRecord
from kraft.admin.operations.records.producing import RecordDraft
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.merge import Match
from kraft.client.producing.partitioners import Partitioner
from kraft.sdk.flows.dead_letters import Origin, origin_of


class HeaderChanges(msgspec.Struct, frozen=True):
    """Headers to `drop`, by names or a shell's patterns, and headers to `add` afterwards."""

    drop: tuple[str, ...] = ()
    add: tuple[tuple[str, str], ...] = ()

    def applied(self, headers: Iterable[tuple[str, bytes | None]]) -> tuple[tuple[str, bytes | None], ...]:
        """The headers of a replayed record."""
        kept = (
            header for header in headers if not any(fits_header(header[0], pattern) for pattern in self.drop)
        )
        return (*kept, *((name, text.encode()) for name, text in self.add))


UNCHANGED: Final = HeaderChanges()


def fits_header(name: str, pattern: str) -> bool:
    """Whether a header has this name, or fits this shell's pattern."""
    return name == pattern or fnmatchcase(name, pattern)


class ReplayRoute(msgspec.Struct, frozen=True):
    """The user's choices that say where a record of `topic` goes."""

    topic: str
    to: str | None
    keep_partitions: bool
    keep_timestamps: bool
    partitioner: Partitioner | None
    all_groups: bool = False

    @property
    def hashing(self) -> Partitioner:
        """The partitioner for records whose partition is not kept."""
        return self.partitioner or Partitioner.MURMUR2

    def is_letter(self, record: DecodedRecord) -> bool:
        """Whether a record is replayed as a dead letter.

        A record that names its own topic as origin has returned already. Naming the topic itself as the
        destination makes plain copies.
        """
        if not record.headers or self.to == self.topic:
            return False
        origin = origin_of(record.headers)
        return dead_letter_error(record.headers) is not None if origin is None else origin.topic != self.topic

    def return_of(self, record: DecodedRecord) -> Origin | None:
        """The origin of a dead letter that goes back there."""
        origin = origin_of(record.headers) if self.is_letter(record) else None
        return origin if origin is not None and self.to in (None, origin.topic) else None

    def draft(self, match: Match) -> tuple[str, RecordDraft]:
        """The destination and the new record. Keys decide the partitions in a topic that is new to them."""
        partition, (_, timestamp, key, value, headers) = match
        topic = self.to or self.topic
        is_kept = self.keep_partitions
        if origin := self.return_of(match[1]):
            topic = origin.topic
            partition = origin.partition
        if self.keep_timestamps and self.is_letter(match[1]) and (failed := origin_of(headers)):
            timestamp = timestamp if failed.timestamp is None else failed.timestamp
        if origin or topic == self.topic:
            is_kept = not self.partitioner
        time = timestamp if self.keep_timestamps else None
        return topic, RecordDraft(value, key, tuple(headers), partition if is_kept else None, time)


class LetterChoice(msgspec.Struct, frozen=True):
    """The dead letters among the matches of a replay.

    `returning` counts those that go back to their origin, without the headers of their failure. `replayed`
    counts those that were replayed before, which are left out unless the replay is `again`. With
    `reads_tasks`, some dead letters lack their task, which is then read from its topic.

    `merged` counts the dead letters whose record another dead letter returns. `audience` says who reads
    the records that return to their origin. `superseded` counts the dead letters that are left out, because
    their keys have newer records in a compacted topic.
    """

    destinations: dict[str, int]
    returning: int
    replayed: int
    again: bool
    reads_tasks: bool
    merged: int
    audience: str | None
    superseded: int = 0


class ReplayPlan(msgspec.Struct, frozen=True):
    """The `count` records to replay, with `size` bytes of keys and values.

    The cursor of `query` fixes the offsets, so records that arrive after the preview are not replayed.
    `destination` lists several topics if dead letters return to several origins.
    """

    query: RecordQuery
    topic_id: str
    destination: str
    keep_partitions: bool
    keep_timestamps: bool
    count: int
    size: int
    sample: tuple[FoundRecord, ...]
    notes: tuple[str, ...]
    partitioner: Partitioner
    header_changes: HeaderChanges
    letters: LetterChoice | None
    route: ReplayRoute
