"""The work in the log directories after a start, and at a clean stop."""

from kraft.server.broker.base import BrokerBase
from kraft.server.broker.disks.durability import Durability
from kraft.server.broker.disks.log_moves import LogMoves
from kraft.server.broker.part import Part, Stage
from kraft.server.stepping.spread import spread
from metadata.levels import Level, allows


class Housekeeping(Part):
    """Begins when the logs are open, so that a rejected broker leaves its directories untouched."""

    runs_from = Stage.UNFENCED

    def __init__(self, base: BrokerBase, durability: Durability, moves: LogMoves) -> None:
        self._base = base
        self._durability = durability
        self._moves = moves

    async def run(self) -> None:
        """Clear what earlier processes have left, then move logs until cancelled."""
        directories = self._base.directories
        clock = self._base.clock
        self._moves.resume()
        directories.reserve.keep_ballast()
        await spread(directories.shortened.forget_steps(directories.states.tolerating), clock)
        await spread(directories.stray_steps(), clock)
        await self._moves.run()

    async def close(self) -> None:
        """Sync and close every log, and mark the stop as clean."""
        base = self._base
        if allows(base.metadata.image, Level.QUEUES):
            await self._durability.syncs.changes.until_idle()
            base.directories.prepare_summaries(base.replicas)
        await self._durability.sync_for_stop()
        base.directories.close(base.replicas, base.controller.broker_epoch)
