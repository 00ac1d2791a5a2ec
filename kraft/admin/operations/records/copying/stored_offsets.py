"""Translates offsets that a program has stored outside Kafka."""

import re
from collections.abc import Iterable, Mapping

import msgspec

from kafkawire.private.copy_journal import JOURNAL_TOPIC
from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.records.copying.group_offsets import GroupCopy, TopicPair, translate_groups
from kraft.admin.operations.records.copying.journal import CopyJournal, copy_id
from kraft.admin.operations.records.copying.other_records import OtherRecords
from kraft.admin.operations.records.copying.way_back import Promotions
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics, require_topic, select_partitions


class TranslatedOffset(msgspec.Struct, frozen=True):
    """The next offset to read in a partition of the source, and in its copy."""

    partition: int
    source: int
    destination: int


def parse_offsets(texts: Iterable[str]) -> dict[int, int]:
    """Read texts like `0:2000,1:1500` as offsets by partition; raises OperationError."""
    offsets: dict[int, int] = {}
    for text in ",".join(texts).split(","):
        found = re.fullmatch(r"([0-9]{1,9}):([0-9]{1,19})", text.strip())
        if found is None:
            raise invalid(f"{text!r} is not a partition with an offset", "Write it like 0:2000.")
        if int(found[1]) in offsets:
            raise invalid(f"partition {found[1]} is given twice", "Give one offset for each partition.")
        offsets[int(found[1])] = int(found[2])
    return offsets


async def translate_stored(
    source: Target, receiver: Target, query: RecordQuery, name: str, offsets: Mapping[int, int]
) -> list[TranslatedOffset]:
    """The offsets at which a reader continues in the copy `name`; raises OperationError."""
    topic = await require_topic(source, query.topic)
    journal = CopyJournal(receiver)
    select_partitions(topic, offsets)
    destination = await require_topic(receiver, name)
    back = await Promotions(source, receiver).way_back(topic.name, name, destination)
    key = copy_id(topic, destination, query, back.offsets)
    if await fetch_topics(receiver, [JOURNAL_TOPIC]):
        await journal.catch_up()
    for partition, offset in offsets.items():
        if offset > journal.positions.get(key, {}).get(partition, 0):
            reason = f"no copy to {name} has reached offset {offset} of {topic.name}-{partition}"
            raise OperationError(FailureKind.CONFLICT, reason, "Copy first, and give the same filter here.")
    reader = GroupCopy("", {topic.name: dict(offsets)})
    others = OtherRecords(receiver, exactly_once=False)
    (found,) = await translate_groups(receiver, [reader], {key: TopicPair(topic.name, name)}, others)
    return [
        TranslatedOffset(partition, offsets[partition], found.offsets[name].get(partition, 0))
        for partition in sorted(offsets)
    ]
