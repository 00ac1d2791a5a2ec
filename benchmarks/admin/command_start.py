"""Run time of `kraft --help` and `kraft topics list`, beside an empty interpreter."""

import asyncio
import os
import resource
import statistics
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks.bench import Bench
from benchmarks.figures import Figure
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic

TOPICS = 10


async def measure(bench: Bench) -> Sequence[Figure]:
    """Time each command as a new process, against one node."""
    async with bench.cluster(1, 1) as cluster, Target(cluster.plan.bootstrap) as target:
        for number in range(TOPICS):
            await create_topic(target, f"topic-{number}", partitions=3)
            await target.client.topic(f"topic-{number}").send(b"value")
        listing = f"-m kraft topics list -b {target.address}"
        runs = (
            ("floor: python -c pass", "-c pass"),
            ("kraft --help", "-m kraft --help"),
            ("kraft topics list, names", listing),
            ("kraft topics list, table", f"{listing} -o table"),
        )
        with bench.directory() as cache:
            return [await asyncio.to_thread(_timed, *run, bench.rounds(15, 5), cache) for run in runs]


def _timed(name: str, arguments: str, rounds: int, cache: Path) -> Figure:
    """Time a command. A first, discarded run compiles the modules into `cache`, like an installation."""
    environment = os.environ | {"PYTHONDONTWRITEBYTECODE": "", "PYTHONPYCACHEPREFIX": str(cache)}
    elapsed = []
    used = []
    for _ in range(rounds + 1):
        started = time.perf_counter()
        before = _cpu_of_children()
        subprocess.run([sys.executable, *arguments.split()], env=environment, capture_output=True, check=True)
        elapsed.append(time.perf_counter() - started)
        used.append(_cpu_of_children() - before)
    note = f"median of {rounds}; {statistics.median(used[1:]):.3f} s of CPU"
    return Figure(name, statistics.median(elapsed[1:]), "s", note=note)


def _cpu_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
