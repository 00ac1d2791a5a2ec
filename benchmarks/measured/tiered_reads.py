"""A consumer of a topic that is only in the bucket, beside the store's own rate. Needs SeaweedFS.

The store's own rate is that of a loop which gets the same segments with the broker's library and concurrency,
and drops the bytes unchecked. The loop has a process of its own, as has the consumer.
"""

import asyncio
import json
import re
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from benchmarks import backlog, clients
from benchmarks.bench import Bench, node_pids
from benchmarks.figures import Figure, Other, compared
from benchmarks.machine import CpuMeter
from chaos.harness.stores.proxy import Delayed, StoreProxy
from chaos.harness.stores.seaweed import running_seaweed
from kraft.launch.local_cluster import LocalCluster
from kraft.server.object_store.opening import open_store
from kraft.server.object_store.reading import finish_reading, list_catalogs, read_catalog, read_extent
from logstore.remote.spans import segments_from
from metadata.configs.bucket_keys import STORE_ENDPOINT, STORE_URL

CONCURRENCY = 10
"""The default of `remote.log.reader.threads`."""
DELAY = 0.1
"""Seconds that a distant store adds to each request."""
SETTINGS = {
    "backup.interval.ms": "500",
    "log.retention.check.interval.ms": "500",
    "offsets.topic.num.partitions": "1",
}
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "1"}


async def measure(bench: Bench) -> Sequence[Figure]:
    """Read a small and a large topic from SeaweedFS, and a third topic through a proxy that delays."""
    small = bench.rounds(2000, 400)
    rounds = bench.rounds(3, 1)
    with bench.directory() as directory, running_seaweed(directory) as weed:

        async def run(name: str, records: int, settings: Mapping[str, str]) -> tuple[Figure, float]:
            store = {STORE_URL: weed.url(str(records)), **weed.settings(), **settings}
            async with bench.cluster(1, 1, SETTINGS | store) as cluster:
                await _fill(cluster, records)
                rates = [await _round(bench, cluster, weed.pid, records, store) for _ in range(rounds)]
                ours, own = zip(*rates, strict=True)
                figure = compared(name, "MB/s", ours, "the store alone", own)
                return figure, _peak_memory(cluster)

        _, small_peak = await run("", small, {})
        near, peak = await run("a consumer, with the store on the same cores", 10 * small, {})
        proxy = StoreProxy(weed.port)
        proxy.fault = Delayed(DELAY)
        async with proxy.listening() as endpoint:
            far, _ = await run(
                "a consumer, with 100 ms for each request", 4 * small, {STORE_ENDPOINT: endpoint}
            )
    tenth = Other("a tenth of the data", small_peak)
    return [near, far, Figure("the node's peak memory", peak, "MB", beside=(tenth,))]


async def _fill(cluster: LocalCluster, records: int) -> None:
    """Write the topic, wait until it has left the disk, and restart the node, which resets its peak."""
    bootstrap = cluster.plan.bootstrap
    load = clients.Load(records, backlog.VALUE_SIZE)
    await asyncio.to_thread(clients.create_topic, bootstrap, backlog.TOPIC, backlog.PARTITIONS, 1, TIERED)
    produce = partial(clients.produce, bootstrap, backlog.TOPIC, load, backlog.PARTITIONS)
    await asyncio.to_thread(produce, queue_buffering_max_kbytes=65_536)
    segments = partial(cluster.plan.directory.glob, f"*/{backlog.TOPIC}-*/*.log")
    async with asyncio.timeout(clients.TIMEOUT):
        while {int(each.stem) for each in segments()} != {records // backlog.PARTITIONS}:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    await cluster.stop()
    await cluster.start()


async def _round(
    bench: Bench, cluster: LocalCluster, store_pid: int, records: int, store: Mapping[str, str]
) -> tuple[float, float]:
    """The rates of the consumer and of the store, in MB/s."""
    size = records * backlog.VALUE_SIZE / 1e6
    own = size / await _seconds_of(__name__, text=json.dumps(store))
    meter = CpuMeter({"store": store_pid})
    with bench.metered(f"tiered reads {records}", node_pids(cluster)) as used:
        ours = size / await _seconds_of(backlog.__name__, cluster.plan.bootstrap, str(records))
    cpu = ", ".join(
        f"{name} {each.total * 1000 / size:.2f}" for name, each in (used.cpu | meter.read()).items()
    )
    bench.say(f"{size:.0f} MB: consumer {ours:.0f} MB/s, store {own:.0f} MB/s; CPU seconds a GB: {cpu}")
    return ours, own


async def _seconds_of(module: str, *arguments: str, text: str = "") -> float:
    command = [sys.executable, "-m", module, *arguments]
    return float(
        await asyncio.to_thread(subprocess.check_output, command, input=text.encode(), cwd=backlog.ROOT)
    )


def _peak_memory(cluster: LocalCluster) -> float:
    (pid,) = node_pids(cluster).values()
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) * 1024 / 1e6


async def _get_all(settings: Mapping[str, str]) -> float:
    """Get all remote segments, and return the seconds."""
    store = await open_store(settings[STORE_URL], settings)
    catalog = await read_catalog(store, str((await list_catalogs(store))[-1]))
    roots = [span for log in catalog.remote_logs() for span in log.spans]
    spans = iter(await finish_reading(partial(read_extent, [store]), segments_from(roots, 0, sys.maxsize)))

    async def get_next() -> None:
        for span in spans:
            await store.get(span.content.object_name, span.content.position, span.content.size)

    began = time.perf_counter()
    await asyncio.gather(*(get_next() for _ in range(CONCURRENCY)))
    return time.perf_counter() - began


if __name__ == "__main__":
    print(asyncio.run(_get_all(json.load(sys.stdin))))
