"""Expiry and the copy from an origin, in simulated clusters."""

import pytest

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.stores import StoreFault, Trouble
from kafkawire.private.backups import RESTORE_TOPIC, RestoreTopic
from kraft.client.admin import Admin
from replication.backups.names import CatalogName, data_name
from tests.bucket.restore.scripts import append, ask, await_logs, back_up, create, restored
from tests.bucket.rounds.scripts import order, setting
from tests.chaos.children import in_a_child
from tests.mirrors.sides import Side

pytestmark = pytest.mark.cluster

SHORT = {"backup.interval.ms": "200", "backup.retention.ms": "5000"}
TIERED = {"remote.storage.enable": "true"}


def with_topics(*names):
    cluster = scripted_cluster(SHORT, brokers=1)
    for name in names:
        create(cluster, name, configs=TIERED)
        append(cluster, name, f"a record of {name}".encode())
        back_up(cluster)
    return cluster


def bucket_contains(cluster, text):
    return any(text in data for data in cluster.store.objects.values())


def await_expiry(cluster):
    def catalogs():
        return [name for name in cluster.store.objects if CatalogName.parse(name)]

    cluster.world.until("restore points stay", lambda: catalogs() == [cluster.image.bucket.catalog])


def deleted_topics_and_orphans_go_after_the_retention_and_then_only_signs_of_life_follow():
    cluster = with_topics("kept", "deleted", "revived")
    cluster.store.objects |= {data_name(1, "orphan"): b"an orphan", "data/notes.txt": b"a note"}
    for name in ("deleted", "revived"):
        cluster.do(lambda client, name=name: Admin(client).delete_topic(name))
    back_up(cluster)
    cluster.world.run_for(4.5)
    assert bucket_contains(cluster, b"of deleted")
    ask(cluster, Side.call, RESTORE_TOPIC, RestoreTopic("revived", "revived"))
    await_logs(cluster)
    back_up(cluster)
    await_expiry(cluster)
    cluster.world.until("garbage stays", lambda: not bucket_contains(cluster, b"of deleted"))
    assert bucket_contains(cluster, b"of kept")
    assert bucket_contains(cluster, b"a note")
    assert not bucket_contains(cluster, b"an orphan")
    ask(cluster, Side.has, "revived", {0: b"a record of revived"})
    assert cluster.image.bucket.revivals == ()
    cluster.world.run_for(1.0)
    cluster.store.requests.clear()
    cluster.world.run_for(15.0)
    asked = {name.partition("/")[0] for _, name in cluster.store.requests}
    assert asked <= {"alive", ""}  # signs of life, and their deletion


def a_restored_cluster_outlives_the_backup_of_its_origin():
    old_cluster = with_topics("orders")
    before = dict(old_cluster.store.objects)
    cluster = restored(old_cluster, settings=SHORT)
    cluster.world.until("the origin is still needed", lambda: not cluster.image.topics.get("orders").restored)
    assert old_cluster.store.objects == before
    old_cluster.store.objects.clear()
    append(cluster, "orders", b"later")
    back_up(cluster)
    await_expiry(cluster)
    expected = {0: b"a record of orders", 1: b"later"}
    ask(cluster, Side.has, "orders", expected)
    await_logs(third := restored(cluster))
    ask(third, Side.has, "orders", expected)


def copies_go_on_after_a_break_that_expiry_has_slept_through():
    cluster = scripted_cluster(SHORT, brokers=1)
    world = cluster.world
    world.stores.faults.append(StoreFault(Trouble.FAILS_DELETES))
    cluster.store.objects |= {data_name(1, f"orphan{number}"): b"" for number in range(1000)}
    back_up(cluster)
    create(cluster, "plain")
    world.until("expiry does not back off", lambda: cluster.store.requests.count(("delete", "")) >= 5)
    for url in ("", cluster.url):
        order(cluster, setting("object.storage.url", url))
        world.run_for(0.5)
    create(cluster, "orders", configs=TIERED)
    append(cluster, "orders", b"a record")
    back_up(cluster)
    ask(cluster, Side.call, RESTORE_TOPIC, RestoreTopic("orders", "again"))
    world.until("the restore does not end", lambda: not cluster.image.topics.get("again").restored)


@pytest.mark.parametrize(
    "script",
    [
        copies_go_on_after_a_break_that_expiry_has_slept_through,
        deleted_topics_and_orphans_go_after_the_retention_and_then_only_signs_of_life_follow,
        a_restored_cluster_outlives_the_backup_of_its_origin,
    ],
)
def test_script(script):
    in_a_child(script)
