"""Loads a shard from its partition's log, in small steps."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from typing import Any, Final

from coordinator.decision import NO_PRODUCER_ID, LogRecord, Shard, TransactionMarker
from kafkawire.records import parse_control_record, records
from kafkawire.steps import Done, advance
from kraft.server.stepping.budgets import REPLAYED_BYTES_PER_STEP
from kraft.server.stepping.runner import StepPolicy
from logstore.steps import LogStep, LogSteps
from replication.committed_reader import Batch, CommittedReader
from replication.partition import LocalReplica

REPLAYED_AT_ONCE: Final = 500
"""Records of one batch that are replayed in one step."""


class OneStepInEachPass(StepPolicy):
    """All replays that share `lock` take one step in each pass of the event loop, however many they are."""

    def __init__(self, lock: asyncio.Lock) -> None:
        self._lock = lock

    async def next_step(self, steps: Iterator[LogStep]) -> LogStep | Done[Any]:
        """See `StepPolicy`."""
        async with self._lock:
            step = advance(steps)
            if not isinstance(step, Done):
                await asyncio.sleep(0)
        return step

    async def pause(self) -> None:
        """Do nothing: `next_step` has paused already."""


def replay_log(partition: LocalReplica, shard: Shard) -> LogSteps[None]:
    """Replay the whole log, and yield between chunks. Raises KafkaError, StorageError.

    A deposed leader's records were truncated before this election. Records above the high watermark count
    too: either they commit, or the shard is dropped.
    """
    log = partition.log
    reader = CommittedReader(partition)
    offset = log.start_offset
    while offset < log.end_offset:
        found = yield from reader.read(offset, REPLAYED_BYTES_PER_STEP, up_to=log.end_offset)
        if not found.batches:
            return
        yield from _replay_batches(found.batches, offset, shard)
        offset = found.next_offset
        yield None


def _replay_batches(batches: Sequence[Batch], start: int, shard: Shard) -> Iterator[None]:
    for header, data, _ in batches:
        if header.is_control:
            if not header.record_count:
                continue
            control = parse_control_record(next(records(data, 0)))
            shard.replay_marker(
                TransactionMarker(
                    control.kind, header.producer_id, header.producer_epoch, control.coordinator_epoch
                )
            )
            continue
        transactional = header.is_transactional
        producer_id = header.producer_id if transactional else NO_PRODUCER_ID
        producer_epoch = header.producer_epoch if transactional else -1
        for number, record in enumerate(records(data, 0), 1):
            if number % REPLAYED_AT_ONCE == 0:
                yield
            if record.offset < start or record.key is None:
                continue
            shard.replay(
                LogRecord(
                    record.key,
                    record.value,
                    record.timestamp,
                    record.offset,
                    producer_id,
                    producer_epoch,
                    transactional,
                )
            )
