"""A victim notices that its broker holds it up."""

import time
from pathlib import Path

import pytest

from chaos.harness.clients import victim
from chaos.harness.clients.victim import LARGE, METADATA, READ, SMALL, Place, Victim, Waits
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from kraft.testing.observer import Observer
from tests.forked_nodes import forked_cluster
from tests.waiting import until


def test_a_long_wait_a_failure_and_a_kind_without_requests_are_starvation() -> None:
    waits = Waits({SMALL: [0.1, 5.0], LARGE: [0.1, 5.1], READ: []}, ["a read failed: closed"])
    assert list(waits.starvation(5)) == [
        "a read failed: closed",
        "a write of 500 kB waited for 5.1 s",
        "a read was never completed",
    ]
    assert list(Waits({LARGE: [9.0], METADATA: [9.0]}).starvation(5, write_patience=10)) == [
        "a Metadata request waited for 9.0 s"
    ]


@pytest.mark.cluster
async def test_a_request_without_a_response_counts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(victim, "GRACE", 0.1)
    plan = plan_cluster(1, 1, tmp_path)
    async with forked_cluster(plan) as cluster, ClusterClient(plan.bootstrap) as client:
        await cluster.start()
        await Admin(client).create_topic("t", partitions=1, replication_factor=1)
        await Observer(client, 120).until_in_sync("t")
        async with Victim(Place(plan.nodes[0].kafka_port, "t")).watch() as waits:
            await until(lambda: waits.seconds[LARGE])
            cluster.processes[1].pause()
            paused = time.monotonic()
            await until(lambda: time.monotonic() > paused + 0.5)
        cluster.processes[1].resume()
    assert not waits.failures
    assert min(max(waits.seconds[kind]) for kind in (SMALL, METADATA)) > 0.3
