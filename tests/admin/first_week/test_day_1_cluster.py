"""Monday: get to know the cluster."""

import pytest

from kraft.admin.operations.topics.lookup import fetch_topics, require_topic
from tests.admin.records.stored import fill, numbered

pytestmark = pytest.mark.long


async def test_01_save_the_production_cluster_and_guard_it_against_slips(
    newcomer, target, bootstrap, orders, monkeypatch
):
    monkeypatch.delenv("KRAFT_BOOTSTRAP")
    await newcomer.types("protect > a name", f"context add prod --bootstrap-server {bootstrap} --protected")
    deletion = "manage topics > delete topics", f"topics delete {orders} --context prod"
    assert "--confirm prod" in (await newcomer.types(*deletion, status=7)).stderr
    assert await fetch_topics(target, [orders])


async def test_02_list_the_brokers_and_their_addresses(newcomer, target):
    rows = (await newcomer.types("brokers > address", "brokers list --output table")).rows
    for number, broker in target.cluster.brokers.items():
        assert any(row.startswith(f"{number} up {broker.host}:{broker.port} ") for row in rows)


async def test_03_find_the_active_controller(newcomer):
    rows = (await newcomer.types("controllers", "quorum")).rows
    (active,) = (row.split()[0] for row in rows if row.split()[1:2] == ["active"])
    assert f"active controller {active}" in rows


async def test_04_find_the_largest_topic_and_the_disks_that_hold_it(newcomer, target, name):
    await fill(target, f"{name}-a", numbered(range(1)))
    await fill(target, f"{name}-b", numbered(range(100)))
    listed = await newcomer.types("manage topics > rates", f"topics list {name}-* --sort size")
    assert listed.rows == [f"{name}-b", f"{name}-a"]
    disks = await newcomer.types("free space", f"log-dirs --topic {name}-b --replicas")
    (row,) = (row for row in disks.rows if name in row)
    (partition,) = (await require_topic(target, f"{name}-b")).partitions
    assert str(partition.leader) in row.split()


async def test_05_learn_whether_a_misspelt_name_creates_a_topic(newcomer):
    found = await newcomer.types("configs > the source", "configs get --broker 1 --search auto.create")
    (row,) = (row for row in found.rows if row.startswith("auto.create.topics.enable "))
    assert row.endswith(" false")


async def test_06_find_the_topics_that_one_broken_disk_would_destroy(newcomer, target, name):
    await fill(target, name)
    report = await newcomer.reads("risks", "doctor --observe 0", status=None)
    cures = [each["command"] for each in report["findings"] if name in each["subjects"]]
    assert any("--replication-factor 3" in cure for cure in cures)
