"""The restore of 10 GB from a folder onto one node: time, CPU and memory.

The bucket and the node share one disk, which needs 25 GB of free space. The bucket leaves the page cache
before the restore.
"""

import asyncio
import os
import time
from collections.abc import Sequence
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition

from benchmarks import clients
from benchmarks.bench import Bench
from benchmarks.clients import Load
from benchmarks.figures import Figure
from benchmarks.measured.backups import back_up
from chaos.mirrors.operators import call
from kafkawire.private.backups import DESCRIBE_BACKUPS
from kafkawire.private.call import Nothing
from kraft.client.cluster import ClusterClient
from metadata.configs.bucket_keys import STORE_URL
from metadata.configs.restore_keys import RESTORE_URL

GIGABYTE = Load(10_000, 100_000)
TOPIC = "orders"
PARTITIONS = 10
TIMEOUT = 3600.0


async def measure(bench: Bench) -> Sequence[Figure]:
    """Fill a bucket, remove its node, and restore a new node."""
    gigabytes = bench.rounds(10, 1)
    with bench.directory() as directory:
        url = (directory / "bucket").as_uri()
        async with bench.combined(1, {STORE_URL: url}) as origin:
            bootstrap = origin.plan.bootstrap
            await asyncio.to_thread(clients.create_topic, bootstrap, TOPIC, PARTITIONS)
            for _ in range(gigabytes):
                await asyncio.to_thread(
                    clients.produce,
                    bootstrap,
                    TOPIC,
                    GIGABYTE,
                    PARTITIONS,
                    queue_buffering_max_kbytes=100_000,
                )
                await asyncio.to_thread(back_up, origin)
        bench.say(f"the bucket has {gigabytes} GB")
        _evict_from_page_cache(directory)

        began = time.perf_counter()
        async with bench.combined(1, {RESTORE_URL: url}) as node:
            await _wait_until_restored(node.plan.bootstrap)
            seconds = time.perf_counter() - began
            cpu_seconds, peak_megabytes = _usage_since_start(node.processes[1].pid)
            records = await asyncio.to_thread(_count_records, node.plan.bootstrap)
    if records != gigabytes * GIGABYTE.records:
        raise clients.ClientFailedError(
            f"the restore has {records} of {gigabytes * GIGABYTE.records} records"
        )
    title = f"restore of {gigabytes} GB"
    return [
        Figure(f"{title}: from the node's start to the last log", seconds, "s"),
        Figure(f"{title}: rate", gigabytes * 1000 / seconds, "MB/s"),
        Figure(f"{title}: CPU", cpu_seconds / gigabytes, "CPU-s/GB"),
        Figure(f"{title}: peak memory of the node", peak_megabytes, "MB"),
    ]


def _evict_from_page_cache(directory: Path) -> None:
    """The store has synced each file, so all its pages can go."""
    for path in filter(Path.is_file, directory.rglob("*")):
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


async def _wait_until_restored(bootstrap: str) -> None:
    async with asyncio.timeout(TIMEOUT), ClusterClient(bootstrap) as client:
        while True:
            status = await call(DESCRIBE_BACKUPS, Nothing(), client)
            if not any(topic.is_restoring for topic in status.topics):
                return
            await asyncio.sleep(0.2)


def _usage_since_start(pid: int) -> tuple[float, float]:
    """The CPU seconds of a process, and the peak of its resident memory in MB."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    user_ticks = int(fields[11])
    system_ticks = int(fields[12])
    peak_kibibytes = int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0])
    return (user_ticks + system_ticks) / os.sysconf("SC_CLK_TCK"), peak_kibibytes * 1024 / 1e6


def _count_records(bootstrap: str) -> int:
    consumer = Consumer({**clients.quiet(bootstrap), "group.id": "benchmark"})
    try:
        partitions = (TopicPartition(TOPIC, index) for index in range(PARTITIONS))
        offsets = [consumer.get_watermark_offsets(partition, timeout=30) for partition in partitions]
        return sum(end - start for start, end in offsets)
    finally:
        consumer.close()
