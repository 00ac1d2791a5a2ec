"""Remembers which dead letters were replayed, in the offsets of a consumer group.

All dead letters before a partition's committed offset were replayed. A replay may also choose single dead
letters beyond that offset, which the commit's metadata then lists. Resetting the group forgets both.
"""

import base64
import zlib
from bisect import bisect_right
from collections.abc import Iterable
from itertools import accumulate, pairwise
from typing import Final

from kafkawire.task_errors import REPLAY_GROUP_PREFIX
from kraft.client.consuming.groups.requests import SessionOptions, fetch_commits
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.coordinators import Coordinator

MAX_METADATA: Final = 4096
"""The default of the brokers' `offset.metadata.max.bytes`."""


def replay_group(topic: str) -> str:
    """The group that remembers the replays of a dead letter topic."""
    return REPLAY_GROUP_PREFIX + topic


class ReplayMarks:
    """The offsets of one partition that need no replay, because they were replayed or have no record."""

    def __init__(self, spans: Iterable[range] = ()) -> None:
        self._edges: list[int] = []
        """The start and the stop of each run of marked offsets, ascending."""
        for span in sorted(filter(None, spans), key=lambda span: span.start):
            if self._edges and span.start <= self._edges[-1]:
                self._edges[-1] = max(self._edges[-1], span.stop)
            else:
                self._edges += span.start, span.stop

    def __contains__(self, offset: int) -> bool:
        return bisect_right(self._edges, offset) % 2 == 1

    def with_spans(self, spans: Iterable[range]) -> ReplayMarks:
        """These marks, and the offsets of `spans`."""
        return ReplayMarks([*_runs(self._edges), *spans])

    @property
    def first_unmarked(self) -> int:
        """The offset to commit."""
        return self._edges[1] if 0 in self else 0

    def metadata(self) -> str:
        """The text to commit beside `first_unmarked`: the compressed distances between the further edges."""
        edges = self._edges[1:] if 0 in self else [0, *self._edges]
        distances = ",".join(str(later - earlier) for earlier, later in pairwise(edges))
        packed = base64.b85encode(zlib.compress(distances.encode(), 9)).decode()
        return f"{_prefix(edges[0])}{packed}" if distances else ""

    @staticmethod
    def of_commit(offset: int, metadata: str) -> ReplayMarks:
        """Read a commit. Metadata counts only beside its own offset, which a tool may have moved since."""
        distances: list[int] = []
        if metadata.startswith(prefix := _prefix(offset)):
            distances += map(int, zlib.decompress(base64.b85decode(metadata[len(prefix) :])).split(b","))
        return ReplayMarks(_runs([0, *accumulate(distances, initial=offset)]))


def _runs(edges: list[int]) -> Iterable[range]:
    return map(range, edges[::2], edges[1::2], strict=False)


def _prefix(offset: int) -> str:
    return f"replayed-beyond:{offset}:"


async def fetch_marks(
    coordinator: Coordinator, group: str, topic: str, partitions: int, timeout: float
) -> dict[int, ReplayMarks]:
    """The marks of each partition, once no transaction has pending marks. Raises KafkaError."""
    wanted = [TopicPartition(topic, index) for index in range(partitions)]
    commits = await fetch_commits(coordinator, SessionOptions(group, commit_timeout=timeout), wanted)
    return {index: ReplayMarks() for index in range(partitions)} | {
        partition.partition: ReplayMarks.of_commit(offset, metadata or "")
        for partition, (_, offset, _, metadata) in commits.items()
    }
