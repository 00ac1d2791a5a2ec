"""Counts a backup's requests and bytes in virtual time, for the table in docs/bucket/backup.md.

Run `python -m tests.bucket.upkeep.daily_cost`. No regular check, expiry or repacking falls into the count.
"""

from collections import Counter
from functools import partial

from chaos.bucket.cluster import scripted_cluster
from kafkawire.apis import ApiKey
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.server.broker.bucket.checks.scrubber import FIRST_SCAN_AFTER
from tests.bucket.rounds.scripts import create
from tests.chaos.children import in_a_child

DAY = 86_400
INTERVAL = 30
PARTITIONS = 60
SETTINGS = dict.fromkeys(("backup.interval.ms", "log.retention.check.interval.ms", "log.roll.ms"), "")
"""Replaces the simulation's short times with the defaults."""
LOADS = {
    "idle": (0, 0, 40),
    "one small record in each interval": (1, 100, 40),
    "100 kB/s": (PARTITIONS, 100_000 * INTERVAL // PARTITIONS, 32),
}
"""The partitions that get records, their bytes in each interval, and the number of intervals."""


async def produce(partitions, size, client):
    batch = memoryview(build_batch([(-1, None, bytes(size))]))
    for index in range(partitions):
        request = ProduceRequest(None, 1, 10_000, [ProducePartition("t", index, batch)])
        response = await client.call((await client.leader("t", index)).node_id, ApiKey.PRODUCE, request)
        assert not response.results[0].error_code


def totals(cluster):
    total = Counter()
    for broker_id in cluster.brokers:
        counters = cluster.broker(broker_id).context.bucket.service.access.counters
        total.update(counters.requests)
        total.update({f"{verb} bytes": size for verb, size in counters.bytes.items()})
    return total


def main():
    cluster = scripted_cluster(SETTINGS)
    world = cluster.world
    create(cluster, *((index % 3 + 1,) for index in range(PARTITIONS)), configs={"min.insync.replicas": "1"})
    world.run_for(FIRST_SCAN_AFTER + INTERVAL / 2)
    for name, (partitions, size, intervals) in LOADS.items():
        before = totals(cluster)
        for _ in range(intervals):
            ends_at = world.simulator.now + INTERVAL
            cluster.do(partial(produce, partitions, size))
            world.run_for(ends_at - world.simulator.now)
        scale = DAY / (intervals * INTERVAL)
        counts = sorted((totals(cluster) - before).items())
        print(
            f"{name}, for a day:",
            ", ".join(f"{count * scale:,.0f} {what}" for what, count in counts),
            flush=True,
        )


if __name__ == "__main__":
    in_a_child(main)
