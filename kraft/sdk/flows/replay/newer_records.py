"""Finds the dead letters whose keys have a newer record in a compacted topic.

A replay of such a dead letter would replace the newer value, or bring back a deleted key. In the partition of
the failure, offsets tell what is newer. Anywhere else only timestamps can. A failed record that compaction
has removed had a newer record too, even if that was a tombstone which is gone by now.
"""

from collections import defaultdict
from collections.abc import Callable
from typing import NamedTuple

from kafkawire.records import DecodedRecord
from kafkawire.versions.offset_positions import EARLIEST
from kraft.client.consuming.offset_lookup import OffsetLookup, TopicPartition
from kraft.sdk.flows.dead_letters import is_bare, origin_of
from kraft.sdk.reading.records import ConsumerRecord
from kraft.sdk.reading.whole_topic import read_whole
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.serializers import BYTES
from kraft.sdk.typed_topic import TypedTopic


class RecordPlace(NamedTuple):
    """The place of a record in its topic."""

    partition: int
    offset: int


class _FailedRecord(NamedTuple):
    """`original` is None unless the record has failed in the compacted topic itself."""

    letter: RecordPlace
    original: RecordPlace | None
    timestamp: int

    def is_older_than(self, record: ConsumerRecord[bytes, bytes]) -> bool:
        if self.original is not None and self.original.partition == record.partition:
            return self.original.offset < record.offset
        return self.timestamp < record.timestamp


async def superseded_letters(runtime: ClientRuntime, dead_letters: str, compacted: str) -> set[RecordPlace]:
    """The dead letters that must not go to the `compacted` topic. Reads both topics; raises KafkaError.

    The memory follows the number of dead letters, and not the size of the compacted topic.
    """
    by_key: dict[bytes, list[_FailedRecord]] = defaultdict(list)
    bare: dict[RecordPlace, list[_FailedRecord]] = defaultdict(list)
    superseded: set[RecordPlace] = set()
    unseen: dict[RecordPlace, list[RecordPlace]] = defaultdict(list)
    last_offsets: dict[int, int] = {}

    def note_letter(letter: ConsumerRecord[bytes, bytes]) -> None:
        failed = _failed_record(letter, compacted)
        content = DecodedRecord(letter.offset, 0, letter.raw_key, letter.raw_value, list(letter.headers))
        if failed.original is not None:
            unseen[failed.original].append(failed.letter)
        if letter.raw_key is not None:
            by_key[letter.raw_key].append(failed)
        elif failed.original is not None and is_bare(content):
            bare[failed.original].append(failed)

    def compare(record: ConsumerRecord[bytes, bytes]) -> None:
        last_offsets[record.partition] = record.offset
        if unseen:
            unseen.pop(RecordPlace(record.partition, record.offset), None)
        if record.raw_key is None:
            return
        if bare and (keyless := bare.pop(RecordPlace(record.partition, record.offset), None)):
            by_key[record.raw_key] += keyless  # only the task itself shows the key of a bare dead letter
        if candidates := by_key.get(record.raw_key):
            superseded.update(failed.letter for failed in candidates if failed.is_older_than(record))
            candidates[:] = (failed for failed in candidates if failed.letter not in superseded)

    await _read(runtime, dead_letters, note_letter, stable_only=True)
    await _read(runtime, compacted, compare, stable_only=False)
    passed = [place for place in unseen if place.offset < last_offsets.get(place.partition, 0)]
    for place in await _within_log(runtime, compacted, passed):
        superseded.update(unseen[place])
    return superseded


async def _within_log(runtime: ClientRuntime, topic: str, places: list[RecordPlace]) -> list[RecordPlace]:
    """The places that neither retention nor a truncation has deleted."""
    if not places:
        return []
    lookup = OffsetLookup(runtime.cluster, runtime.cluster.options.request_timeout)
    starts = await lookup.by_time({TopicPartition(topic, place.partition) for place in places}, EARLIEST)
    return [
        place for place in places if starts[TopicPartition(topic, place.partition)].offset <= place.offset
    ]


def _failed_record(letter: ConsumerRecord[bytes, bytes], compacted: str) -> _FailedRecord:
    place = RecordPlace(letter.partition, letter.offset)
    origin = origin_of(letter.headers)
    if origin is None:
        return _FailedRecord(place, None, letter.timestamp)
    original = None
    if origin.topic == compacted and origin.offset is not None:
        original = RecordPlace(origin.partition, origin.offset)
    return _FailedRecord(place, original, letter.timestamp if origin.timestamp is None else origin.timestamp)


async def _read(
    runtime: ClientRuntime,
    topic: str,
    take: Callable[[ConsumerRecord[bytes, bytes]], None],
    *,
    stable_only: bool,
) -> None:
    source = TypedTopic(runtime, topic, BYTES, BYTES)
    await read_whole(source, lambda batch: list(map(take, batch)), stable_only=stable_only)
