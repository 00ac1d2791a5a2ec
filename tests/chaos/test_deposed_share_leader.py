"""A leader that wakes up after its successor has finished the records. Random histories rarely get there."""

import contextlib
from uuid import UUID

import pytest

from chaos.cluster import scenarios
from chaos.cluster.clients.workers import TaskWriter, Worker
from chaos.cluster.machines.nodes import Machine
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterHistory
from chaos.judge.anomalies import Anomaly, check
from chaos.queues import members
from chaos.queues.tap import TappedCluster, acquired_in
from chaos.simulation.planting import Mutant
from kafkawire.apis import ApiKey
from kraft.client.sharing.capacity import Ask
from kraft.client.sharing.deliveries import PartitionId
from kraft.client.sharing.requests import SessionRequests
from kraft.server.broker.shares.leader.driver import SharePartitionDriver
from tests.chaos.children import in_a_child

pytestmark = pytest.mark.cluster


class Latecomer(Worker):
    machines: dict[int, Machine]

    async def _consume(self, cluster: TappedCluster) -> None:
        queue = cluster.witness.queue
        leader = (await cluster.leader(queue.topic, 0)).node_id
        place = PartitionId(UUID(bytes=cluster.topics[queue.topic].topic_id), 0)
        tap = await cluster.tap(leader, "late")
        requests = SessionRequests(queue.group, "late", 1 << 20)

        def fetch(wait: float):
            return tap.send(ApiKey.SHARE_FETCH, requests.fetch({place: None}, Ask(records=1, wait=wait), {}))

        async with members._membership(cluster, self.rng, 0, members._finish):
            while not acquired_in(await fetch(0.5), queue.topic).deliveries:
                pass
            await self.sleep_until(self.now + queue.lock / 2)
            assert acquired_in(await fetch(0.0), queue.topic).deliveries, "a fetch waits for a new lease"
        process = self.machines[leader].process
        assert process is not None
        process.loop.pause()
        await members.drain(cluster, self.rng)
        await self.sleep_until(self.now + 0.1)
        late = fetch(0.5)
        # The fetch must not wait behind the news of the successor.
        for other in self.machines.keys() - {leader}:
            self.context.streams.disconnect(other, leader)
        await self.sleep_until(self.now + 0.1)
        process.loop.resume()
        with contextlib.suppress(OSError):
            await late


def anomalies() -> set[Anomaly]:
    history = ClusterHistory(Plan(0, scenario=scenarios.QUEUES))
    for machine in history._machines.values():
        machine.start()
    history._await("the cluster does not come up", 30.0, history._serves)
    history._create_queue()
    writer = TaskWriter(history._context, 0)
    latecomer = Latecomer(history._context, 1)
    writer.start()
    history._run_for(8.0)
    writer.stop()
    history._await("the writer does not finish", 30.0, lambda: writer.done)
    latecomer.machines = history._machines
    latecomer.start()
    history._await("the worker does not finish", 120.0, lambda: latecomer.done)
    return set(check(history.recorder.events).counts)


def test_a_deposed_leader_delivers_no_finished_record() -> None:
    assert in_a_child(anomalies) == set()


def test_without_the_lease_a_finished_record_returns() -> None:
    with Mutant("no lease", ((SharePartitionDriver, "lacks_lease", lambda *_: False),)).applied():
        assert Anomaly.RETURNED_TASK in in_a_child(anomalies)
