"""What partitions want of their shell."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, TypeVar

P = TypeVar("P")


def _nobody(partition: object) -> None:
    """Where logs are not kept beyond the process nobody has to know that one was cut."""


class PendingWork(Generic[P]):
    """What partitions want of their shell: ISR changes to send, logs to sync.

    `awake` has the partitions that time may change, and those that were written to lately. `wake` is called
    when there is something to send or to sync. `was_cut` is called at once when a log became shorter, before
    anything is appended in the place of its end.
    """

    def __init__(self, wake: Callable[[], None], was_cut: Callable[[P], None] = _nobody) -> None:
        self.isr_changes: dict[P, None] = {}
        self.unsynced: dict[P, None] = {}
        self.awake: dict[P, None] = {}
        self._wake = wake
        self.was_cut = was_cut

    def want_isr_change(self, partition: P) -> None:
        self.isr_changes[partition] = None
        self.awake[partition] = None  # to ask again if there is no answer
        self._wake()

    def want_sync(self, partition: P) -> None:
        self.unsynced[partition] = None
        self._wake()
