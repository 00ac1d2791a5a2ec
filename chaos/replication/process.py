"""The interface of a simulated broker used by `fetching.py` and `upkeep.py`."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from chaos.replication.world import ControllerNode, Links, SimulatedSettings
from chaos.simulation.virtual_time import EventQueue
from kraft.server.broker.disks.log_directories import LogDirectories
from replication.fetches.fetcher import ReplicaFetcher
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.replicas import Replicas


@dataclass(eq=False)
class BrokerSurroundings:
    """Time, randomness, network, controller and topic, shared by all brokers of one history."""

    queue: EventQueue
    rng: random.Random
    links: Links
    controller: ControllerNode
    settings: SimulatedSettings


class Process(Protocol):
    """One incarnation of a broker."""

    broker_id: int
    broker_epoch: int
    directories: LogDirectories
    outbox: PendingWork[LocalReplica]
    replicas: Replicas
    disk_stall: float
    """Seconds added to every sync."""

    @property
    def cluster(self) -> BrokerSurroundings: ...

    @property
    def now(self) -> float: ...

    def enter(self, action: Callable[..., object], *args: object) -> None:
        """Run a callback in this process: now, after its pause, or never if it is dead."""

    def later(self, delay: float, action: Callable[..., object], *args: object) -> None:
        """Run a callback after `delay` seconds."""

    def fetchers_synced(self, fetchers: list[ReplicaFetcher]) -> None:
        """Let these fetchers fetch again."""
