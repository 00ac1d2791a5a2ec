"""Prepares large produced batches and searches stored batches without blocking the event loop.

Codecs release the GIL, so they run in their own threads. Work that needs the GIL runs in turns. Memory is
bounded across connections: at most two batches of up to USUAL_BYTES decompressed bytes, and one larger batch,
are prepared at a time. Other batches wait in arrival order. Topics without rules for their records have an
extra lane, so that ordinary producers do not wait behind recompression.
"""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, NamedTuple

from kafkawire.aliases import Buffer
from kafkawire.steps import Done, Steps, advance
from kraft.server.stepping.runner import StepPolicy, run_steps
from kraft.server.stepping.turns import Turns
from logstore.preparation import MAX_DECOMPRESSED_BYTES, LongPreparation
from logstore.steps import BlockingCall, LogStep, LogSteps, RemoteLoad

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
        self._ordinary = _Lane(USUAL_BYTES, asyncio.Semaphore(1))
        self._large = _Lane(MAX_DECOMPRESSED_BYTES, asyncio.Semaphore(1))

    async def prepare(self, batch: LongPreparation, *, is_trusted: bool) -> Buffer:
        """Return the batch ready for appending. Raises KafkaError (see `prepare`).

        A sample from a trusted connection is returned unchecked if its lane is busy.
        """
        optional = is_trusted and batch.is_sample
        if batch.header.record_count <= USUAL_RECORDS:
            lane = self._usual if batch.config.has_record_rules else self._ordinary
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
            return await run_steps(batch.steps(lane.limit), _InTurns(self._turns))

    async def search[T](self, steps: LogSteps[T]) -> T:
        """Run a search of a log. Searches that decompress large batches run one at a time."""
        policy = _Search(self._turns, self._large.permits)
        try:
            return await run_steps(steps, policy)
        finally:
            policy.leave_lane()


class _InTurns(StepPolicy):
    """Shares the event loop with the long requests, and runs codecs in the threads for records."""

    def __init__(self, turns: Turns) -> None:
        self._turns = turns

    async def next_step(self, steps: Iterator[LogStep]) -> LogStep | Done[Any]:
        return await self._turns.finish(_until_waiting(steps))

    async def call(self, step: BlockingCall[Any]) -> None:
        await asyncio.get_running_loop().run_in_executor(_THREADS, step)


class _Search(_InTurns):
    """Occupies the lane from the first decompression on, but not while the search waits for the bucket."""

    def __init__(self, turns: Turns, lane: asyncio.Semaphore) -> None:
        super().__init__(turns)
        self._lane = lane
        self._is_in_lane = False

    async def call(self, step: BlockingCall[Any]) -> None:
        if not self._is_in_lane:
            await self._lane.acquire()
            self._is_in_lane = True
        await super().call(step)

    async def load_remote(self, step: RemoteLoad) -> None:
        self.leave_lane()
        await super().load_remote(step)

    def leave_lane(self) -> None:
        if self._is_in_lane:
            self._is_in_lane = False
            self._lane.release()


def _until_waiting(steps: Iterator[LogStep]) -> Steps[LogStep | Done[Any]]:
    """Pass on the pauses. Returns the first step that waits, or the end."""
    while (step := advance(steps)) is None:
        yield
    return step
