"""The replicas' one port to their shell."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from kafkawire.aliases import TopicIdPartition
from logstore.log import Log, LogSlice
from logstore.segments.loads import StartLoad, catalog_not_loaded, load_at_once
from replication.follower import FollowerRole
from replication.holds import Holds

if TYPE_CHECKING:
    from logstore.remote.reads.reader import RemoteReader


def _ignore(*arguments: object) -> None:
    """Do nothing; also the default for logs without checkpoints."""


def _without_bucket(*_: object) -> RemoteReader:
    raise catalog_not_loaded()


class PendingWork[P]:
    """The work that replicas leave for the shell, and the services that the shell gives them.

    The work is the ISR changes to send, the logs to sync, and the `awake` replicas, which may have
    running deadlines. The services are arguments. Their defaults suit an owner without an event
    loop, checkpoints or bucket.

    - `wake` is called when new work arrives.
    - `on_truncated` is called right after a truncation, before the next append.
    - `set_aside` is called before a truncation that may remove committed records, with the offset of the
      first record that goes.
    - `start_load` runs the load of a cold read, and then calls back.
    - `remote_reader` gives the reader of a log below its local start, for the present step. It raises
      RemoteReadError.
    """

    def __init__(
        self,
        wake: Callable[[], None],
        on_truncated: Callable[[P], None] = _ignore,
        set_aside: Callable[[P, int], None] = _ignore,
        start_load: StartLoad = load_at_once,
        remote_reader: Callable[[Log, TopicIdPartition], RemoteReader] = _without_bucket,
    ) -> None:
        self.isr_changes: dict[P, None] = {}
        self.unsynced: dict[P, None] = {}
        self.awake: dict[P, None] = {}
        self.holds: Holds[P] = Holds()
        """The holds on the commits of all replicas. Placing a hold here visits no replica."""
        self.moved: dict[P, FollowerRole] = {}
        """The followers whose fetch offsets have moved to tiered storage."""
        self.has_adopted_cleanings = False
        """Whether a follower has raised its `cleaned_to`, which a checkpoint must save."""
        self._wake = wake
        self.on_truncated = on_truncated
        self.set_aside = set_aside
        self.start_load = start_load
        self.remote_reader = remote_reader

    def want_isr_change(self, partition: P) -> None:
        self.isr_changes[partition] = None
        self.awake[partition] = None  # to retry if no reply comes
        self._wake()

    def want_sync(self, partition: P) -> None:
        self.unsynced[partition] = None
        self._wake()

    def read_ahead(self, records: LogSlice) -> None:
        """Begin to load the next range of the log, while `records` are sent."""
        load = records.load_ahead()
        if load is not None:
            self.start_load(load, _ignore)
