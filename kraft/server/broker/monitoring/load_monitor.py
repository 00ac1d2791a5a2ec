"""Keeps a broker's recent load, so that a single call can tell a lasting overload from a burst."""

import math
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Final

from kafkawire.kernels import IS_COMPILED
from kafkawire.private.load import BrokerLoad
from kraft.process.events import Events
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.coordination.runtime import CoordinatorRuntime
from kraft.server.broker.disks.log_cleaner import FULL_BACKLOG_BYTES
from kraft.server.broker.monitoring.load_window import (
    SAMPLE_INTERVAL,
    WINDOW_INTERVALS,
    LoopSample,
    loop_load,
)
from kraft.server.broker.network.connection_limits import connection_limits
from kraft.server.broker.network.request_memory import MemoryWaits
from kraft.server.broker.part import Part
from kraft.server.stepping.scheduler import Scheduler
from logstore.disk.memory_share import IDLE_MEMORY, memory_share
from metadata.configs.remote_read_keys import CACHE_BYTES
from metadata.image import MetadataImage

SHORT_FOR: Final = 5
"""Consecutive samples with waits for memory after which the broker warns."""
WARNING_INTERVAL: Final = 60.0

_EVENTS = Events("listener")


def sample_loop(now: float) -> LoopSample:
    """The totals of the running event loop."""
    return LoopSample(now, time.thread_time(), Scheduler.current().usage())


def memory_budgets(configuration: BrokerConfiguration, image: MetadataImage) -> int:
    """The bytes of an idle broker, and of the budgets that a user can set."""
    requests = connection_limits(configuration).max_request_memory
    others = ("log.cleaner.dedupe.buffer.size", CACHE_BYTES)
    return IDLE_MEMORY + requests + sum(configuration.current_budget(image, key) for key in others)


class LoadMonitor(Part):
    """Samples the event loop and the cleaner. `cleaner_backlog` and `budgets` give bytes."""

    def __init__(
        self,
        cleaner_backlog: Callable[[], int],
        coordinators: Sequence[CoordinatorRuntime[Any]],
        budgets: Callable[[], int],
    ) -> None:
        self._cleaner_backlog = cleaner_backlog
        self._coordinators = coordinators
        self._budgets = budgets
        self._samples: deque[LoopSample] = deque(maxlen=WINDOW_INTERVALS + 1)
        self._behind_since: float | None = None
        self._short_samples = 0
        self._next_warning = -math.inf
        self.memory_waits: Callable[[], MemoryWaits] = MemoryWaits
        """The listeners set this. They are created later, because their handlers need this part."""

    def tick(self, now: float) -> None:
        """See `Part`."""
        if self._samples and now < self._samples[-1].at + SAMPLE_INTERVAL:
            return
        waits = self.memory_waits()
        self._samples.append(sample_loop(now)._replace(waits_for_memory=waits.connections > 0))
        self._warn_of_shortage(waits, now)
        if self._cleaner_backlog() < FULL_BACKLOG_BYTES:
            self._behind_since = None
        elif self._behind_since is None:
            self._behind_since = now

    def _warn_of_shortage(self, waits: MemoryWaits, now: float) -> None:
        self._short_samples = self._short_samples + 1 if waits.connections else 0
        if self._short_samples < SHORT_FOR or now < self._next_warning:
            return
        self._next_warning = now + WARNING_INTERVAL
        holder: dict[str, Any] = {}
        if waits.largest_holder is not None:
            client, size = waits.largest_holder
            holder = {"principal": client.user, "client": client.client_id, "bytes": size}
        _EVENTS.warning("requests.wait_for_memory", connections=waits.connections, **holder)

    def describe(self, now: float) -> BrokerLoad:
        """The reply to DESCRIBE_LOAD."""
        return BrokerLoad(
            loop=loop_load(self._samples),
            cleaner_backlog_bytes=self._cleaner_backlog(),
            cleaner_behind_ms=0 if self._behind_since is None else round((now - self._behind_since) * 1000),
            coordinator_load_ms={
                coordinator.topic: round(max(seconds) * 1000)
                for coordinator in self._coordinators
                if (seconds := _load_times(coordinator))
            },
            has_compiled_kernels=IS_COMPILED,
            memory_limit_bytes=memory_share(),
            memory_budgets_bytes=self._budgets(),
        )


def _load_times(runtime: CoordinatorRuntime[Any]) -> list[float]:
    """The seconds of each active partition. A partition that was empty has needed no load."""
    active = (index for index in runtime.indices() if runtime.shard(index) is not None)
    return [runtime.load_seconds.get(index, 0.0) for index in active]
