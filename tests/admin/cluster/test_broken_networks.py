"""`kraft cluster` and the doctor on a real cluster, of which one path is disconnected."""

import pytest

from kraft.testing import Cluster
from tests.waiting import eventually

pytestmark = [pytest.mark.cluster, pytest.mark.long]


@pytest.mark.linux
def test_the_broken_path_is_named_and_no_unclean_election_is_suggested(offline_cli):
    with Cluster(brokers=3) as cluster:
        topic = cluster.topic(partitions=3)
        broker = cluster.leader(topic)
        addresses = cluster.bootstrap_servers

        def overview(address: str = addresses) -> dict:
            return offline_cli.json("cluster --timeout 3 -b", address, status=None)

        nodes = eventually(lambda: (found := overview())["health"] == "healthy" and found["nodes"])
        (address,) = (each["address"] for each in nodes if each["node_id"] == broker.node_id)

        broker.cut("clients")
        report = offline_cli.json("doctor --observe 0 --timeout 3 -b", addresses, status=4)
        findings = {each["rule"]: each for each in report["findings"]}
        assert f"cannot reach broker {broker.node_id}" in findings["offline"]["advice"]
        assert "under-replicated" not in findings
        assert "unclean" not in str(findings)
        broker.heal()

        broker.cut(*(each for each in cluster.brokers + cluster.controllers if each is not broker))
        eventually(lambda: overview(address)["under_replicated"] == 3)
        seen = overview(address)  # the requests of the previous overview may lie on both sides of the fencing
        assert seen["health"] != "healthy"
        assert not seen["outdated"]
        states = {each["node_id"]: each["state"] for each in seen["nodes"] if each["state"] != "up"}
        assert states == {broker.node_id: "fenced"}
