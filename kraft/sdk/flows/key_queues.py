"""Decides which record is handled next, and which offsets may be committed. A pure core.

Records with the same key in a partition run one after the other. Records without a key are independent. A
record that waits for its retry holds back only its own key, and the committed offset of its partition.
Partitions take turns, so the backlog of one partition does not delay another partition.
"""

import heapq
import itertools
import math
from collections import OrderedDict, deque
from collections.abc import Collection

import msgspec

from kraft.client.consuming.offset_lookup import TopicPartition


class KeyedJob[R](msgspec.Struct, eq=False):
    """A record to handle. `size` is the memory that the record takes, in bytes."""

    record: R
    partition: TopicPartition
    offset: int
    key: bytes | None
    size: int
    attempts: int = 0
    batch_size: int = 0
    """The number of records in the batch that this record leads, or 0."""


class _Window[R, L]:
    """The records of one partition that are received and cannot be committed yet."""

    def __init__(self, offset: int) -> None:
        self.unfinished: OrderedDict[int, KeyedJob[R]] = OrderedDict()
        self.by_key: dict[bytes, deque[KeyedJob[R]]] = {}
        self.ready: list[int] = []
        """A heap of the offsets that may start."""
        self.outputs: list[tuple[int, int, L]] = []
        """A heap of (offset, size, output) of finished records."""
        self.output_size = 0
        self.size = 0
        self.end = offset
        self.started_end = offset
        self.is_in_line = False


class KeyQueues[R, L]:
    """Queues records `R` by key, and keeps each record's output `L` until its offset may be committed.

    The partitions share `capacity` bytes equally.
    """

    def __init__(self, capacity: int) -> None:
        self._capacity = capacity
        self._windows: dict[TopicPartition, _Window[R, L]] = {}
        self._occupied: dict[TopicPartition, _Window[R, L]] = {}
        """The windows that may take memory. `full` looks only at these."""
        self._line: deque[_Window[R, L]] = deque()
        """The partitions that wait for a turn. A turn starts one record."""
        self._retry_numbers = itertools.count()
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
        self._occupied = {partition: window for partition, window in self._occupied.items() if window.size}
        return {partition for partition, window in self._occupied.items() if self._fills_share(window.size)}

    def _fills_share(self, size: int) -> bool:
        return size * len(self._windows) >= self._capacity

    @property
    def next_retry(self) -> float:
        """The time of the earliest retry; infinite if no record waits for a retry."""
        return self._retries[0][0] if self._retries else math.inf

    def add(self, job: KeyedJob[R]) -> None:
        """Queue a record. The offsets of a partition must rise."""
        window = self._windows.get(job.partition)
        if window is None:
            window = _Window(job.offset)
            self._windows[job.partition] = window
        window.unfinished[job.offset] = job
        window.end = job.offset + 1
        window.size += job.size
        self._occupied[job.partition] = window
        if job.key is not None:
            queue = window.by_key.setdefault(job.key, deque())
            queue.append(job)
            if len(queue) > 1:
                return
        self._make_ready(window, job)

    def _make_ready(self, window: _Window[R, L], job: KeyedJob[R]) -> None:
        heapq.heappush(window.ready, job.offset)
        if not window.is_in_line:
            self._line_up(window)

    def _line_up(self, window: _Window[R, L]) -> None:
        window.is_in_line = True
        self._line.append(window)

    def follows(self, partition: TopicPartition, offset: int) -> bool:
        """Whether `offset` comes after all queued records of the partition. A seek can break that order."""
        window = self._windows.get(partition)
        return window is None or offset >= window.end

    def start(self, now: float) -> KeyedJob[R] | None:
        """Take the oldest record that may run in the partition whose turn it is, and count the attempt.

        A partition whose waiting output fills its share starts only the record that holds back the output.
        """
        while self._retries and self._retries[0][0] <= now:
            job = heapq.heappop(self._retries)[-1]
            self._make_ready(self._windows[job.partition], job)
        while self._line:
            window = self._line.popleft()
            is_clogged = window.outputs and self._fills_share(window.output_size)
            if not window.ready or (is_clogged and window.ready[0] != next(iter(window.unfinished))):
                window.is_in_line = False
                continue
            self._line.append(window)
            job = window.unfinished[heapq.heappop(window.ready)]
            window.started_end = max(window.started_end, job.offset + 1)
            job.attempts += 1
            return job
        return None

    def gather(self, job: KeyedJob[R], most: int) -> list[R]:
        """Let a started record lead a batch of up to `most` records of its key. A retry keeps its batch."""
        assert job.key is not None
        window = self._windows[job.partition]
        batch = list(itertools.islice(window.by_key[job.key], job.batch_size or most))
        job.batch_size = len(batch)
        window.started_end = max(window.started_end, batch[-1].offset + 1)
        return [batched_job.record for batched_job in batch]

    def halve(self, job: KeyedJob[R]) -> None:
        """Let a started batch of several records run again as two batches, which inherit its attempts."""
        assert job.key is not None
        window = self._windows[job.partition]
        half = job.batch_size // 2
        second = window.by_key[job.key][half]
        second.batch_size = job.batch_size - half
        second.attempts = job.attempts
        job.batch_size = half
        self._make_ready(window, job)

    def holds(self, job: KeyedJob[R]) -> bool:
        """Whether the record is unfinished, and was not dropped with its partition."""
        window = self._windows.get(job.partition)
        return window is not None and window.unfinished.get(job.offset) is job

    def retry(self, job: KeyedJob[R], at: float) -> None:
        """Let a started record run again from the time `at`."""
        heapq.heappush(self._retries, (at, next(self._retry_numbers), job))

    def finish(
        self, job: KeyedJob[R], output: L | None = None, size: int | None = None
    ) -> tuple[int, list[L]]:
        """Finish a started record and its batch. The output takes `size` bytes, by default the record's size.

        Returns the partition's offset to commit, and the outputs that this offset has just passed.
        """
        window = self._windows[job.partition]
        del window.unfinished[job.offset]
        window.size -= job.size
        if job.key is not None:
            queue = window.by_key[job.key]
            queue.popleft()
            while job.batch_size > 1:
                window.size -= window.unfinished.pop(queue.popleft().offset).size
                job.batch_size -= 1
            if queue:
                self._make_ready(window, queue[0])
            else:
                del window.by_key[job.key]
        if output is not None:
            size = job.size if size is None else size
            heapq.heappush(window.outputs, (job.offset, size, output))
            window.size += size
            window.output_size += size
        offset = next(iter(window.unfinished), window.end)
        passed = []
        while window.outputs and window.outputs[0][0] < offset:
            _, size, output = heapq.heappop(window.outputs)
            window.size -= size
            window.output_size -= size
            passed.append(output)
        if window.ready and not window.is_in_line:  # the partition may have been clogged
            self._line_up(window)
        return offset, passed

    def wind_down(self, partitions: Collection[TopicPartition]) -> None:
        """Drop the records after the newest started record of each partition.

        Once the remaining records have finished, the committed offset covers every handled record.
        """
        for window in (self._windows[partition] for partition in partitions if partition in self._windows):
            while window.unfinished and next(reversed(window.unfinished)) >= window.started_end:
                window.end, job = window.unfinished.popitem()
                window.size -= job.size
                if job.key is not None:
                    window.by_key[job.key].pop()
            window.ready = sorted(offset for offset in window.ready if offset in window.unfinished)

    def drop(self, partitions: Collection[TopicPartition]) -> None:
        """Forget the records and outputs of the partitions."""
        for partition in partitions:
            self._windows.pop(partition, None)
            self._occupied.pop(partition, None)
        kept = set(self._windows.values())
        self._line = deque(window for window in self._line if window in kept)
        self._retries = sorted(retry for retry in self._retries if self.holds(retry[-1]))
