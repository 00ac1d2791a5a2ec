"""The autopilot in the controllers of a real quorum."""

from kafkawire.private.call import Nothing
from kraft.server.controller.autopilot import Autopilot
from kraft.server.controller.voter_manager import VoterManager
from metadata.controller.commands.all_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    ConfigAlteration,
    IncrementalAlterConfigs,
)
from metadata.controller.decision import ControllerConfig
from metadata.records import ConfigResourceType
from tests.controller.test_controller_service import CLUSTER, Quorum, VirtualClock, registration


async def test_a_new_active_controller_goes_on_with_the_timer_of_a_dead_broker() -> None:
    quorum = Quorum()
    clock = VirtualClock(quorum.queue)
    pilots = {}
    for node in quorum.nodes:
        voters = VoterManager(node.driver, node.service, clock.monotonic)
        pilots[node] = Autopilot(node.service, voters, ControllerConfig(CLUSTER), clock)
        node.service.observe(voters.state_changed)
        node.service.observe(pilots[node].state_changed)
    old = await quorum.active()
    values = {"autopilot.enable": "true", "autopilot.replace.after.ms": "2000"}
    changes = tuple(ConfigAlteration(key, AlterConfigOp.SET, value) for key, value in values.items())
    await quorum.reply_of(old.service.execute(registration(11)))
    resource = AlterConfigsResource(ConfigResourceType.BROKER, "", changes)
    await quorum.reply_of(old.service.execute(IncrementalAlterConfigs((resource,))))
    lost_at = quorum.queue.time() + 2.5
    await quorum.until(lambda: quorum.queue.time() >= lost_at)

    quorum.isolate(old)
    await quorum.until(lambda: any(node.service.active for node in quorum.nodes if node is not old))
    (new,) = (node for node in quorum.nodes if node.service.active and node is not old)
    status = await pilots[new].describe(Nothing())
    assert [each.state for each in status.nodes if each.node_id == 11] == ["lost"]
