"""The clusters that clients are run against."""

import contextlib
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from kraft.launch.local_cluster import LocalCluster, plan_cluster
from kraft.version import __version__


class Unavailable(Exception):  # noqa: N818 - a fact about this machine, not an error
    """A client or broker cannot run on this machine. The message says why, in one line."""


@dataclass(frozen=True, slots=True)
class Target:
    """A running cluster: its title in tables, its address and its maximum replication factor."""

    title: str
    bootstrap: str
    replication_factor: int


SETTINGS: Mapping[str, str] = {"group.initial.rebalance.delay.ms": "0"}
"""Settings for both our brokers and Apache Kafka, so that the outcomes are comparable."""

SHARE_SETTINGS: Mapping[str, str] = {
    "group.share.min.record.lock.duration.ms": "1000",
    "group.share.min.heartbeat.interval.ms": "500",
    "group.share.heartbeat.interval.ms": "500",
}
"""More such settings, which allow short locks and shorten the wait for an assignment."""


@contextlib.asynccontextmanager
async def ours(directory: Path) -> AsyncIterator[Target]:
    """Three controllers and three brokers on loopback, killed afterwards. Raises StartError."""
    async with LocalCluster(plan_cluster(3, 3, directory), {**SETTINGS, **SHARE_SETTINGS}) as cluster:
        await cluster.start()
        yield Target(f"kraft-node {__version__}", cluster.plan.bootstrap, 3)
