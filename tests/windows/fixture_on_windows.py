"""A user's test with the pytest fixture, which the installed wheel provides."""

from __future__ import annotations

import kraft


def test_records_survive_a_killed_leader_a_pause_and_a_restart(kafka: kraft.testing.Cluster) -> None:
    name = kafka.topic("orders")
    with kraft.sync.connect(kafka.bootstrap_servers) as client:
        orders = client.topic(name, value=str)
        orders.send("tea")
        killed = kafka.leader(name)
        killed.kill()
        orders.send("milk")
        successor = kafka.leader(name)
        assert successor.node_id != killed.node_id
        killed.heal()
        successor.pause()
        successor.resume()
        successor.stop()
        assert "node.signalled" in kafka.logs() or "node.stopped" in kafka.logs()
        orders.send("sugar")
    assert kafka.values(name, value=str) == ["tea", "milk", "sugar"]
