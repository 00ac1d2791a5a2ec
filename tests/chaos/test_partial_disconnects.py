"""Partial disconnects of the network in virtual time: who leads, who steps aside, and when writes go on."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress

import pytest

import kraft
from chaos.applications.history import ApplicationHistory
from chaos.cluster.machines.nodes import NODE_PORT, host
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.frequent.metadata_client import MetadataRequest
from kafkawire.produce import ProducePartition, ProduceRequest, ProduceResult
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.connections import DisconnectedError
from kraft.server.broker.broker import BrokerServer
from kraft.testing import simulated
from metadata.image import PartitionImage

pytestmark = pytest.mark.cluster

CONTROLLER = 101
DEFAULTS = {
    "replica.lag.time.max.ms": 30_000,
    "replica.fetch.wait.max.ms": 500,
    "broker.session.timeout.ms": 3000,
    "broker.heartbeat.interval.ms": 500,
}
EAGER_BALANCE = {"auto.leader.rebalance.enable": "true", "leader.imbalance.check.interval.seconds": 1}
scripted = simulated(histories=1, faults=set(), duration=200, config=DEFAULTS | EAGER_BALANCE)


class Scene:
    """The topic `t` has one partition on all three brokers. `alone` has a partition on each broker."""

    def __init__(self, sim: ApplicationHistory, client: ClusterClient) -> None:
        self.sim = sim
        self.client = client
        self.leader, *self.followers = self.partition.replicas

    @property
    def partition(self) -> PartitionImage:
        return self.sim.image.topics.by_name["t"].partitions[0]

    def broker(self, broker_id: int) -> BrokerServer:
        return self.sim._machines[broker_id].process.broker

    def disconnect(self, one: int, others: Iterable[int]) -> None:
        for other in others:
            self.sim._streams.disconnect(one, other)
            self.sim._streams.disconnect(other, one)

    async def produce(self, broker_id: int, topic: str = "t", partition: int = 0) -> ProduceResult:
        batch = memoryview(build_batch([(0, None, b"value")]))
        request = ProduceRequest(None, -1, 30_000, [ProducePartition(topic, partition, batch)])
        (result,) = (await self.client.call(broker_id, ApiKey.PRODUCE, request, 31.0)).results
        return result

    async def produce_unreplicated(self, broker_id: int) -> ProduceResult:
        partitions = self.sim.image.topics.by_name["alone"].partitions
        return await self.produce(
            broker_id, "alone", [each.replicas[0] for each in partitions].index(broker_id)
        )

    async def writes_within_ten_seconds(self) -> None:
        """Write as a client does that asks the present leader for its successor first."""
        async with asyncio.timeout(10):
            asked = self.leader
            while (await self.produce(asked)).error_code != ErrorCode.NONE:
                await self.sim.elapse(0.1)
                asked = await self._leader_named_by((asked, *self.followers))

    async def _leader_named_by(self, brokers: Iterable[int]) -> int:
        for each in brokers:
            with suppress(DisconnectedError):
                response = await self.client.call(each, ApiKey.METADATA, MetadataRequest(("t",)), 5.0)
                if (leader := response.topics[0].partitions[0].leader) >= 0:
                    return leader
        return self.leader

    async def rests(self) -> None:
        before = self.partition
        await self.sim.elapse(8)
        assert self.partition == before

    async def recovers(self) -> None:
        self.sim._streams.heal_all()
        async with asyncio.timeout(10):
            await self.sim.until(
                lambda: self.partition.leader == self.leader and len(self.partition.isr) == 3
            )
            await self.sim.until(lambda: all(self.broker(each).serving for each in (1, 2, 3)))
        await self.writes_within_ten_seconds()


@asynccontextmanager
async def scene_of(sim: ApplicationHistory) -> AsyncIterator[Scene]:
    async with ClusterClient("localhost:9092") as client:
        await Admin(client).create_topic("t", partitions=1, replication_factor=3)
        await Admin(client).create_topic("alone", partitions=3, replication_factor=1)
        await sim.elapse(1)
        await client.refresh(["t"])
        scene = Scene(sim, client)
        await scene.writes_within_ten_seconds()
        yield scene


@scripted
async def test_a_leader_without_any_other_node_sends_clients_elsewhere(sim: ApplicationHistory) -> None:
    async with scene_of(sim) as scene:
        scene.disconnect(scene.leader, (CONTROLLER, *scene.followers))
        async with asyncio.timeout(5):
            waited = await scene.produce(scene.leader)
        assert (waited.error_code, waited.leader) == (ErrorCode.NOT_LEADER_OR_FOLLOWER, None)
        assert not scene.broker(scene.leader).serving
        for topics in (("t",), ("new",), None):
            with pytest.raises(DisconnectedError):
                await scene.client.call(scene.leader, ApiKey.METADATA, MetadataRequest(topics), 5.0)
        await scene.client.call(scene.leader, ApiKey.METADATA, MetadataRequest(("alone",)), 5.0)
        assert (await scene.produce_unreplicated(scene.leader)).error_code == ErrorCode.NONE
        await scene.writes_within_ten_seconds()
        assert all(scene.broker(each).serving for each in scene.followers)
        await scene.recovers()


@scripted
async def test_a_leader_without_controllers_learns_of_its_successor(sim: ApplicationHistory) -> None:
    async with scene_of(sim) as scene:
        scene.disconnect(scene.leader, (CONTROLLER,))
        await sim.elapse(5)
        assert not scene.broker(scene.leader).serving
        await scene.writes_within_ten_seconds()
        await scene.recovers()


@scripted
async def test_a_leader_that_is_disconnected_from_its_followers_hands_over(sim: ApplicationHistory) -> None:
    async with scene_of(sim) as scene:
        scene.disconnect(scene.leader, scene.followers)
        await scene.writes_within_ten_seconds()
        assert set(scene.partition.isr) == set(scene.followers)
        await scene.rests()
        assert [scene.broker(each).serving for each in scene.partition.replicas] == [False, True, True]
        assert (await scene.produce_unreplicated(scene.leader)).error_code == ErrorCode.NONE
        await scene.recovers()


@simulated(histories=1, faults=set(), duration=200, config=DEFAULTS | {"replica.lag.time.max.ms": 1000})
async def test_a_short_lag_time_leaves_successors_in_the_isr(sim: ApplicationHistory) -> None:
    async with scene_of(sim) as scene:
        scene.disconnect(scene.leader, scene.followers)
        await scene.writes_within_ten_seconds()
        assert scene.partition.leader in scene.followers


@scripted
async def test_a_leader_whose_port_is_closed_goes_on_as_a_follower(sim: ApplicationHistory) -> None:
    async with scene_of(sim) as scene:
        del sim._streams._listening[host(scene.leader), NODE_PORT]
        for each in scene.followers:
            sim._streams.reset(scene.leader, each)
        await sim.elapse(0.5)
        await scene.writes_within_ten_seconds()
        await sim.until(lambda: len(scene.partition.isr) == 3)
        await scene.rests()
        assert scene.partition.leader in scene.followers


@scripted
async def test_one_follower_that_is_disconnected_from_its_leader_leaves_the_isr(
    sim: ApplicationHistory,
) -> None:
    async with scene_of(sim) as scene:
        scene.disconnect(scene.leader, scene.followers[:1])
        await sim.elapse(6)  # the follower has all records, and still must not return to the ISR
        assert set(scene.partition.isr) == {scene.leader, scene.followers[1]}
        await scene.rests()
        await scene.writes_within_ten_seconds()
        assert scene.partition.leader == scene.leader
        assert all(scene.broker(each).serving for each in (1, 2, 3))
        await scene.recovers()


@scripted
async def test_a_returning_controller_does_not_take_dead_brokers_for_broken_links(
    sim: ApplicationHistory,
) -> None:
    async with scene_of(sim) as scene:
        survivor, other = scene.followers
        for each in (CONTROLLER, scene.leader, other):
            sim._machines[each].crash(power_lost=False)
        await sim.elapse(5)
        sim._machines[CONTROLLER].start()
        await sim.elapse(8)
        assert (scene.partition.leader, scene.partition.isr) == (survivor, (survivor,))


@scripted
async def test_brokers_serve_without_controllers_also_after_a_pause(sim: ApplicationHistory) -> None:
    async with scene_of(sim) as scene:
        sim._machines[CONTROLLER].crash(power_lost=False)
        await sim.elapse(8)
        loop = sim._machines[scene.leader].process.loop
        loop.pause()
        await sim.elapse(8)
        loop.resume()
        for _ in range(200):
            assert all(scene.broker(each).serving for each in (1, 2, 3))
            await sim.elapse(0.02)
        assert (await scene.produce(scene.leader)).error_code == ErrorCode.NONE


@scripted
async def test_coordinators_resign_during_a_disconnect_and_resume_in_the_same_epoch(
    sim: ApplicationHistory,
) -> None:
    async with scene_of(sim) as scene, kraft.connect("localhost:9092", transactional_id="a") as k:
        topic = k.topic("t", value=bytes)

        def shards() -> list[list[int]]:
            return [scene.broker(each).transactions.coordinator.runtime.indices() for each in (1, 2, 3)]

        async with k.transaction() as tx:
            await tx.send(topic, b"first")
        before = shards()
        async with k.transaction() as tx:
            await tx.send(topic, b"open during the disconnect")
            await sim.elapse(1)
            sim._machines[CONTROLLER].crash(power_lost=False)
            scene.disconnect(1, (2, 3))
            scene.disconnect(2, (3,))
            await sim.elapse(6)
            assert shards() == [[], [], []] != before
            sim._streams.heal_all()
        async with asyncio.timeout(2):  # the commit has needed only one of the coordinators
            await sim.until(lambda: shards() == before)


@simulated(histories=2, faults=set(), duration=200, controllers=3, config=DEFAULTS)
async def test_an_active_controller_that_no_broker_reaches_hands_over(sim: ApplicationHistory) -> None:
    def active() -> list[int]:
        return [each for each in (101, 102, 103) if sim._machines[each].process.member.service.active]

    async with scene_of(sim) as scene:
        (first,) = active()
        second, third = sorted({101, 102, 103} - {first})
        scene.disconnect(first, (1, 2, 3))
        scene.disconnect(third, (1, 2, 3))
        await sim.elapse(8)
        assert active() == [second]
        assert all(scene.broker(each).serving for each in (1, 2, 3))
        async with asyncio.timeout(2):
            await scene.writes_within_ten_seconds()
        sim._streams.heal_all()
        scene.disconnect(second, (1,))  # one broker is not the controller's fault
        await sim.elapse(8)
        assert active() == [second]


@simulated(histories=1, faults=set(), duration=200, controllers=3, config=DEFAULTS)
async def test_the_active_controller_stays_if_no_other_is_reached_by_more_brokers(
    sim: ApplicationHistory,
) -> None:
    def term() -> int:
        return max(sim._machines[each].process.member.service.leadership.term for each in (101, 102, 103))

    async with scene_of(sim) as scene:
        before = term()
        for broker_id in (1, 2, 3):
            scene.disconnect(broker_id, {101, 102, 103} - {100 + broker_id})
        await sim.elapse(12)
        assert term() == before


@simulated(histories=1, faults=set(), brokers=1, config=DEFAULTS)
async def test_a_single_broker_serves_without_its_controller(sim: ApplicationHistory) -> None:
    async with ClusterClient("localhost:9092") as client:
        await Admin(client).create_topic("t", partitions=1, replication_factor=1)
        await sim.elapse(1)
        sim._machines[CONTROLLER].crash(power_lost=False)
        await sim.elapse(8)
        await client.refresh()
        scene = Scene(sim, client)
        assert scene.broker(1).serving
        assert (await scene.produce(1)).error_code == ErrorCode.NONE
