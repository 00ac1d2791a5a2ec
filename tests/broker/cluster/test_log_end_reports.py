"""A broker reports the ends of its leaderless logs only while those logs may win an election."""

import asyncio
from typing import Any

import pytest

from kraft.process.clock import SystemClock
from kraft.server.broker.cluster.lifecycle import BrokerLifecycle, HeartbeatSettings, HeartbeatSources
from metadata.controller.commands.all_commands import BrokerHeartbeat, BrokerHeartbeatReply
from metadata.image import PartitionImage
from replication.leaderless import LeaderlessReplicas
from tests.background import running

FENCED_HEARTBEATS = 5


class SlowToUnfence:
    """A controller that unfences a broker after some heartbeats, and waits for `expected` reports."""

    broker_epoch = 1

    def __init__(self, expected: int) -> None:
        self.reports: list[int] = []
        self.has_all = asyncio.Event()
        self._expected = expected

    async def call(self, heartbeat: BrokerHeartbeat, _timeout: float) -> BrokerHeartbeatReply:
        await asyncio.sleep(0)
        self.reports.append(len(heartbeat.log_ends))
        if sum(self.reports) >= self._expected:
            self.has_all.set()
        is_fenced = len(self.reports) < FENCED_HEARTBEATS
        return BrokerHeartbeatReply(is_caught_up=True, is_fenced=is_fenced, should_shutdown=False)


@pytest.mark.parametrize("count", [10, 1000])
async def test_the_heartbeats_of_a_fenced_broker_cost_the_same_for_any_number_of_logs(count: int) -> None:
    leaderless = LeaderlessReplicas()
    for index in range(count):
        leaderless.note((bytes(16), index), None, PartitionImage((1, 2), (), -1, 0, 0), 0.0)
    controller: Any = SlowToUnfence(count)
    sources = HeartbeatSources(lambda: 0, lambda: False, tuple)
    lifecycle = BrokerLifecycle(
        1, controller, HeartbeatSettings(0.001, 1.0), sources, leaderless, SystemClock(), lambda *_: None
    )
    async with asyncio.timeout(60), running(lifecycle.run()):
        await controller.has_all.wait()
    assert controller.reports[:FENCED_HEARTBEATS] == [0] * FENCED_HEARTBEATS
    assert controller.reports[FENCED_HEARTBEATS] > 0
