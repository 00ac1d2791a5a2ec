"""Reads and writes the arrays of topics and their partitions in Produce and Fetch messages."""

from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from operator import itemgetter
from struct import Struct
from typing import Final

from kafkawire.codec.primitives import (
    TopicRef,
    compact_string,
    invalid,
    plain_string,
    read_unsigned,
    skip_tags,
)
from kafkawire.codec.values import MAX_STRING_BYTES
from kafkawire.codec.varints import unsigned
from kafkawire.steps import Steps

PARTITIONS_PER_STEP: Final = 128

_INT16: Final = Struct(">h")
_INT32: Final = Struct(">i")
_TOPIC: Final = itemgetter(0)

type PartitionsReader[T] = Callable[[memoryview, int, TopicRef, int, list[T]], int]
"""Takes (body, position, topic, count, list). Appends `count` partitions, and returns the next position."""


class TopicsReader[T]:
    """Reads one version's array of at most `most` topics, with at most `most` partitions in all.

    The methods raise as the methods of `FieldReader` do.
    """

    def __init__(self, partitions: PartitionsReader[T], most: int, *, compact: bool, by_id: bool) -> None:
        self._partitions = partitions
        self._most = most
        self._compact = compact
        self._by_id = by_id

    def read(self, body: memoryview, position: int, into: list[T]) -> int:
        """Append the partitions of all topics to `into`, and return the position after the array."""
        topics, position = self._count(body, position)
        while topics:  # cheaper than a range
            topics -= 1
            topic, count, position = self._topic(body, position, len(into))
            position = self._partitions(body, position, topic, count, into)
            if self._compact:
                position = skip_tags(body, position) if body[position] else position + 1
        return position

    def read_in_steps(self, body: memoryview, position: int, into: list[T]) -> Steps[int]:
        """Read like `read`, and yield between topics and after every few partitions."""
        topics, position = self._count(body, position)
        for number in range(topics):
            if number:
                yield
            topic, count, position = self._topic(body, position, len(into))
            while count > PARTITIONS_PER_STEP:
                position = self._partitions(body, position, topic, PARTITIONS_PER_STEP, into)
                count -= PARTITIONS_PER_STEP
                yield
            position = self._partitions(body, position, topic, count, into)
            if self._compact:
                position = skip_tags(body, position) if body[position] else position + 1
        return position

    def _count(self, body: memoryview, position: int) -> tuple[int, int]:
        if self._compact:
            topics = body[position]
            position = position + 1
            if topics > 0x7F:
                topics, position = read_unsigned(body, position - 1)
            topics -= 1
        else:
            (topics,) = _INT32.unpack_from(body, position)
            position = position + 4
        if not 0 <= topics <= self._most:
            raise invalid(f"{topics} topics")
        return topics, position

    def _topic(self, body: memoryview, start: int, earlier: int) -> tuple[TopicRef, int, int]:
        """A topic, its number of partitions, and their position. `earlier` partitions have been read."""
        if self._by_id:
            length = 16
        elif self._compact:
            length = body[start]
            start = start + 1
            if length > 0x7F:
                length, start = read_unsigned(body, start - 1)
            length -= 1
        else:
            (length,) = _INT16.unpack_from(body, start)
            start = start + 2
        if not 0 <= length <= MAX_STRING_BYTES:
            raise invalid(f"a topic name of {length} bytes")
        end = start + length
        if self._compact:
            count = body[end]
            position = end + 1
            if count > 0x7F:
                count, position = read_unsigned(body, end)
            count -= 1
        else:
            (count,) = _INT32.unpack_from(body, end)
            position = end + 4
        if not 0 <= count <= self._most - earlier:
            raise invalid(f"{count} partitions")
        topic = body[start:end].tobytes()
        return topic if self._by_id else topic.decode(), count, position


def write_topics[Result: tuple[object, ...]](
    results: Sequence[Result], out: bytearray, write: Callable[[list[Result]], None], *, compact: bool
) -> Iterator[int]:
    """Append the items of a topic array to `out` in steps. Each step yields the number of items so far.

    The first field of a result is its topic. Consecutive results of a topic share one item. `write` appends
    the partitions of some results.
    """
    for topics, (topic, group) in enumerate(groupby(results, _TOPIC), 1):
        run = list(group)
        if compact:
            out += compact_string(topic) if isinstance(topic, str) else topic
            out += unsigned(len(run) + 1)
        else:
            out += plain_string(topic)
            out += _INT32.pack(len(run))
        if len(run) <= PARTITIONS_PER_STEP:
            write(run)
        else:
            for start in range(0, len(run), PARTITIONS_PER_STEP):
                yield topics
                write(run[start : start + PARTITIONS_PER_STEP])
        if compact:
            out.append(0)
        yield topics
