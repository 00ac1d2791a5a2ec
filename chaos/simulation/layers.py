"""Lists the simulations, from the quorum alone to the whole cluster, and runs their seeds."""

import gc
import logging
import multiprocessing
import sys
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Protocol

from chaos.bucket import history as bucket
from chaos.bucket.mutants import MUTANTS as BUCKET_MUTANTS
from chaos.cluster import simulation
from chaos.cluster.mutants import MUTANTS as CLUSTER_MUTANTS
from chaos.cluster.plan import Plan
from chaos.cluster.queue_mutants import MUTANTS as QUEUE_MUTANTS
from chaos.damage import history as damage
from chaos.damage.mutants import MUTANTS as DAMAGE_MUTANTS
from chaos.defaults import history as defaults
from chaos.defaults.mutants import MUTANTS as DEFAULTS_MUTANTS
from chaos.disks import history as disks
from chaos.disks.mutants import MUTANTS as DISK_MUTANTS
from chaos.losses import history as losses
from chaos.losses.mutants import MUTANTS as LOSS_MUTANTS
from chaos.mirrors import history as mirrors
from chaos.mirrors.mutants import MUTANTS as MIRROR_MUTANTS
from chaos.operations.history import run_history as run_operations_history
from chaos.operations.mutants import MUTANTS as OPERATIONS_MUTANTS
from chaos.quorum.mutants import MUTANTS as QUORUM_MUTANTS
from chaos.quorum.simulation import run_history as run_quorum_history
from chaos.registry import history as registry
from chaos.registry.mutants import MUTANTS as REGISTRY_MUTANTS
from chaos.replication import history as replication
from chaos.replication.mutants import MUTANTS as REPLICATION_MUTANTS
from chaos.simulation.planting import MisfitError, Mutant, fits
from chaos.simulation.scenario import RANDOM, Scenario
from chaos.soak.simulated import history as soak
from chaos.soak.simulated.mutants import MUTANTS as SOAK_MUTANTS
from chaos.windows import history as windows
from kraft.system import START_METHOD
from kraft.system.huge_pages import move_heap_to_huge_pages

CHUNK = 32
"""Histories per worker process.

Replacing the process frees its memory, so no garbage collection is needed.
"""
WORTH_HUGE_PAGES = 16
"""Histories per process needed to repay the 0.1 s spent on setting up huge pages."""


class LayerResult(Protocol):
    """The result of a history."""

    @property
    def seed(self) -> int: ...
    @property
    def problem(self) -> str | None:
        """The history's failure; None if all checks passed."""

    @property
    def trace(self) -> int:
        """The trace checksum, identical in every process that runs the seed."""


@dataclass(frozen=True, slots=True)
class Layer:
    """One simulation and the bugs that it has to find."""

    what: str
    run: Callable[[int, Scenario], LayerResult]
    mutants: Mapping[str, Mutant]
    heavy: bool = False
    """Whether histories are long enough to benefit from `kraft.system.huge_pages`."""
    chunk: int = CHUNK
    """Histories per process. A history that measures its own work depends on caches, and so needs 1."""
    history_class: Callable[..., simulation.PlannedHistory] | None = None
    """Makes the history of a `Plan`, in a layer whose histories can be traced and shrunk."""


LAYERS: Mapping[str, Layer] = {
    "cluster": Layer(
        "controllers, brokers and clients, as they ship",
        simulation.run_history,
        {**CLUSTER_MUTANTS, **QUEUE_MUTANTS},
        heavy=True,
        history_class=simulation.ClusterHistory,
    ),
    "damage": Layer(
        "a cluster whose replicas are damaged, and whose machines are reverted, cloned or have a wrong clock",
        damage.run_history,
        DAMAGE_MUTANTS,
        heavy=True,
        history_class=damage.history_of,
    ),
    "defaults": Layer(
        "one to three nodes with nothing set, of which one loses its power or its disk",
        defaults.run_history,
        DEFAULTS_MUTANTS,
        heavy=True,
        history_class=defaults.DefaultsHistory,
    ),
    "losses": Layer(
        "the SDK's workers on a queue that loses records, its state or its cluster",
        losses.run_history,
        LOSS_MUTANTS,
    ),
    "operations": Layer(
        "a cluster whose operators restore backups and replace disks",
        run_operations_history,
        OPERATIONS_MUTANTS,
        chunk=1,
    ),
    "replication": Layer(
        "short histories of a cluster with plain writers and readers, and frequent faults",
        replication.run_history,
        REPLICATION_MUTANTS,
        heavy=True,
        history_class=replication.ReplicationHistory,
    ),
    "quorum": Layer("the controllers' quorum alone", run_quorum_history, QUORUM_MUTANTS),
    "mirrors": Layer(
        "two clusters, of which one mirrors the other until a promotion",
        mirrors.run_history,
        MIRROR_MUTANTS,
        heavy=True,
        history_class=mirrors.MirrorHistory,
    ),
    "disks": Layer(
        "a cluster with a bulk producer, in which a broker's disk is slow or hangs",
        disks.run_history,
        DISK_MUTANTS,
        heavy=True,
        history_class=disks.DiskHistory,
    ),
    "registry": Layer(
        "a schema registry whose clients register and delete through failovers and compaction",
        registry.run_history,
        REGISTRY_MUTANTS,
        heavy=True,
        history_class=registry.RegistryHistory,
    ),
    "bucket": Layer(
        "a cluster with backups and tiered topics on a failing store, and its restores",
        bucket.run_history,
        BUCKET_MUTANTS,
        heavy=True,
        history_class=bucket.BucketHistory,
    ),
    "windows": Layer(
        "a cluster whose disks have Windows' rules for files",
        windows.run_history,
        {},
        heavy=True,
        history_class=windows.WindowsHistory,
    ),
    "soak": Layer(
        "a cluster with a churn of short-lived things, in which no node may grow with age",
        soak.run_history,
        SOAK_MUTANTS,
        history_class=soak.SoakHistory,
    ),
}


def run_seeds(
    layer: str, first: int, count: int, jobs: int, scenario: Scenario = RANDOM
) -> Iterator[LayerResult]:
    """Run `count` seeds from `first` in worker processes; yield the results in seed order."""
    yield from _run(layer, None, scenario, first, count, jobs)


def find(layer: str, mutant: str, first: int, count: int, jobs: int) -> LayerResult | None:
    """The first of these seeds that fails while a bug is planted; None if all pass. Raises MisfitError."""
    for outcome in _run(layer, mutant, LAYERS[layer].mutants[mutant].scenario, first, count, jobs):
        if outcome.problem is not None:
            if not fits(outcome.problem):
                raise MisfitError(
                    f"{mutant} does not fit the code: seed {outcome.seed} failed with {outcome.problem}"
                )
            return outcome
    return None


def _run(
    layer: str, mutant: str | None, scenario: Scenario, first: int, count: int, jobs: int
) -> Iterator[LayerResult]:
    size = max(1, min(LAYERS[layer].chunk, count // jobs))
    chunks = [range(start, min(start + size, first + count)) for start in range(first, first + count, size)]
    with multiprocessing.get_context(START_METHOD).Pool(jobs, set_up_worker, maxtasksperchild=1) as pool:
        for outcomes in pool.imap(partial(_run_chunk, layer, mutant, scenario), chunks):
            yield from outcomes


def run_plan(plan: Plan, layer: str = "cluster", *, printed: bool = False) -> simulation.ClusterResult:
    """Run one history of a layer that has a `history_class`."""
    history_class = LAYERS[layer].history_class
    assert history_class is not None
    return simulation.outcome_of(history_class(plan, printed=printed))


def run_plan_in_worker(plan: Plan, layer: str = "cluster") -> simulation.ClusterResult:
    """Like `run_plan`, in a process of its own."""
    with multiprocessing.get_context(START_METHOD).Pool(1, set_up_worker) as pool:
        return pool.apply(run_plan, (plan, layer))


def set_up_worker() -> None:
    """Set up a worker process: quiet, and without garbage collection."""
    logging.getLogger("kraft").setLevel(logging.CRITICAL)
    logging.getLogger("asyncio").setLevel(logging.CRITICAL)
    ignore_finalizer_errors()
    gc.disable()


def ignore_finalizer_errors() -> None:
    """Suppress errors raised while the objects of dead simulated processes are finalised."""
    sys.unraisablehook = _ignore


def _ignore(_: object) -> None:
    """See `ignore_finalizer_errors`."""


def _run_chunk(layer: str, mutant: str | None, scenario: Scenario, seeds: range) -> list[LayerResult]:
    """Run the seeds. With a mutant, stop at the first failing history."""
    definition = LAYERS[layer]
    if mutant is None and definition.heavy and len(seeds) >= WORTH_HUGE_PAGES:
        move_heap_to_huge_pages()
    if mutant is None:
        return [definition.run(seed, scenario) for seed in seeds]
    outcomes = []
    planted = definition.mutants[mutant]
    with planted.applied():
        for seed in seeds:
            outcomes.append(definition.run(seed, scenario))
            if outcomes[-1].problem is not None:
                break
    return outcomes
