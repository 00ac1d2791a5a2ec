"""`dev --set` gives single brokers their ids, racks and listeners."""

import pytest
from confluent_kafka.admin import AdminClient

from cli.dev import DevOptions
from cli.dev.planning import prepare_cluster
from kraft.launch.children import reserve_port
from kraft.server.config import ConfigError
from tests.cli.dev_process import bootstrap_in, dev_cluster
from tests.waiting import PATIENCE


def plan_of(folder, brokers, *assignments):
    return prepare_cluster(DevOptions(1, brokers, None, 0, assignments), folder, print).cluster.plan


@pytest.mark.parametrize(
    ("brokers", "assignments", "names"),
    [
        (1, ["node.id=0"], ["controller-broker-0"]),
        (2, ["broker.id=101"], ["controller-103", "broker-101", "broker-102"]),
        (2, ["1:node.id=2", "2:node.id=1"], ["controller-101", "broker-2", "broker-1"]),
    ],
)
def test_ids(tmp_path, brokers, assignments, names):
    assert [each.name for each in plan_of(tmp_path, brokers, *assignments).nodes] == names


@pytest.mark.parametrize(
    ("assignment", "line"),
    [
        ("3:broker.rack=a", "--set 3:…: there is no such broker. Choose from 1, 2."),
        ("1:node.id=2", "two brokers would have the id 2"),
        ("node.id=x", "--set node.id: not a node id"),
        ("listeners=A://:1", "brokers cannot share ports"),
        ("1:listeners=A://:0", "dev needs fixed ports"),
        ("1:log.dirs=/d", "dev sets this separately"),
    ],
)
def test_mistakes(tmp_path, assignment, line):
    with pytest.raises(ConfigError, match=line):
        plan_of(tmp_path, 2, assignment)


@pytest.mark.cluster
def test_clients_see_the_given_brokers(tmp_path):
    port = reserve_port()
    assignments = ["node.id=0", "2:broker.rack=west", f"2:listeners=PLAINTEXT://:{port}"]
    with dev_cluster("--brokers=2", *(f"--set={it}" for it in assignments), temporary=tmp_path) as (
        _,
        printed,
    ):
        admin = AdminClient({"bootstrap.servers": bootstrap_in(printed)})
        brokers = {it.id: it for it in admin.describe_cluster(request_timeout=PATIENCE).result().nodes}
        del admin
    assert {number: each.rack for number, each in brokers.items()} == {0: None, 1: "west"}
    assert (brokers[1].host, brokers[1].port) == ("localhost", port)
