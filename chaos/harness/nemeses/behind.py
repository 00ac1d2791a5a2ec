"""A restarted controller that must catch up from a snapshot just when the majority depends on it."""

import asyncio

from chaos.harness.nemeses.base import Nemesis
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.configs.alter_client_quotas import AlterClientQuotasRequest

AT_ONCE = 0.5
"""Maximum seconds between starting the lagging controller and killing the active controller."""

RECORDS = 1000
"""Records per change: one quota for each of this many otherwise unused users."""

SNAPSHOT_BYTES = 200_000
"""Metadata bytes between snapshots in runs with this nemesis: a few thousand records."""


class ControllerBehind(Nemesis):
    """A controller is down while thousands of records and a snapshot are written.

    The active controller is killed as soon as the lagging controller restarts.
    """

    name = "controller-behind"
    hold = (0.5, 2.0)

    @classmethod
    def refusal(cls, controllers: int, brokers: int) -> str | None:
        """Requires a majority while one controller is down."""
        del brokers
        return None if controllers >= 3 else "needs at least three controllers"

    async def inject(self) -> str:
        """Returns when the survivors, including the lagging controller, have elected an active controller."""
        observer = self.stage.observer
        faults = self.stage.faults
        active = await observer.active_controller()
        behind = self.rng.choice([node_id for node_id in self.stage.controllers if node_id != active])
        self.hit = [behind]
        await faults.stop(behind)
        records = await self._write_until_snapshots(behind)
        active = await observer.active_controller()
        starting = asyncio.create_task(faults.restart(behind))
        await asyncio.sleep(self.rng.uniform(0.0, AT_ONCE))
        self.hit = [behind, active]
        await faults.kill(active)
        await starting

        async def succeeded() -> bool:
            return (await observer.admin.quorum()).leader_id not in (-1, active)

        await observer.until(succeeded)
        return f"node {behind}, {records:,} records behind, and the active controller {active} killed"

    async def _write_until_snapshots(self, behind: int) -> int:
        """Write records until all other controllers have taken a snapshot; return the record count."""
        others = [node_id for node_id in self.stage.controllers if node_id != behind]
        before = {node_id: self._snapshots(node_id) for node_id in others}
        count = 0
        while any(self._snapshots(node_id) <= before[node_id] for node_id in others):
            await self._write(self.rng.randrange(10**6, 10**9))
            count += RECORDS
        return count

    async def _write(self, quota: int) -> None:
        """Change the quota of RECORDS users."""
        make = AlterClientQuotasRequest.EntryData
        entries = [
            make(
                entity=[make.EntityData(entity_type="user", entity_name=f"nobody-{number}")],
                ops=[make.OpData(key="producer_byte_rate", value=float(quota), remove=False)],
            )
            for number in range(RECORDS)
        ]
        request = AlterClientQuotasRequest(entries=entries, validate_only=False)
        client = self.stage.observer.client

        async def written() -> bool:
            response = await client.call_any(ApiKey.ALTER_CLIENT_QUOTAS, request)
            for entry in response.entries:
                if entry.error_code:
                    raise KafkaError(ErrorCode(entry.error_code), entry.error_message or "")
            return True

        await self.stage.observer.until(written)

    def _snapshots(self, node_id: int) -> set[str]:
        """The names of the snapshots that a controller has."""
        return {path.name for path in self.stage.home(node_id).rglob("*.checkpoint")}

    async def heal(self) -> None:
        """Restart the killed controller."""
        await self.stage.faults.restart(self.hit[-1])
