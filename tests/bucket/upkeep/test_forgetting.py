"""Removed records leave the bucket, whatever shares their objects, and kept points stay."""

import pytest

from chaos.bucket.cluster import scripted_cluster
from kafkawire.private.backups import RESTORE_TOPIC, RestoreTopic
from kafkawire.private.restore_points import KEEP_POINT, RELEASE_POINT, KeepPoint, ReleasePoint
from kraft.client.admin import Admin
from replication.backups.expiry import forgetting_bound_ms
from tests.bucket.restore.scripts import append, ask, await_logs, back_up, create, set_default
from tests.bucket.rounds.scripts import forked
from tests.mirrors.sides import Side

pytestmark = pytest.mark.cluster

BOUND = forgetting_bound_ms(1000, 100) / 1000 + 1


def holds(cluster, text):
    return any(text in data for data in cluster.store.objects.values())


@forked
def test_a_kept_point_has_its_own_records_until_its_release_and_no_others():
    cluster = scripted_cluster({"backup.interval.ms": "60000", "backup.retention.ms": "1000"}, brokers=1)
    for name in ("people", "orders", "audit"):
        create(cluster, name)
    create(cluster, "cache", configs={"backup.enable": "false"})
    back_up(cluster)
    for name in ("people", "orders", "audit", "cache"):
        append(cluster, name, f"a record of {name}".encode())
    back_up(cluster)
    assert holds(cluster, b"of people")
    assert not holds(cluster, b"of cache")
    cluster.do(lambda client: Admin(client).delete_topic("people"))
    point = back_up(cluster)
    assert ask(cluster, Side.call, KEEP_POINT, KeepPoint("audited", point.number)).is_done
    cluster.do(lambda client: Admin(client).delete_topic("orders"))
    set_default(cluster, "backup.interval.ms", "100")
    cluster.world.run_for(30 + BOUND)  # the upkeep sleeps out the earlier interval first
    assert not holds(cluster, b"of people")
    assert cluster.image.bucket.expired_below > point.number
    ask(cluster, Side.call, RESTORE_TOPIC, RestoreTopic("orders", "back", number=point.number))
    await_logs(cluster)
    ask(cluster, Side.has, "back", {0: b"a record of orders"})
    cluster.do(lambda client: Admin(client).delete_topic("back"))
    assert ask(cluster, Side.call, RELEASE_POINT, ReleasePoint("audited")).is_done
    cluster.world.run_for(BOUND)
    assert not holds(cluster, b"of orders")
    assert holds(cluster, b"of audit")
