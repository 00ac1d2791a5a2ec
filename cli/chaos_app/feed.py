"""Decides the order in which the input reaches the program. A core."""

from collections import Counter, deque
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from cli.chaos_app.traffic import PartitionName
from kraft.admin.operations.records.producing import RecordDraft

BURST: Final = 6
"""Records that arrive together. Single records would never give a producer two requests in flight."""

Inputs = Mapping[PartitionName, Sequence[RecordDraft]]
"""The records of each partition of the input topics. A partition may have none."""


class InputRecord(NamedTuple):
    """A record with its topic. The draft names the partition."""

    topic: str
    draft: RecordDraft


class Feed:
    """Hands out the input of one run. `ends` has the offset after the records handed out so far.

    Each partition's last record waits until the fault is over. This *tail* makes the program commit in every
    partition once more, which tells that the program has finished.
    """

    def __init__(self, inputs: Inputs) -> None:
        self.ends: Counter[PartitionName] = Counter()
        body = [
            (position / len(drafts), partition, draft)
            for partition, drafts in inputs.items()
            for position, draft in enumerate(drafts[:-1])
        ]
        body.sort(key=lambda entry: entry[0])  # all partitions advance at the same pace
        self._body = deque((partition, draft) for _, partition, draft in body)
        self._tail = deque((partition, drafts[-1]) for partition, drafts in inputs.items() if drafts)

    @property
    def bursts_left(self) -> int:
        """The number of bursts before the tail."""
        return -(-len(self._body) // BURST)

    def burst(self) -> list[InputRecord]:
        """The next few records."""
        return self._take(self._body, BURST)

    def body(self) -> list[InputRecord]:
        """All records before the tail."""
        return self._take(self._body, len(self._body))

    def rest(self) -> list[InputRecord]:
        """All records that are left."""
        return self.body() + self._take(self._tail, len(self._tail))

    def _take(self, waiting: deque[tuple[PartitionName, RecordDraft]], count: int) -> list[InputRecord]:
        records = []
        for _ in range(min(count, len(waiting))):
            partition, draft = waiting.popleft()
            self.ends[partition] += 1
            records.append(InputRecord(partition.topic, draft))
        return records
