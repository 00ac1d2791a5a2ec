"""Work that partitions leave for their shell."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Generic, TypeVar

from kafkawire.aliases import TopicIdPartition
from logstore.log import Log, LogSlice
from logstore.segments.loads import StartLoad, catalog_not_loaded, load_at_once
from replication.follower import FollowerRole
from replication.holds import Holds

if TYPE_CHECKING:
    from logstore.remote.reads.reader import RemoteReader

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
        self.holds: Holds[P] = Holds()
        """The holds on the commits of all replicas. Placing a hold here visits no replica."""
        self.moved: dict[P, FollowerRole] = {}
        """The followers whose fetch offsets have moved to tiered storage."""
        self._wake = wake
        self.on_truncated = on_truncated
        self.keep_cut = keep_cut
        self.start_load = start_load
        self.remote_readers: list[Callable[[Log, TopicIdPartition], RemoteReader]] = []
        """Has one item once the broker has a bucket."""

    def want_isr_change(self, partition: P) -> None:
        self.isr_changes[partition] = None
        self.awake[partition] = None  # to retry if no reply comes
        self._wake()

    def want_sync(self, partition: P) -> None:
        self.unsynced[partition] = None
        self._wake()

    def remote_reader(self, log: Log, key: TopicIdPartition) -> RemoteReader:
        """The reader of a log below its local start, for the present step. Raises RemoteReadError."""
        if not self.remote_readers:
            raise catalog_not_loaded()
        return self.remote_readers[0](log, key)

    def read_ahead(self, records: LogSlice) -> None:
        """Have the records after these loaded while these are sent."""
        if (load := records.load_ahead()) is not None:
            self.start_load(load, _ignore)
