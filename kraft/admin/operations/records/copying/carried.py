"""Recognises the late records that a person has carried over, so that the way back does not double them.

A late record reached the old topic after the promotion. `kraft consume` and `kraft produce` carry such a
record to the new topic, with its timestamp, key, value and headers. The way back leaves out each record of
the new topic that equals a late record of the same partition in all of these. Each late record stands for
one record of the new topic, since several records may be equal.
"""

from collections.abc import Mapping

from kafkawire.private.copy_journal import OffsetRun, OffsetSet
from kraft.admin.operations.records.copying.interrupted import content_of, read_contents
from kraft.admin.operations.records.copying.journal import add_to_runs
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.scanning.merge import Match
from kraft.admin.operations.records.scanning.ranges import offsets_at
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST


class CarriedRecords:
    """The late records of one destination."""

    def __init__(self) -> None:
        self._late: dict[int, dict[bytes, list[int]]] = {}
        """The offsets of the late records that are not found yet, by partition and content."""
        self._found: dict[int, list[OffsetRun]] = {}

    async def load(self, receiver: Target, name: str, copied: Mapping[int, OffsetSet]) -> None:
        """Read the committed records outside the `copied` offsets. Raises one of FAILURES."""
        topic = await known_topic(receiver, name)
        partitions = range(len(topic.partitions))
        starts = await offsets_at(receiver, topic, partitions, EARLIEST)
        for partition, end in (await offsets_at(receiver, topic, partitions, LATEST)).items():
            for offsets in copied.get(partition, OffsetSet()).missing_in(range(starts[partition], end)):
                contents = await read_contents(receiver, name, partition, offsets, uncommitted=False)
                late = self._late.setdefault(partition, {})
                for offset, content in contents.items():
                    late.setdefault(content, []).append(offset)

    def without_carried(self, matches: list[Match]) -> list[Match]:
        """The records that the destination lacks."""
        if not self._late:
            return matches
        kept = []
        for match in matches:
            partition, record = match
            late_offsets = self._late.get(partition, {}).get(content_of(match))
            if late_offsets:
                add_to_runs(self._found.setdefault(partition, []), record.offset, late_offsets.pop(0))
            else:
                kept.append(match)
        return kept

    def take_found(self) -> dict[int, list[OffsetRun]]:
        """The records that were left out since the last call, as `CopyCheckpoint.carried`."""
        found = self._found
        self._found = {}
        return found
