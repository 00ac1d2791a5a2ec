"""Ties the records of `send_soon` to the reader or the queue whose input has led to them.

Code that takes input adopts the `Outputs` of its reader. They lie in a context variable, so they also cover
the tasks that this code starts, and its sends through other clients. Other code of the program has another
context, and holds up no commit.
"""

import asyncio
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.errors import OutcomeUnknownError
from kraft.sdk.errors import explain

if TYPE_CHECKING:
    from kraft.client.producing.batches import PendingBatch

ADOPTED: ContextVar[tuple[Outputs, ...]] = ContextVar("kraft.outputs", default=())
"""The outputs to which the running code's records belong."""

_OTHER_LOOP_TIMEOUT = 120.0
"""Seconds to wait for a client on another event loop, which may be blocked by this very wait."""


class _Unsettled(NamedTuple):
    """The places of records in a batch. `hurry` ends the batch's lingering."""

    indexes: list[int]
    hurry: Callable[[], None]


class Outputs:
    """The records that were sent for some input. `consequence` says what follows from a failed record.

    A record is added on its client's event loop, which need not be the reader's.
    """

    def __init__(self, consequence: str) -> None:
        self.failure: KafkaError | None = None
        self._consequence = consequence
        self._unsettled: dict[PendingBatch, _Unsettled] = {}
        self._is_closed = False

    def adopt(self) -> None:
        """Count the caller's further records, until `close`."""
        adopted = ADOPTED.get()
        if not self._is_closed and self not in adopted:
            still_open = (outputs for outputs in adopted if not outputs._is_closed)
            ADOPTED.set((*still_open, self))

    def close(self) -> None:
        """Count no further records."""
        self._is_closed = True

    @property
    def are_stored(self) -> bool:
        """Whether all records so far are acknowledged."""
        return not self._unsettled and self.failure is None

    def add(self, batch: PendingBatch, index: int, hurry: Callable[[], None]) -> None:
        """Count a record that has just been queued."""
        if not self._is_closed:
            self._watch(batch, index, hurry)

    def _watch(self, batch: PendingBatch, index: int, hurry: Callable[[], None]) -> None:
        if batch not in self._unsettled:
            self._unsettled[batch] = _Unsettled([], hurry)
            batch.acknowledged.add_done_callback(partial(self._settle, batch))
        self._unsettled[batch].indexes.append(index)

    def _settle(self, batch: PendingBatch, _: object) -> None:
        """The batch goes last, so that another thread never misses both the batch and its outcome."""
        unsettled = self._unsettled[batch]
        if batch.parts:
            for index in unsettled.indexes:
                for part, within in batch.parts_with(range(index, index + 1)):
                    self._watch(part, within.start, unsettled.hurry)
        self.failure = self.failure or batch.error
        del self._unsettled[batch]

    def check(self) -> None:
        """Raise the error of the first failed record, at each call."""
        if self.failure is not None:
            raise explain(self.failure, f"A record of send_soon has failed, so {self._consequence}. ")

    async def stored(self) -> None:
        """Wait for the records so far, and raise as `check` does. Later records do not prolong the wait."""
        for batch, unsettled in self._unsettled.copy().items():
            if self.failure is None:
                error = await _outcome(batch, unsettled)
                self.failure = self.failure or error
        self.check()


async def _outcome(batch: PendingBatch, unsettled: _Unsettled) -> KafkaError | None:
    loop = batch.acknowledged.get_loop()
    if batch.acknowledged.done() and not batch.parts:
        return batch.error
    if loop is asyncio.get_running_loop():
        return await _first_error(batch, unsettled)
    if not loop.is_closed():
        waiting = asyncio.run_coroutine_threadsafe(_first_error(batch, unsettled), loop)
        done, _ = await asyncio.wait([asyncio.wrap_future(waiting)], timeout=_OTHER_LOOP_TIMEOUT)
        if done and not waiting.cancelled():
            return waiting.result()
        if batch.acknowledged.done() and not batch.parts:  # the other client has closed meanwhile
            return batch.error
    return OutcomeUnknownError(ErrorCode.REQUEST_TIMED_OUT, "The event loop of its client does not run.")


async def _first_error(batch: PendingBatch, unsettled: _Unsettled) -> KafkaError | None:
    unsettled.hurry()
    await batch.settled(range(0))
    if not batch.parts:
        return batch.error
    for index in unsettled.indexes:
        if error := await batch.settled(range(index, index + 1)):
            return error
    return None
