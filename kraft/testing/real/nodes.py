"""A node of a test cluster, with the faults that a test can inject."""

import math
from datetime import timedelta
from typing import Literal

from kraft.testing.real.driver import SupervisorThread
from kraft.testing.real.supervisor import CLIENTS


class ClusterNode:
    """A broker or controller. Each method blocks until its fault is in force, and raises ClusterError."""

    def __init__(self, thread: SupervisorThread, node_id: int) -> None:
        self.node_id = node_id
        self._call = thread.call
        self._process = thread.supervisor.processes[node_id]

    def __repr__(self) -> str:
        return self._process.name

    @property
    def running(self) -> bool:
        """Whether the node's process exists. A paused node counts as running."""
        return self._process.running

    def kill(self) -> None:
        """End the node by SIGKILL. Its data stay."""
        self._call(f"kill {self}", lambda cluster: cluster.kill(self.node_id))

    def stop(self) -> None:
        """End the node by a controlled shutdown, which hands over its leaderships."""
        self._call(f"stop {self}", lambda cluster: cluster.stop(self.node_id))

    def pause(self) -> None:
        """Freeze the node by SIGSTOP. Its connections stay open and silent."""
        self._call(f"pause {self}", lambda cluster: cluster.pause(self.node_id))

    def resume(self) -> None:
        """Let a paused node continue, without waiting for its recovery."""
        self._call(f"resume {self}", lambda cluster: cluster.resume(self.node_id))

    def cut(self, *peers: ClusterNode | Literal["clients"]) -> None:
        """Hold back all bytes between the node and `peers`; by default all other nodes and all clients."""
        names = _proxy_names(peers)
        self._call(f"disconnect {self}", lambda cluster: cluster.block(self.node_id, names))

    def slow(self, delay: float | timedelta, *peers: ClusterNode | Literal["clients"]) -> None:
        """Delay each direction between the node and `peers` by `delay` seconds; by default all links."""
        seconds = delay.total_seconds() if isinstance(delay, timedelta) else delay
        if not isinstance(seconds, int | float) or not 0 <= seconds < math.inf:
            raise ValueError(f"{delay!r} is not a delay. Pass seconds or a timedelta, zero or more.")
        names = _proxy_names(peers)
        self._call(f"slow down {self}", lambda cluster: cluster.slow(self.node_id, names, seconds))

    def fill_disk(self) -> None:
        """Make the node's writes fail, its log lines included. The node stops at its next write of data."""
        self._call(f"fill the disk of {self}", lambda cluster: cluster.fill_disk(self.node_id))

    def heal(self) -> None:
        """End the node's faults, and start the node if it is down.

        If no other node has a fault, the call waits until every replica is in sync.
        """
        self._call(f"heal {self}", lambda cluster: cluster.heal([self.node_id]))

    def restart(self) -> None:
        """Stop the node if it runs, then `heal`. The node keeps its address and data."""
        self.stop()
        self.heal()


def _proxy_names(peers: tuple[ClusterNode | Literal["clients"], ...]) -> list[int | str]:
    names: list[int | str] = []
    for peer in peers:
        if isinstance(peer, ClusterNode):
            names.append(peer.node_id)
        elif peer == "clients":
            names += CLIENTS
        else:
            raise ValueError(f'{peer!r} is not a peer. Pass nodes of the cluster, or "clients".')
    return names
