"""Prepares large produced batches and searches stored batches without blocking the event loop.

Codecs release the GIL, so they run in their own threads. Work that needs the GIL runs in turns. Memory is
bounded across connections: at most two batches of up to USUAL_BYTES decompressed bytes, and one larger batch,
are prepared at a time. Other batches wait in arrival order. Sampled batches have an extra lane, so that
ordinary producers do not wait behind recompression.
"""

from __future__ import annotations

import asyncio
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple, TypeVar

from kafkawire.aliases import Buffer
from kraft.server.stepping.loading import in_read_thread, loaded
from kraft.server.stepping.turns import Turns
from logstore.preparation import MAX_DECOMPRESSED_BYTES, LongPreparation
from logstore.segments.loads import Load, RemoteLoad
from logstore.steps import BlockingCall, LogSteps

T = TypeVar("T")

USUAL_BYTES: Final = 8 * 1024 * 1024
"""The decompressed size in bytes that most batches stay below."""
USUAL_RECORDS: Final = 50_000
"""A batch with more records counts as large: checking it would block a lane for over 0.1 s."""
_USUAL_CONCURRENCY: Final = 2

_THREADS: Final = ThreadPoolExecutor(_USUAL_CONCURRENCY + 3, thread_name_prefix="records")


class _Lane(NamedTuple):
    """The queue of batches that decompress to at most `limit` bytes."""

    limit: int
    permits: asyncio.Semaphore


class RecordWork:
    """Runs the work on records of one request handler."""

    def __init__(self, turns: Turns) -> None:
        self._turns = turns
        self._usual = _Lane(USUAL_BYTES, asyncio.Semaphore(_USUAL_CONCURRENCY))
        self._sampled = _Lane(USUAL_BYTES, asyncio.Semaphore(1))
        self._large = _Lane(MAX_DECOMPRESSED_BYTES, asyncio.Semaphore(1))

    async def prepare(self, batch: LongPreparation, *, is_trusted: bool) -> Buffer:
        """Return the batch ready for appending. Raises KafkaError (see `prepare`).

        A sample from a trusted connection is returned unchecked if its lane is busy.
        """
        optional = is_trusted and batch.is_sample
        if batch.header.record_count <= USUAL_RECORDS:
            lane = self._usual if batch.config.decodes_records else self._sampled
            if (prepared := await self._prepare(batch, lane, optional=optional)) is not None:
                return prepared
        prepared = await self._prepare(batch, self._large, optional=optional)
        assert prepared is not None, "the large lane has the highest limit"
        return prepared

    async def _prepare(self, batch: LongPreparation, lane: _Lane, *, optional: bool) -> Buffer | None:
        """None means that the batch is too large for the lane."""
        if optional and lane.permits.locked():
            return batch.records
        async with lane.permits:
            steps = batch.steps(lane.limit)
            return await self._finish(steps, await self._turns.finish(_until_aside(steps)))

    async def search(self, steps: LogSteps[T]) -> T:
        """Run a search of a log. Searches that decompress large batches run one at a time."""
        step = await self._turns.finish(_until_aside(steps))
        while isinstance(step, BlockingCall):
            if isinstance(step, Load):
                await (loaded(step) if isinstance(step, RemoteLoad) else in_read_thread(step))
                step = await self._turns.finish(_until_aside(steps))
            else:
                async with self._large.permits:
                    while isinstance(step, BlockingCall) and not isinstance(step, RemoteLoad):
                        step = await self._step_after(steps, step)
        return step

    async def _finish(self, steps: LogSteps[T], step: BlockingCall[object] | T) -> T:
        while isinstance(step, BlockingCall):
            step = await self._step_after(steps, step)
        return step

    async def _step_after(self, steps: LogSteps[T], call: BlockingCall[object]) -> BlockingCall[object] | T:
        await asyncio.get_running_loop().run_in_executor(_THREADS, call)
        return await self._turns.finish(_until_aside(steps))


def _until_aside(steps: LogSteps[T]) -> Generator[None, None, BlockingCall[object] | T]:
    """Take steps until a step needs a thread, or to the end."""
    while True:
        try:
            step = next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
        if step is not None:
            return step
        yield
