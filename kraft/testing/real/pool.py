"""Shares clusters among the tests of one process."""

from typing import Final

from kraft.testing.real.cluster import ProcessCluster
from kraft.testing.real.errors import ClusterError
from kraft.testing.real.layout import ClusterLayout

MAX_CLUSTERS: Final = 3


class ClusterPool:
    """Keeps a running cluster for each of the `limit` most recently used layouts."""

    def __init__(self, limit: int = MAX_CLUSTERS) -> None:
        self._limit = limit
        self._running: dict[ClusterLayout, ProcessCluster] = {}

    def take(self, wanted: ProcessCluster) -> ProcessCluster:
        """Reset and return the running cluster with the layout of `wanted`, or else start `wanted`."""
        layout = wanted.layout
        if layout in self._running:
            cluster = self._running.pop(layout)
            self._running[layout] = cluster
            try:
                cluster.reset()
                return cluster
            except ClusterError:  # the damage of an earlier test must not fail this test
                self._running.pop(layout).stop()
        if len(self._running) >= self._limit:
            self._running.pop(next(iter(self._running))).stop()
        wanted.start()
        self._running[layout] = wanted
        return wanted

    def close(self) -> None:
        """Stop all clusters."""
        while self._running:
            self._running.popitem()[1].stop()
