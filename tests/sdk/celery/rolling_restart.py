"""Restarts three brokers and three workers in turn under load, and counts the runs of each task.

`python -m tests.sdk.celery.rolling_restart 10000` does so with early and then with late acknowledgements.
"""

import contextlib
import io
import sys
import tempfile
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kraft.testing import Cluster
from tests.sdk.celery.sites import Site
from tests.waiting import PATIENCE, eventually

_POOLS = ("prefork", "threads", "prefork")
_STEPS = 6


def runs_of_tasks(
    cluster: Cluster, site: Site, tasks: int, names: Sequence[str], work: float
) -> Counter[int]:
    """The number of tasks that have run once, twice, and so on. The tasks have the `names` in turn.

    All tasks together occupy a slot for `work` seconds, so that each restart meets a backlog.
    """

    def send(numbers: range) -> None:
        for each in numbers:
            site.send(names[each % len(names)], str(each), work / tasks, ignore_result=True)

    workers = [site.worker(f"-P{pool}", "-c2") for pool in _POOLS]
    site.await_ready(*workers)
    leader = cluster.leader(f"{site.namespace}.celery")
    brokers = sorted(cluster.brokers, key=lambda each: each.node_id != leader.node_id)
    with ThreadPoolExecutor(1) as sender:
        for step in range(_STEPS):
            begun = len(site.journal)
            sending = sender.submit(send, range(tasks * step // _STEPS, tasks * (step + 1) // _STEPS))
            eventually(lambda: len(site.journal), lambda seen: seen > begun)  # noqa: B023
            if step % 2:
                workers[step // 2].terminate()
                assert workers[step // 2].wait(PATIENCE) == 0
                site.await_ready(site.worker(f"-P{_POOLS[step // 2]}", "-c2"))
            else:
                brokers[step // 2].restart()
                cluster.heal()
            sending.result()
    eventually(lambda: site.depth() == 0)
    for each in site.workers:
        each.terminate()
        assert each.wait(PATIENCE) == 0
    journal = site.journal
    return Counter(journal[str(number)] for number in range(tasks))


def main(tasks: int) -> bool:
    results = []
    for name in ("early", "late"):
        with (
            Cluster(brokers=3) as cluster,
            tempfile.TemporaryDirectory() as folder,
            contextlib.redirect_stdout(io.StringIO()) as logs,
            Site(cluster.bootstrap_servers, Path(folder), replicas=3) as site,
        ):
            runs = runs_of_tasks(cluster, site, tasks, [name], work=300)
        results.append(runs == {1: tasks})
        if not results[-1]:
            print(*(each for each in logs.getvalue().splitlines() if ": INFO/" not in each), sep="\n")
        print(f"{name} acknowledgements: tasks by their number of runs: {dict(runs)}", flush=True)
    return all(results)


if __name__ == "__main__":
    sys.exit(not main(int(sys.argv[1])))
