"""A cluster that is large enough for resting links, from the fork server that `dev` uses."""

from contextlib import AsyncExitStack
from pathlib import Path

from benchmarks.wide_cluster import PARTITIONS_PER_TOPIC, WideCluster
from kraft.launch.forking import fork_server
from kraft.launch.local_cluster import BROKERS_AT_ONCE, LocalCluster, plan_cluster
from kraft.server.broker.cluster.broker_links import FEW_BROKERS
from tests.waiting import PATIENCE

BROKERS = max(FEW_BROKERS, BROKERS_AT_ONCE) + 1


async def test_every_partition_takes_writes_after_a_kill_and_gets_in_sync_again(tmp_path: Path) -> None:
    async with AsyncExitStack() as stack:
        forks = stack.enter_context(fork_server())
        cluster = await stack.enter_async_context(
            LocalCluster(plan_cluster(1, BROKERS, tmp_path), forks=forks)
        )
        await cluster.start(PATIENCE)
        wide = WideCluster(cluster, PARTITIONS_PER_TOPIC)
        await wide.create()
        await wide.write()
        await cluster.processes[BROKERS].kill()
        await wide.write()
        await wide.start([BROKERS])
        await wide.settle()
        assert len(cluster.pids()) == BROKERS + 1
    assert not cluster.pids()
