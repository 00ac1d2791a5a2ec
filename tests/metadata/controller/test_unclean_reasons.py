"""Each unclean election is counted and logged with its reason."""

import pytest

from kraft.process.events import Events, HumanFormatter
from kraft.server.controller.elections import WINDOW, PartitionElections
from metadata.delta import MetadataDelta


@pytest.fixture
def elections():
    return PartitionElections(Events("controller"))


def come_back(cluster, elections, *brokers, clean=False):
    for broker in brokers:
        cluster.restart(broker, clean=clean)
        before = cluster.image
        cluster.heartbeat(broker)
        elections.note(MetadataDelta(before, cluster.image), cluster.now)


def lines(caplog):
    return [HumanFormatter().format(record).partition(" controller ")[2] for record in caplog.records]


@pytest.mark.parametrize(
    ("new_disks", "unclean", "returning", "leader", "reason"),
    [
        ((), "false", (1, 2, 3), 3, "last_leader_returned"),
        ((), "true", (3,), 3, "last_leader_returned"),
        ((), "true", (1,), 1, "out_of_sync"),
        ((3,), "false", (1, 2, 3), 2, "out_of_sync"),
        ((1, 2, 3), "false", (3, 2, 1), 1, "log_lost"),
    ],
)
def test_an_unclean_election_names_partition_leader_and_reason(
    cluster, elections, caplog, new_disks, unclean, returning, leader, reason
):
    cluster.create("t", (1, 2, 3), unclean_leader_election_enable=unclean, min_insync_replicas="1")
    cluster.fence(1, 2, 3)
    for broker in new_disks:
        cluster.replace_disk(broker)
    come_back(cluster, elections, *returning)
    if new_disks:
        before = cluster.image
        cluster.accept_loss()
        elections.note(MetadataDelta(before, cluster.image), cluster.now)
    assert lines(caplog) == [f"partition.unclean_election partition=t-0 leader={leader} reason={reason}"]
    assert {each: count for each, count in elections.unclean.items() if count} == {reason: 1}


def test_an_eligible_leader_is_no_unclean_leader(cluster, elections, caplog):
    cluster.create("t", (1, 2, 3))
    cluster.fence(1, 2, 3)
    come_back(cluster, elections, 3, clean=True)
    assert (elections.count, sum(elections.unclean.values()), lines(caplog)) == (1, 0, [])


def test_many_harmless_elections_take_few_lines_and_hide_no_loss(cluster, elections, caplog, monkeypatch):
    monkeypatch.setattr("kraft.server.controller.elections.MAX_LINES", 5)
    cluster.create("many", *[(3,)] * 20)
    cluster.create("t", (2, 1), unclean_leader_election_enable="true")
    cluster.fence(1, 2, 3)
    come_back(cluster, elections, 3, 1)
    assert lines(caplog)[5:] == [
        "partition.more_unclean_elections partitions=15 reason=last_leader_returned",
        "partition.unclean_election partition=t-0 leader=1 reason=out_of_sync",
    ]
    caplog.clear()
    cluster.fence(3)
    cluster.now += WINDOW
    come_back(cluster, elections, 3)
    assert len(lines(caplog)) == 6
