"""Clusters whose nodes come from the test kit's fork server, which saves four fifths of a node's start.

A forked node does not sync its files, and is not a child of the test's process. A test that is about the
start of the program, syncs, memory, limits or the environment uses a plain `LocalCluster`.
"""

import contextlib
import sys
import threading
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kraft.launch.children import spawn_program
from kraft.launch.development import NO_WAITS_FOR_SYNCS
from kraft.launch.forking import ForkServer
from kraft.launch.local_cluster import ClusterPlan, LocalCluster
from kraft.process.readiness import NodeAddresses
from kraft.system import IS_LINUX
from kraft.system.child_exit import ChildProcess
from tests.applied_metadata import applied_everywhere
from tests.waiting import PATIENCE

_ROOT = Path(__file__).resolve().parents[1]
_SERVER = "kraft.testing.real.fork_server"


class Forks:
    """One fork server for all threads of this process. The first node starts the server.

    The server outlives the test that happens to start it, so it works in the repository's root: that test's
    working directory may be deleted.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._server: ForkServer | None = None
        self._owned = contextlib.ExitStack()

    def spawn(
        self, arguments: Sequence[str], environment: Mapping[str, str], log: int, ready: int
    ) -> ChildProcess:
        if not IS_LINUX:
            return spawn_program(
                [sys.executable, "-P", "-m", "kraft", *arguments[1:]], environment, log, ready
            )
        with self._lock:
            if self._server is None:
                # The server dies with the thread that starts it, and a test's thread may end early.
                owner = self._owned.enter_context(ThreadPoolExecutor(1, "fork-server"))
                self._server = ForkServer(_ROOT, _SERVER, syncs=False)
                owner.submit(self._server.start).result()
                self._owned.callback(self._server.close)
            return self._server.spawn(arguments, environment, log, ready)

    def close(self) -> None:
        """End the server and its nodes."""
        with self._lock:
            self._owned.close()
            self._server = None


FORKS = Forks()
"""Each pytest worker has its own, which `tests/conftest.py` closes."""


class _ForkedCluster(LocalCluster):
    async def start(self, timeout: float = PATIENCE) -> dict[int, NodeAddresses]:
        """Start all nodes, and wait until every broker knows the others."""
        addresses = await super().start(timeout)
        if len(self.plan.brokers) > 1 and self.security is None:
            await applied_everywhere(self.plan.nodes)
        return addresses


def forked_cluster(
    plan: ClusterPlan,
    settings: Mapping[str, str] | None = None,
    secret: str | None = None,
    *,
    secure: bool = False,
) -> LocalCluster:
    """A `LocalCluster` of forked nodes. With `secure`, `.security.login(user)` has the clients' settings."""
    settings = {**NO_WAITS_FOR_SYNCS, **(settings or {})}
    return _ForkedCluster(plan, settings, lambda _: ["kraft-node"], secret, FORKS.spawn, secure=secure)
