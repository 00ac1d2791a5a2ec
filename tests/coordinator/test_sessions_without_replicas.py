"""Members of groups while `__consumer_offsets` has fewer in-sync replicas than it needs."""

import asyncio
import itertools
from collections.abc import Awaitable
from typing import Any

import pytest

from coordinator.group.commands import JoinGroup, JoinReply, Protocol, SyncGroup
from coordinator.group.config import GroupConfig
from coordinator.group.consumer.commands import ConsumerHeartbeat, ConsumerHeartbeatReply
from coordinator.group.topics import KnownTopic
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.coordination.runtime import RuntimeContext
from kraft.server.broker.groups.coordinator import GroupCoordinator
from metadata.image import CONSUMER_OFFSETS
from tests.background import running


class Scene:
    """A coordinator on two replicas, both of which are needed."""

    def __init__(self, replica: Any, clock: Any) -> None:
        self.replica = replica
        self.clock = clock
        ids = itertools.count()
        self.coordinator = GroupCoordinator(
            GroupConfig(initial_rebalance_delay_ms=0),
            RuntimeContext(clock, lambda: [replica.partition], _fail),
            lambda: 1,
            lambda: f"id{next(ids)}",
        )
        self.coordinator.topics.put(KnownTopic("t", b"\x07" * 16, 4))
        self.coordinator.topics.version = 1
        replica.lead()
        replica.follow()
        self.coordinator.runtime.reconcile()

    async def committed[T](self, reply: Awaitable[T]) -> T:
        """The reply; the follower fetches until it comes."""
        future = asyncio.ensure_future(reply)
        while not future.done():
            await asyncio.sleep(0)
            self.replica.follow()
        return future.result()

    async def beat(self, epoch: int, **fields: Any) -> ConsumerHeartbeatReply:
        command = ConsumerHeartbeat("g", "m", epoch, **fields)
        return await self.committed(self.coordinator.consumer_heartbeat(command))

    async def pass_time(self, seconds: float) -> None:
        """Advance the runtime's time."""
        self.clock.advance(seconds)
        self.coordinator.runtime._wake.set()
        for _ in range(5):
            await asyncio.sleep(0)
            self.replica.follow()

    def members(self) -> set[str]:
        shard = self.coordinator.runtime._states[0].shard  # type: ignore[union-attr]
        classic = shard.classic.groups.get("g")
        return set(shard.consumer.groups["g"].members if classic is None else classic.members)


def _fail(failure: BaseException) -> None:
    raise failure


@pytest.fixture
async def scene(make_replica: Any, clock: Any) -> Scene:
    return Scene(make_replica(CONSUMER_OFFSETS, replicas=2, min_isr=2), clock)


async def test_heartbeats_keep_a_member_that_nothing_can_be_written_for(scene: Scene) -> None:
    joined = await scene.beat(0, topics=("t",), owned=frozenset(), rebalance_timeout_ms=30_000)
    async with running(scene.coordinator.runtime.run()):
        scene.replica.shrink(0)
        for _ in range(12):
            await scene.pass_time(10)
            assert (await scene.beat(joined.epoch)).epoch == joined.epoch
        scene.replica.shrink(0, 1)
        for _ in range(3):
            await scene.pass_time(10)
            assert scene.members() == {"m"}
        await scene.pass_time(20)
        assert scene.members() == set()


async def test_a_heartbeat_that_has_to_be_written_keeps_its_member_as_well(scene: Scene) -> None:
    joined = await scene.beat(0, topics=("t",), owned=frozenset(), rebalance_timeout_ms=30_000)
    async with running(scene.coordinator.runtime.run()):
        scene.replica.shrink(0)
        scene.coordinator.topics.put(KnownTopic("t", b"\x07" * 16, 5))
        scene.coordinator.topics.version = 2
        for _ in range(12):
            await scene.pass_time(10)
            with pytest.raises(KafkaError) as refused:
                await scene.beat(joined.epoch)
            assert refused.value.code is ErrorCode.COORDINATOR_NOT_AVAILABLE
        scene.replica.shrink(0, 1)
        assert len((await scene.beat(joined.epoch)).assignment or ()) == 5


async def test_members_that_could_not_join_get_new_deadlines(scene: Scene) -> None:
    joined = await _join(scene, "")
    sync = SyncGroup("g", joined.generation, joined.member_id, assignments={joined.member_id: b"all"})
    await scene.committed(scene.coordinator.submit("g", lambda shard, *now: shard.sync(sync, *now)))
    async with running(scene.coordinator.runtime.run()):
        scene.replica.shrink(0)
        for _ in range(12):
            await scene.pass_time(5)
            with pytest.raises(KafkaError):
                await _join(scene, joined.member_id)
        scene.replica.shrink(0, 1)
        await scene.pass_time(1)
        assert (await _join(scene, joined.member_id)).member_id == joined.member_id


async def _join(scene: Scene, member_id: str) -> JoinReply:
    command = JoinGroup(
        group_id="g",
        member_id=member_id,
        instance_id=None,
        client_id="app",
        client_host="/10.0.0.1",
        session_timeout_ms=10_000,
        rebalance_timeout_ms=60_000,
        protocol_type="consumer",
        protocols=(Protocol("range", b""),),
        requires_member_id=False,
    )
    return await scene.committed(scene.coordinator.submit("g", lambda shard, *now: shard.join(command, *now)))
