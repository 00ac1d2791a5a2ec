"""No reader of a running broker waits for the disk on the event loop."""

import multiprocessing
import sys
from collections.abc import Callable
from traceback import walk_stack
from typing import Any

import pytest

from chaos.cluster import simulation
from chaos.cluster.plan import Plan
from chaos.cluster.scenarios import small_cluster
from chaos.simulation.layers import run_plan, set_up_worker
from logstore.disk.memory import MemoryFile
from logstore.log import Log
from logstore.segments.loads import DiskLoad

pytestmark = pytest.mark.cluster

READERS = {
    "ClientReads.read",
    "ReplicaSession.collect",
    "StoredBatches.at",
    "Replay.steps",
    "_Cleaning.steps",
    "Integrity.scrub",
}
MAY_WAIT = {
    "Log.open",
    "Log.from_summary",
    "Log.close_with_summary",
    "Log.truncate_to",
    "TruncatedRecords._keep",
    "LogMoves._end",
}
"""Atomic changes of a log, which docs/storage.md names."""
SCENARIO = small_cluster(
    {"kill": 4.0, "leave": 4.0, "reassign": 4.0, "move-logs": 4.0},
    readers=1,
    roll=1.0,
    rare_clients=("queues", "key-writers"),
)


def callers() -> list[tuple[str, str]]:
    frames = walk_stack(sys._getframe(3))
    return [(frame.f_globals["__name__"], frame.f_code.co_qualname) for frame, _ in frames]


def observe(owner: type, name: str, note: Callable[..., None]) -> None:
    method = getattr(owner, name)

    def observed(*arguments: Any, **options: Any) -> Any:
        result = method(*arguments, **options)
        note(result, *arguments)
        return result

    setattr(owner, name, observed)


class Witness:
    """Collects the functions that have caused loads, and the stacks that have read cold bytes on a loop."""

    def __init__(self) -> None:
        self.loading: set[str] = set()
        self.waiting: set[str] = set()
        self._fresh: set[tuple[str, int]] = set()
        observe(MemoryFile, "read_at", self._read)
        observe(Log, "read", self._found)
        observe(DiskLoad, "__init__", lambda *_: self.loading.update([name for _, name in callers()]))

    def _found(self, found: Any, log: Log, offset: int, _size: int) -> None:
        if log.integrity.is_fresh(offset):
            self._fresh.add((found.file.path, found.position))

    def _read(self, data: bytes, file: MemoryFile, position: int, _size: int) -> None:
        is_cached = file._storage.cache.has(file, position, len(data))
        if is_cached or not file.path.endswith((".log", ".index")):
            return
        stack = [(module, name) for module, name in callers() if name != "ThreadJob.run"]
        names = [name for _, name in stack]
        if (file.path, position) in self._fresh and "Log.read" not in names:
            return
        owner = next(module for module, _ in stack if module.startswith(("kraft.", "chaos.", "replication.")))
        if not owner.startswith(("chaos.", "kraft.server.quorum")) and MAY_WAIT.isdisjoint(names):
            self.waiting.add(" < ".join(names[:14]))  # neither a thread nor a check


def witnessed_histories() -> tuple[set[str], set[str]]:
    """The readers that have never met a cold range, and the waits. Changes its process for good."""
    simulation.COLD_SHARE = 1.0
    witness = Witness()
    for seed in range(10):
        assert run_plan(Plan(seed, length=12.0, scenario=SCENARIO)).problem is None
        if witness.loading >= READERS:
            break
    return READERS - witness.loading, witness.waiting


def test_no_reader_touches_a_cold_range_on_the_loop() -> None:
    with multiprocessing.get_context("fork").Pool(1, set_up_worker) as pool:
        assert pool.apply(witnessed_histories) == (set(), set())
