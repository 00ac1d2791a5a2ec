"""The active controller warns of a broker that has left with its replicas."""

import asyncio

import pytest

from kraft.server.controller.autopilot import Autopilot
from kraft.server.controller.autopilot_rounds import RECHECK
from kraft.server.controller.voter_manager import VoterManager
from metadata.controller.commands.all_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    BrokerHeartbeat,
    ConfigAlteration,
    IncrementalAlterConfigs,
)
from metadata.controller.decision import ControllerConfig
from metadata.records import ConfigResourceType
from tests.controller.test_controller_service import CLUSTER, VirtualClock, create, registration, with_broker


async def test_each_long_absence_of_a_broker_with_replicas_has_one_warning(
    caplog: pytest.LogCaptureFixture,
) -> None:
    quorum, node = await with_broker()
    service = node.service
    clock = VirtualClock(quorum.queue)
    voters = VoterManager(node.driver, service, clock.monotonic)
    pilot = Autopilot(service, voters, ControllerConfig(CLUSTER), clock)
    service.observe(pilot.state_changed)
    change = ConfigAlteration("autopilot.enable", AlterConfigOp.SET, "true")
    enable = IncrementalAlterConfigs((AlterConfigsResource(ConfigResourceType.BROKER, "", (change,)),))
    for command in (enable, create("orders"), registration(2)):  # broker 2 stays fenced, and has no replica
        await quorum.reply_of(service.execute(command))

    async def warnings_after(seconds: float, *, is_fenced: bool) -> list[dict[str, object]]:
        beat = BrokerHeartbeat(1, service.image.brokers[1].epoch, service.image.offset, want_fence=is_fenced)
        await quorum.reply_of(service.execute(beat))
        assert service.image.brokers[1].fenced is is_fenced
        caplog.clear()
        for pause in (0, seconds):
            due = clock.monotonic() + pause
            await quorum.until(lambda due=due: clock.monotonic() >= due, pause + 1)
            await quorum.reply_of(asyncio.ensure_future(pilot.rounds.take()))
        return [each.kraft_fields for each in caplog.records if each.message == "broker.absent"]

    assert await warnings_after(1, is_fenced=True) == []
    (line,) = await warnings_after(RECHECK, is_fenced=True)
    assert (line["broker"], line["host"], line["replicas"], line["without_leader"]) == (1, "localhost", 1, 1)
    assert "restore the number of pods" in line["advice"]
    assert await warnings_after(RECHECK, is_fenced=True) == []
    assert await warnings_after(0, is_fenced=False) == []
    assert len(await warnings_after(RECHECK, is_fenced=True)) == 1
