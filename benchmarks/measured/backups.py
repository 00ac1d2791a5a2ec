"""The cost of the backup: CPU, a producer's latency, requests and memory.

Two clusters of three nodes take the same loads in turns. One of them has a bucket on SeaweedFS, which shares
the cores. benchmarks/README.md describes the loads.
"""

import asyncio
import contextlib
import re
import time
import urllib.request
from collections.abc import Sequence
from operator import sub
from pathlib import Path

from benchmarks import clients, loads
from benchmarks.bench import Bench, node_pids
from benchmarks.clients import Load
from benchmarks.figures import Figure, compared, percentile
from benchmarks.warm_pages import warm_pages
from chaos.harness.stores.seaweed import running_seaweed
from chaos.mirrors.operators import call
from kafkawire.private.backups import CREATE_BACKUP, CreateBackup
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import HOST, LocalCluster
from metadata.configs.bucket_keys import BACKUP_INTERVAL, STORE_URL

BULK = Load(300_000, 1024)
BACKLOG = Load(1000, 100_000)
PARTITIONS = 6
QUIET_PARTITIONS = 1000
INTERVAL = 30.0
"""The default of `backup.interval.ms`, in seconds."""
WITHOUT = "no bucket"

_REQUESTS = re.compile(r"^kraft_bucket_requests_total\S* (\S+)$", re.MULTILINE)


async def measure(bench: Bench) -> Sequence[Figure]:
    """Compare the clusters, and then upload two backlogs from one node."""
    with bench.directory() as directory, running_seaweed(directory) as server:
        settings = {**server.settings(), STORE_URL: server.url("a")}
        async with bench.combined(3, settings) as own, bench.combined(3) as plain:
            figures = [await asyncio.to_thread(each, bench, own, plain) for each in (_latency, _bulk)]
            requests = await asyncio.to_thread(_requests, own)
        settings |= {STORE_URL: server.url("b"), BACKUP_INTERVAL: "3600000"}
        async with bench.combined(1, settings) as node:
            return [*figures, *requests, *await asyncio.to_thread(_backlogs, bench, node)]


def back_up(cluster: LocalCluster) -> int:
    """Wait for a restore point, and return its number."""

    async def create() -> int:
        async with asyncio.timeout(clients.TIMEOUT), ClusterClient(cluster.plan.bootstrap) as client:
            created = await call(CREATE_BACKUP, CreateBackup(), client)
            while created.restore_point is None:
                created = await call(CREATE_BACKUP, CreateBackup(created.ticket), client)
            return int(created.restore_point.number)

    return asyncio.run(create())


def _latency(bench: Bench, *pair: LocalCluster) -> Figure:
    results: list[list[float]] = [[], []]
    with contextlib.ExitStack() as stack:
        senders = []
        for bootstrap in (each.plan.bootstrap for each in pair):
            clients.create_topic(bootstrap, "paced", 1, 3)
            senders.append(stack.enter_context(loads.single_records(clients.quiet(bootstrap), "paced")))
            senders[-1](0.5, loads.SINGLE_RATE)
        for _ in range(bench.rounds(3, 1)):
            for send, p99s in zip(senders, results, strict=True):
                back_up(pair[0])  # or the other cluster would bear the last upload
                p99s.append(percentile(send(INTERVAL + 0.5, loads.SINGLE_RATE), 0.99) * 1000)
            bench.say(f"p99: {results[0][-1]:.2f} ms, and {results[1][-1]:.2f} ms with {WITHOUT}")
    return compared("backup, single records: p99", "ms", results[0], WITHOUT, results[1])


def _bulk(bench: Bench, *pair: LocalCluster) -> Figure:
    results: list[list[float]] = [[], []]
    for cluster in pair:
        clients.create_topic(cluster.plan.bootstrap, "bulk", PARTITIONS, 3)
    for _ in range(bench.rounds(3, 1)):
        for title, cluster, costs in zip(("backup", WITHOUT), pair, results, strict=True):
            plan = cluster.plan
            size = 3 * BULK.records * BULK.size
            with (
                warm_pages(plan.directory, plan.directory, size),
                bench.metered(f"bulk {title}", node_pids(cluster)) as measured,
            ):
                clients.produce(plan.bootstrap, "bulk", BULK, PARTITIONS, enable_idempotence=True)
                if cluster is pair[0]:
                    back_up(cluster)
            costs.append(measured.total_cpu / BULK.gigabytes)
        bench.say(f"bulk: {results[0][-1]:.2f} CPU-s/GB, and {results[1][-1]:.2f} with {WITHOUT}")
    return compared("backup, bulk with 3 replicas: CPU", "CPU-s/GB", results[0], WITHOUT, results[1])


def _request_counts(cluster: LocalCluster) -> list[float]:
    counts = []
    for node in cluster.plan.nodes:
        with urllib.request.urlopen(f"http://{HOST}:{node.node_port}/metrics?scope=node") as response:
            counts.append(sum(map(float, _REQUESTS.findall(response.read().decode()))))
    if not all(counts):
        raise clients.ClientFailedError("a broker counts no requests to the store")
    return counts


def _requests(cluster: LocalCluster) -> list[Figure]:
    """The busiest broker's requests in a minute with traffic, and then in an idle interval."""
    bootstrap = cluster.plan.bootstrap
    load = Load(QUIET_PARTITIONS, 100)
    clients.create_topic(bootstrap, "quiet", QUIET_PARTITIONS, 3)

    def settled_counts() -> list[float]:
        back_up(cluster)
        time.sleep(INTERVAL / 10)  # the other brokers read the catalog
        return _request_counts(cluster)

    before = settled_counts()
    end = time.monotonic() + 60
    while time.monotonic() < end:
        clients.produce(bootstrap, "quiet", load, QUIET_PARTITIONS, enable_idempotence=True)
        time.sleep(max(0, min(INTERVAL / 3, end - time.monotonic())))
    busy = max(map(sub, _request_counts(cluster), before, strict=True))
    before = settled_counts()
    time.sleep(INTERVAL)
    idle = max(map(sub, _request_counts(cluster), before, strict=True)) * 60 / INTERVAL
    title = f"{QUIET_PARTITIONS:,} partitions with little traffic"
    return [
        Figure(f"backup, {title}: requests of a broker", busy, "a minute"),
        Figure("backup, idle: requests of a broker", idle, "a minute"),
    ]


def _backlogs(bench: Bench, node: LocalCluster) -> list[Figure]:
    """The peak of the resident memory since the node's start, and the cost of the larger upload."""
    clients.create_topic(node.plan.bootstrap, "backlog", PARTITIONS)
    figures = []
    for times in (1, 10):
        load = Load(times * BACKLOG.records, BACKLOG.size)
        clients.produce(node.plan.bootstrap, "backlog", load, PARTITIONS)
        with bench.metered("backlog", node_pids(node)) as measured:
            back_up(node)
        status = Path(f"/proc/{node.processes[1].pid}/status").read_text()
        peak = int(status.partition("VmHWM:")[2].split()[0]) * 1024 / 1e6
        title = f"backup, backlog of {load.gigabytes:g} GB"
        figures.append(Figure(f"{title}: peak memory of the node", peak, "MB"))
    return [*figures, Figure(f"{title}: CPU", measured.total_cpu / load.gigabytes, "CPU-s/GB")]
