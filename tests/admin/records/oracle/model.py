"""What a selection of records means, whichever interface reads it."""

from dataclasses import dataclass, field
from decimal import Decimal
from typing import NamedTuple


@dataclass
class Written:
    """An acknowledged record. A tombstone has no `number`. `fate` is "committed", "aborted" or "open"."""

    partition: int
    offset: int
    timestamp: int
    key: str
    number: int | None
    price: Decimal
    fate: str


@dataclass
class WrittenTopic:
    """`records` are in the order of their offsets, without those that compaction has removed."""

    name: str
    records: list[Written] = field(default_factory=list)
    has_upserts: bool = False
    """Whether SQL shows only the latest row of each key: in a compacted topic, except on Apache Kafka."""
    offline: frozenset[int] = frozenset()


class Selection(NamedTuple):
    since: int | None = None
    until: int | None = None
    partitions: tuple[int, ...] | None = None
    least_price: Decimal | None = None
    stable_only: bool = False


class Refusal(NamedTuple):
    """A read must fail, and its message must have these words."""

    words: tuple[str, ...]


def expected(topic: WrittenTopic, selection: Selection) -> list[Written] | Refusal:
    def is_read(partition):
        return selection.partitions is None or partition in selection.partitions

    if offline := sorted(filter(is_read, topic.offline)):
        return Refusal((f"{topic.name}-{offline[0]}", "no leader"))
    records = [record for record in topic.records if is_read(record.partition)]
    first_open = {record.partition: record.offset for record in reversed(records) if record.fate == "open"}
    if first_open and not selection.stable_only:
        partition = min(first_open)
        return Refusal((f"{topic.name}-{partition} from offset {first_open[partition]} ", "-open'"))
    return [
        record
        for record in records
        if record.fate == "committed"
        and record.offset < first_open.get(record.partition, record.offset + 1)
        and (selection.since is None or record.timestamp >= selection.since)
        and (selection.until is None or record.timestamp < selection.until)
        and (selection.least_price is None or (record.number and record.price >= selection.least_price))
    ]


def latest_by_key(records: list[Written]) -> list[Written]:
    """The records that compaction keeps."""
    return list({record.key: record for record in records}.values())
