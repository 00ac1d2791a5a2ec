"""Measures a cluster from this machine, on a temporary topic, with `acks=all`.

1. Write records as fast as possible.
2. Read these records.
3. Send single records, each after the previous record has reached a consumer.
"""

import asyncio
import math
import os
import time
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import aclosing
from typing import Final

import msgspec

from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, translated
from kraft.admin.operations.records.producing import RecordDraft, TopicWriter
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.range_reader import (
    ENDLESS,
    STEP_RECORDS,
    RangeReader,
    ReadTrail,
    fetch_size,
)
from kraft.admin.operations.records.scanning.ranges import TopicRanges, require_online, resolve_ranges
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.admin.operations.topics.removal import apply_topic_deletion, plan_topic_deletion
from kraft.system.shielding import shielded

MAX_SIZE: Final = 16 * 1024 * 1024
MAX_SAMPLES: Final = 1_000_000
_NOISE_BYTES: Final = 1024 * 1024
"""Random bytes that the values are cut from, so that a batch does not compress."""
_BOUNDS_MS: Final = [step * 10**power / 100 for power in range(10) for step in (10, 15, 20, 30, 50, 70)]


class BenchOptions(msgspec.Struct, frozen=True):
    """`records` for the throughput and `samples` for the latency, each of `size` bytes."""

    records: int = 100_000
    size: int = 1024
    samples: int = 1000
    partitions: int = 3
    replication_factor: int = -1


class Throughput(msgspec.Struct, frozen=True):
    """A rate. `client_cpu` is this thread's share of a core: near 1, the client is the limit."""

    seconds: float
    records_per_second: float
    bytes_per_second: float
    client_cpu: float


class LatencyBucket(msgspec.Struct, frozen=True):
    """The samples above the previous bucket's bound."""

    up_to_ms: float
    count: int


class LatencySummary(msgspec.Struct, frozen=True):
    """Percentiles and a histogram."""

    p50_ms: float
    p90_ms: float
    p99_ms: float
    max_ms: float
    histogram: tuple[LatencyBucket, ...]


class BenchReport(msgspec.Struct, frozen=True):
    """The figures of a run. Latencies run from sending a record to its acknowledgement, or its arrival."""

    topic: str
    options: BenchOptions
    produce: Throughput
    consume: Throughput
    acknowledged: LatencySummary
    end_to_end: LatencySummary


def summarize_latencies(milliseconds: Sequence[float]) -> LatencySummary:
    """Summarize one or more samples. The histogram has six buckets for each power of ten."""
    ordered = sorted(milliseconds)
    p50, p90, p99 = (ordered[math.ceil(percent * len(ordered) / 100) - 1] for percent in (50, 90, 99))
    counts = Counter(bisect_left(_BOUNDS_MS, latency) for latency in ordered)
    buckets = (
        LatencyBucket(_BOUNDS_MS[index], counts[index]) for index in range(min(counts), max(counts) + 1)
    )
    return LatencySummary(p50, p90, p99, ordered[-1], tuple(buckets))


async def run_bench(
    target: Target, options: BenchOptions, on_progress: Callable[[float], None]
) -> BenchReport:
    """Measure, and delete the topic even after a failure. `on_progress` gets the finished phases, 0 to 3."""
    if options.records < 1 or not 0 < options.samples <= MAX_SAMPLES or not 0 <= options.size <= MAX_SIZE:
        raise invalid(
            "a number is out of range", f"Use 1 to {MAX_SAMPLES:,} samples, and records of up to 16 MiB."
        )
    name = f"kraft-bench-{os.urandom(4).hex()}"
    creating = asyncio.create_task(
        create_topic(
            target, name, partitions=options.partitions, replication_factor=options.replication_factor
        )
    )
    try:
        created = await shielded(creating)
        options = msgspec.structs.replace(
            options, partitions=created.partitions, replication_factor=created.replication_factor
        )
        with translated():
            return await _Bench(target, name, options, on_progress).run()
    finally:
        await creating  # an interruption must not leave the topic behind
        await _delete(target, name)


async def _delete(target: Target, name: str) -> None:
    try:
        await apply_topic_deletion(target, await plan_topic_deletion(target, name, measured=False))
    except OperationError as error:
        advice = shell_safe(t"Delete the temporary topic with `kraft topics delete {name}`.")
        raise OperationError(error.kind, error.reason, advice, error.code) from error


class _Bench(msgspec.Struct, frozen=True):
    target: Target
    name: str
    options: BenchOptions
    on_progress: Callable[[float], None]

    async def run(self) -> BenchReport:
        produce = await self._produce()
        resolved = await resolve_ranges(self.target, RecordQuery(self.name))
        require_online(self.name, resolved.offline)
        async with aclosing(
            RangeReader(self.target, resolved.topic, fetch_size(self.options.partitions), ReadTrail())
        ) as reader:
            consume = await self._consume(reader, resolved)
            acknowledged, arrived = await self._latencies(reader, resolved)
        return BenchReport(self.name, self.options, produce, consume, acknowledged, arrived)

    def _stopwatch(self) -> Callable[[], Throughput]:
        began = time.perf_counter()
        cpu = time.thread_time()

        def stop() -> Throughput:
            seconds = time.perf_counter() - began
            rate = self.options.records / seconds
            return Throughput(seconds, rate, rate * self.options.size, (time.thread_time() - cpu) / seconds)

        return stop

    async def _produce(self) -> Throughput:
        records = self.options.records
        size = self.options.size
        noise = os.urandom(_NOISE_BYTES + size)
        async with TopicWriter(self.target, self.name) as writer:
            stop = self._stopwatch()
            for number in range(records):
                start = number * size % _NOISE_BYTES
                await writer.send(
                    RecordDraft(noise[start : start + size], partition=number % self.options.partitions)
                )
                if not number % STEP_RECORDS:
                    self.on_progress(number / records)
        return stop()

    async def _consume(self, reader: RangeReader, resolved: TopicRanges) -> Throughput:
        stop = self._stopwatch()
        count = 0
        for partition, offsets in resolved.ranges.items():
            reader.read(partition, offsets)
        while reader.unread:
            count += sum(len(list(records)) for part in await reader.poll() for records in part.steps())
            self.on_progress(1 + count / self.options.records)
        if count != self.options.records:
            reason = f"{self.options.records:,} records were written, and {count:,} were read"
            raise OperationError(FailureKind.CONFLICT, reason, "Check the cluster's default retention.")
        return stop()

    async def _latencies(
        self, reader: RangeReader, resolved: TopicRanges
    ) -> tuple[LatencySummary, LatencySummary]:
        options = self.options
        value = os.urandom(self.options.size)
        acknowledged = []
        arrived = []
        for partition, end in resolved.ends.items():
            reader.read(partition, range(end, ENDLESS))
        async with TopicWriter(self.target, self.name) as writer:
            for number in range(-options.partitions, options.samples):  # the first round only warms up
                began = time.perf_counter()
                await writer.send(RecordDraft(value, partition=number % options.partitions))
                await writer.flush()
                acknowledged.append((time.perf_counter() - began) * 1000)
                async with asyncio.timeout(self.target.timeout):
                    while not await reader.poll():
                        continue
                arrived.append((time.perf_counter() - began) * 1000)
                self.on_progress(2 + max(0, number) / options.samples)
        return summarize_latencies(acknowledged[-options.samples :]), summarize_latencies(
            arrived[-options.samples :]
        )
