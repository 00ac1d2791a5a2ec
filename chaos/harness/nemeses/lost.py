"""A broker's machine that is lost for good, and the autopilot that replaces its replicas."""

import asyncio
from collections.abc import Mapping

from chaos.harness.nemeses.base import Nemesis
from chaos.harness.nemeses.replaced import empty
from kafkawire.apis import ApiKey
from kafkawire.private.autopilot import DESCRIBE_AUTOPILOT, AutopilotStatus
from kafkawire.private.call import Nothing
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from metadata.controller.commands.config_commands import AlterConfigOp
from metadata.records import CLUSTER_DEFAULT, ConfigResourceType

SETTINGS = {"autopilot.replace.after.ms": "2000", "autopilot.stabilization.ms": "500"}


class LostMachine(Nemesis):
    """Kills a leader and empties its disk. A new machine with its id starts once its replicas are replaced.

    The autopilot is on only during this fault, because the other faults count on replicas that stay.
    """

    name = "lost-machine"
    hold = (0.2, 1.0)
    in_default = False

    @classmethod
    def refusal(cls, controllers: int, brokers: int) -> str | None:
        """Requires a broker that can take each replica."""
        del controllers
        return None if brokers >= 4 else "needs at least four brokers"

    async def inject(self) -> str:
        """Returns when no partition has a replica on the lost broker."""
        stage = self.stage
        await self._configure({**SETTINGS, "autopilot.enable": "true"})
        victim = await stage.a_leader(self.rng)
        self.hit = [victim]
        await stage.faults.kill(victim)
        await asyncio.to_thread(empty, stage.home(victim))

        async def is_replaced() -> bool:
            return not any(node.replicas for node in (await self._status()).nodes if node.node_id == victim)

        await stage.observer.until(is_replaced)
        return f"node {victim}, a leader, is lost for good"

    async def heal(self) -> None:
        """Returns when the new machine has its share, and the autopilot rests."""

        async def rests() -> bool:
            status = await self._status()
            is_up = all(node.state == "up" for node in status.nodes)
            return is_up and status.state != "working"

        async def is_tidy() -> bool:
            status = await self._status()
            return status.state == "off" and not status.running

        await self.stage.faults.restart(*self.hit)
        await self.stage.observer.until(rests)
        await self._configure({"autopilot.enable": "false"})
        await self.stage.observer.until(is_tidy)

    async def _status(self) -> AutopilotStatus:
        return await self.stage.call(DESCRIBE_AUTOPILOT, Nothing())

    async def _configure(self, values: Mapping[str, str]) -> None:
        resource = IncrementalAlterConfigsRequest.AlterConfigsResource
        configs = [resource.AlterableConfig(key, AlterConfigOp.SET, value) for key, value in values.items()]
        request = IncrementalAlterConfigsRequest(
            [resource(ConfigResourceType.BROKER, CLUSTER_DEFAULT, configs)]
        )

        async def is_set() -> bool:
            response = await self.stage.observer.client.call_any(ApiKey.INCREMENTAL_ALTER_CONFIGS, request)
            return not any(result.error_code for result in response.responses)

        await self.stage.observer.until(is_set)
