"""The context of every benchmark: run length, clusters of real processes, and meters."""

import contextlib
import os
import shutil
import tempfile
import time
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from benchmarks.figures import Figure
from benchmarks.machine import Cpu, CpuMeter
from benchmarks.profiles import Profiles
from interop.targets import Unavailable
from kraft.launch.children import reserve_port
from kraft.launch.development import NO_WAITS_FOR_SYNCS
from kraft.launch.local_cluster import ClusterPlan, LocalCluster, NodePlan, plan_cluster

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "kraft-node"
"""The folder for downloads, which all checkouts share."""


@dataclass(slots=True)
class Measured:
    """The time and CPU of a metered block, filled in when it ends."""

    seconds: float = 0.0
    cpu: dict[str, Cpu] = field(default_factory=dict)

    @property
    def total_cpu(self) -> float:
        """CPU seconds of all processes."""
        return sum(each.total for each in self.cpu.values())


@dataclass(frozen=True, slots=True)
class Bench:
    """Options of a run. `quick` selects fewer rounds. Data goes under `parent`, on any file system."""

    quick: bool
    parent: Path | None
    profiles: Profiles | None
    loads: Sequence[str] = ()
    """The loads of `broker_loads` to run; all by default."""
    against: str | None = None
    """The interpreter of another kraft-node, which takes the place of Kafka in `broker_loads`."""
    neighbours: Sequence[str] = ()
    """The trials of `neighbours` to run; all by default."""
    failures: list[str] = field(default_factory=list)

    def rounds(self, full: int, quick: int) -> int:
        """Number of repetitions."""
        return quick if self.quick else full

    def say(self, text: str) -> None:
        """Print a progress message."""
        print(f"  {text}", flush=True)

    @contextlib.contextmanager
    def attempt(self, title: str) -> Iterator[None]:
        """Report a failure of the block in `failures`, and let the run go on."""
        try:
            yield
        except Unavailable as error:
            self.say(f"left out: {error}")
        except Exception as error:  # noqa: BLE001 - one measurement must not cost the others' figures
            traceback.print_exc()
            self.failures.append(f"{title}: {error!r}")

    @contextlib.contextmanager
    def directory(self) -> Iterator[Path]:
        """A temporary directory."""
        path = Path(tempfile.mkdtemp(prefix="kraft-bench-", dir=self.parent))
        try:
            yield path
        finally:
            shutil.rmtree(path)

    def cluster(
        self, controllers: int, brokers: int, settings: Mapping[str, str] | None = None
    ) -> contextlib.AbstractAsyncContextManager[LocalCluster]:
        """A running cluster of processes, killed afterwards."""
        return self.planned(partial(plan_cluster, controllers, brokers), settings)

    def combined(
        self, nodes: int, settings: Mapping[str, str] | None = None
    ) -> contextlib.AbstractAsyncContextManager[LocalCluster]:
        """As `cluster`, with nodes that have both roles."""
        return self.planned(partial(plan_combined, nodes), settings)

    @contextlib.asynccontextmanager
    async def planned(
        self, plan: Callable[[Path], ClusterPlan], settings: Mapping[str, str] | None = None
    ) -> AsyncIterator[LocalCluster]:
        """As `cluster`, with the nodes that `plan` places in a directory."""
        with self.directory() as directory:
            async with LocalCluster(plan(directory), {**NO_WAITS_FOR_SYNCS, **(settings or {})}) as cluster:
                await cluster.start()
                yield cluster

    @contextlib.contextmanager
    def metered(self, label: str, pids: Mapping[str, int]) -> Iterator[Measured]:
        """Measure the time of the block and the CPU that these processes use in it; profile them if asked."""
        measured = Measured()
        with contextlib.ExitStack() as stack:
            if self.profiles is not None:
                stack.enter_context(self.profiles.taken(label.replace(" ", "-"), pids))
            meter = CpuMeter(pids)
            started = time.perf_counter()
            yield measured
            measured.seconds = time.perf_counter() - started
            measured.cpu = meter.read()


Benchmark = Callable[[Bench], Awaitable[Sequence[Figure]]]


def plan_combined(nodes: int, directory: Path) -> ClusterPlan:
    """Plan the nodes 1, 2, … with both roles."""
    planned = (NodePlan(1 + n, "controller,broker", reserve_port(), reserve_port()) for n in range(nodes))
    return ClusterPlan(tuple(planned), directory)


def node_pids(cluster: LocalCluster) -> dict[str, int]:
    """The process ids of all running nodes, by name."""
    return {process.name: process.pid for process in cluster.processes.values() if process.running}
