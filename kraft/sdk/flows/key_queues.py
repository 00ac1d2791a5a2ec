"""Decides which record is handled next, and which offsets may be committed. A pure core.

Records with the same key in a partition run one after the other. Records without a key are independent. A
record that waits for its retry holds back only its own key, and the committed offset of its partition.
"""

from __future__ import annotations

import heapq
import itertools
import math
from collections import OrderedDict, deque
from collections.abc import Collection
from typing import Generic, TypeVar

import msgspec

from kraft.client.consuming.offset_lookup import TopicPartition

R = TypeVar("R")
L = TypeVar("L")


class KeyedJob(msgspec.Struct, Generic[R], eq=False):
    """A record to handle. `size` is the memory that the record takes, in bytes."""

    record: R
    partition: TopicPartition
    offset: int
    key: bytes | None
    size: int
    attempts: int = 0
    arrival: int = 0


class _Window(Generic[R, L]):
    """The records of one partition that are received and cannot be committed yet."""

    def __init__(self, offset: int) -> None:
        self.unfinished: OrderedDict[int, KeyedJob[R]] = OrderedDict()
        self.by_key: dict[bytes, deque[KeyedJob[R]]] = {}
        self.dead_letters: list[tuple[int, int, L]] = []
        """A heap of (offset, size, dead letter)."""
        self.size = 0
        self.end = offset
        self.started_end = offset


class KeyQueues(Generic[R, L]):
    """Queues records `R` by key, and keeps each dead letter `L` until its offset may be committed.

    The partitions share `capacity` bytes equally.
    """

    def __init__(self, capacity: int) -> None:
        self._capacity = capacity
        self._windows: dict[TopicPartition, _Window[R, L]] = {}
        self._arrivals = itertools.count()
        self._ready: list[tuple[int, KeyedJob[R]]] = []
        self._retries: list[tuple[float, int, KeyedJob[R]]] = []

    def __contains__(self, partition: object) -> bool:
        """Whether the partition has an unfinished record."""
        window = self._windows.get(partition) if isinstance(partition, TopicPartition) else None
        return window is not None and bool(window.unfinished)

    @property
    def partitions(self) -> tuple[TopicPartition, ...]:
        """The partitions that have got a record, and were not dropped."""
        return tuple(self._windows)

    @property
    def full(self) -> set[TopicPartition]:
        """The partitions that have used up their share of the capacity."""
        count = len(self._windows)
        return {each for each, window in self._windows.items() if window.size * count >= self._capacity}

    @property
    def next_retry(self) -> float:
        """The time of the earliest retry; infinite if no record waits for a retry."""
        return self._retries[0][0] if self._retries else math.inf

    def add(self, job: KeyedJob[R]) -> None:
        """Queue a record. The offsets of a partition must rise."""
        window = self._windows.get(job.partition)
        if window is None:
            window = self._windows[job.partition] = _Window(job.offset)
        job.arrival = next(self._arrivals)
        window.unfinished[job.offset] = job
        window.end = job.offset + 1
        window.size += job.size
        if job.key is not None:
            queue = window.by_key.setdefault(job.key, deque())
            queue.append(job)
            if len(queue) > 1:
                return
        heapq.heappush(self._ready, (job.arrival, job))

    def follows(self, partition: TopicPartition, offset: int) -> bool:
        """Whether `offset` comes after all queued records of the partition. A seek can break that order."""
        window = self._windows.get(partition)
        return window is None or offset >= window.end

    def start(self, now: float) -> KeyedJob[R] | None:
        """Take the oldest record that may run, and count the attempt."""
        while self.next_retry <= now:
            heapq.heappush(self._ready, heapq.heappop(self._retries)[1:])
        if not self._ready:
            return None
        _, job = heapq.heappop(self._ready)
        window = self._windows[job.partition]
        window.started_end = max(window.started_end, job.offset + 1)
        job.attempts += 1
        return job

    def holds(self, job: KeyedJob[R]) -> bool:
        """Whether the record is unfinished, and was not dropped with its partition."""
        window = self._windows.get(job.partition)
        return window is not None and window.unfinished.get(job.offset) is job

    def retry(self, job: KeyedJob[R], at: float) -> None:
        """Let a started record run again from the time `at`."""
        heapq.heappush(self._retries, (at, job.arrival, job))

    def finish(self, job: KeyedJob[R], dead_letter: L | None = None) -> tuple[int, list[L]]:
        """Finish a started record.

        Returns the partition's offset to commit, and the dead letters that this offset has just passed.
        """
        window = self._windows[job.partition]
        del window.unfinished[job.offset]
        if dead_letter is None:
            window.size -= job.size
        else:
            heapq.heappush(window.dead_letters, (job.offset, job.size, dead_letter))
        if job.key is not None:
            queue = window.by_key[job.key]
            queue.popleft()
            if queue:
                heapq.heappush(self._ready, (queue[0].arrival, queue[0]))
            else:
                del window.by_key[job.key]
        offset = next(iter(window.unfinished), window.end)
        passed = []
        while window.dead_letters and window.dead_letters[0][0] < offset:
            _, size, letter = heapq.heappop(window.dead_letters)
            window.size -= size
            passed.append(letter)
        return offset, passed

    def wind_down(self, partitions: Collection[TopicPartition]) -> None:
        """Drop the records after the newest started record of each partition.

        Once the remaining records have finished, the committed offset covers every handled record.
        """
        for window in (self._windows[each] for each in partitions if each in self._windows):
            while window.unfinished and next(reversed(window.unfinished)) >= window.started_end:
                window.end, job = window.unfinished.popitem()
                window.size -= job.size
                if job.key is not None:
                    window.by_key[job.key].pop()
        self._sweep()

    def drop(self, partitions: Collection[TopicPartition]) -> None:
        """Forget the records and dead letters of the partitions."""
        for partition in partitions:
            self._windows.pop(partition, None)
        self._sweep()

    def _sweep(self) -> None:
        self._ready = sorted(each for each in self._ready if self.holds(each[-1]))
        self._retries = sorted(each for each in self._retries if self.holds(each[-1]))
