"""`send_soon(on_failure=...)`: calls a function when its record has failed."""

import inspect
import logging
from collections.abc import Callable

from kafkawire.errors import KafkaError
from kraft.client.producing.batches import PendingBatch
from kraft.sdk.errors import UsageError, explain

_log = logging.getLogger(__name__)

FailureCallback = Callable[[KafkaError], object]


def check_callback(callback: FailureCallback | None) -> None:
    """Raise UsageError for a callback that would never run."""
    if callback is not None and (not callable(callback) or inspect.iscoroutinefunction(callback)):
        raise UsageError(f"on_failure={callback!r} is wrong. Pass a plain function that takes an exception.")


class FailureCallbacks:
    """The callbacks of the records that are queued or in flight."""

    def __init__(self) -> None:
        self._waiting: dict[PendingBatch, list[tuple[range, FailureCallback]]] = {}

    def add(self, batch: PendingBatch, indexes: range, callback: FailureCallback) -> None:
        """Take over the failure of a batch's record, so that no later call raises that failure."""
        batch.awaited.append(indexes)
        self._watch(batch, indexes, callback)

    def _watch(self, batch: PendingBatch, indexes: range, callback: FailureCallback) -> None:
        if batch not in self._waiting:
            self._waiting[batch] = []
            batch.acknowledged.add_done_callback(lambda _: self._settle(batch))
        self._waiting[batch].append((indexes, callback))

    def run_due(self) -> None:
        """Run the callbacks of settled batches now, instead of in the event loop's next pass."""
        while settled := [batch for batch in self._waiting if batch.acknowledged.done()]:
            for batch in settled:
                self._settle(batch)

    def _settle(self, batch: PendingBatch) -> None:
        for indexes, callback in self._waiting.pop(batch, ()):
            for part, within in batch.parts_with(indexes):
                self._watch(part, within, callback)
            if batch.error is not None:
                try:
                    callback(explain(batch.error))
                except Exception:  # noqa: BLE001 - a user's function must not silence the other callbacks
                    _log.exception("on_failure of send_soon has raised an exception")
