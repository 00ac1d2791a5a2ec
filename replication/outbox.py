"""Work that partitions leave for their shell."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, TypeVar

from logstore.log import LogSlice
from logstore.segments.loads import StartLoad, load_at_once
from replication.follower import FollowerRole

P = TypeVar("P")


def _ignore(*arguments: object) -> None:
    """Do nothing; also the default for logs without checkpoints."""


class PendingWork(Generic[P]):
    """ISR changes to send and logs to sync.

    `awake` has the partitions with running deadlines or recent appends. `wake` is called when new work
    arrives. `on_truncated` is called right after a truncation, before the next append. `keep_cut` is
    called before a truncation that may cut committed records, with the offset of the first record that goes.
    `start_load` runs the load of a fetch's cold read, and then calls back.
    """

    def __init__(
        self,
        wake: Callable[[], None],
        on_truncated: Callable[[P], None] = _ignore,
        keep_cut: Callable[[P, int], None] = _ignore,
        start_load: StartLoad = load_at_once,
    ) -> None:
        self.isr_changes: dict[P, None] = {}
        self.unsynced: dict[P, None] = {}
        self.awake: dict[P, bool | None] = {}
        """True marks a partition without an event since its last idle check."""
        self.held: dict[P, None] | None = None
        """While a backup's cut holds all high watermarks, the partitions whose commits wait."""
        self.moved: dict[P, FollowerRole] = {}
        """The followers whose fetch offsets have moved to tiered storage."""
        self._wake = wake
        self.on_truncated = on_truncated
        self.keep_cut = keep_cut
        self.start_load = start_load

    def want_isr_change(self, partition: P) -> None:
        self.isr_changes[partition] = None
        self.awake[partition] = None  # to retry if no reply comes
        self._wake()

    def want_sync(self, partition: P) -> None:
        self.unsynced[partition] = None
        self._wake()

    def read_ahead(self, records: LogSlice) -> None:
        """Have the records after these loaded while these are sent."""
        if (load := records.load_ahead()) is not None:
            self.start_load(load, _ignore)
