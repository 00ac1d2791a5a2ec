"""The call that describes how busy a broker is."""

from typing import Final

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.private.call import Nothing, PrivateCall

UNCLASSIFIED: Final = "other"
"""The name for the event loop's work outside the scheduler's classes."""


class LoopLoad(msgspec.Struct, frozen=True):
    """An event loop during the last `window_ms`. `cpu` and `utilization` are shares of that time, 0 to 1."""

    window_ms: int
    cpu: float
    utilization: dict[str, float]
    """By class of work, including UNCLASSIFIED."""
    delay_ms: dict[str, float]
    """The mean wait of the turns that were queued, by class."""
    is_overloaded: bool
    """Whether clients had to queue during nearly all of a full window."""
    memory_shortage: float = 0.0
    """The share of the window in which requests waited for the memory budget."""

    @property
    def client_delay_ms(self) -> float:
        """The mean wait of a request that queues once for its start, and once for its response."""
        return self.delay_ms.get("requests", 0) + self.delay_ms.get("responses", 0)


class BrokerLoad(msgspec.Struct, frozen=True):
    """A broker's load. `loop` is None during the first second after the start."""

    loop: LoopLoad | None
    cleaner_backlog_bytes: int
    cleaner_behind_ms: int
    """The time for which the backlog has given the cleaner its largest share without interruption."""
    coordinator_load_ms: dict[str, int]
    """By internal topic, the longest load among the partitions that the broker now coordinates."""
    has_compiled_kernels: bool | None = None
    """None for a broker before 0.14.0."""
    memory_limit_bytes: int | None = None
    """The broker's share of its container's memory. None without a limit, and before 0.21.0."""
    memory_budgets_bytes: int = 0
    """The memory of an idle broker, and the budgets that its settings allow."""


DESCRIBE_LOAD: Final = PrivateCall("load.describe", Nothing, BrokerLoad, AclOperation.DESCRIBE, changes=False)
