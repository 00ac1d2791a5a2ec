"""Retention and compaction wait for the bucket, on every replica."""

import pytest
from msgspec.structs import replace

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.stores import StoreFault, Trouble
from metadata.configs.bucket_keys import STORE_URL
from replication.topic_holds import configure_replica
from tests.background import running
from tests.broker.disks.test_log_cleaner import Broker, offsets
from tests.bucket.rounds.scripts import append, back_up, create, forked, order, restart, setting


@pytest.mark.cluster
@pytest.mark.parametrize(("policy", "turns_off"), [("delete", True), ("delete", False), ("compact", False)])
@forked
def test_records_stay_until_the_store_returns_or_the_bucket_is_off(policy, turns_off):
    cluster = scripted_cluster({STORE_URL: "", "log.cleaner.enable": "true", "log.cleaner.backoff.ms": "500"})
    configs = {"cleanup.policy": policy, "retention.bytes": "1", "internal.segment.bytes": "200"}
    create(cluster, (1, 2, 3), configs=configs)
    order(cluster, setting(STORE_URL, cluster.url))
    cluster.world.until("the bucket is not turned on", lambda: cluster.image.bucket.restore_point)
    back_up(cluster)
    cluster.world.stores.faults.append(StoreFault(Trouble.AWAY))

    def sizes():
        return [replica.log.size for replica in cluster.replicas(("t", 0))]

    append(cluster, 0)
    whole = 10 * sizes()[0]
    for _ in range(9):
        append(cluster, 0)
    restart(cluster, 3)
    cluster.world.run_for(3)
    assert sizes() == [whole] * 3
    if turns_off:
        order(cluster, setting(STORE_URL, ""))
    else:
        cluster.world.stores.faults.clear()
    cluster.world.until("the logs do not shrink", lambda: max(sizes()) < whole)


async def test_a_new_bucket_stops_a_running_cleaning():
    broker = Broker()
    stopped = broker.host("stopped")
    other = broker.host("other")

    def by_key(key):
        if stopped.log._content.rewriting:
            configure_replica(stopped, replace(stopped.settings, has_bucket=True))
        return broker.hosted.partitions.get(key)

    broker.hosted.by_key = by_key
    async with running(broker.cleaner.run()):
        await broker.cleaned()
    assert stopped.settings.has_bucket
    assert (offsets(stopped.log), other.log.compaction.cleaned_to) == (list(range(12)), 9)
