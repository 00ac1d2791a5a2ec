"""Returns the first controller to an image from the time when it was the only voter."""

from functools import partial
from typing import Any

from chaos.cluster.bit_flips import CONTROLLER_DOWN
from chaos.cluster.machines.nodes import Machine, NodeProcess
from chaos.damage.copies import storage_of
from chaos.damage.faults import ROUND, DamageFaults, put_back
from chaos.damage.storage import DiskImage
from kraft.server.quorum.identity import RevertedError

KIND = "revert-founder"


class RevertedFounder(DamageFaults):
    """The founder elects itself again. It must stop when the other voters call, and then gets an empty disk.

    The fault needs one static voter at the start, and `change-voters`.
    """

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._founder = next(iter(self._machines.values()))
        self._early_image: DiskImage | None = None
        self.reverted: Machine | None = None
        """The founder while it has the image. Its metadata are not the cluster's."""
        self._actions[KIND] = self._revert_founder

    def begin(self) -> None:
        """See `Faults`."""
        super().begin()
        if KIND in self._rates.every:
            self._take_image()

    def _take_image(self) -> None:
        leader = self._leader()
        if leader is not None:
            if leader.driver.voters.ids != (self._founder.node_id,):
                return
            self._early_image = storage_of(self._founder).image()
        self._after(ROUND, self._take_image)

    def _revert_founder(self) -> str | None:
        founder = self._founder
        leader = self._leader()
        image = self._early_image
        if leader is None or image is None or self._kept_down or self._is_busy() or founder.disks > 1:
            return None
        if len(leader.driver.voters.ids) < 3 or not self._is_settled(leader):
            return None

        def revert_if_spare() -> None:
            leader = self._leader()
            if founder.process is None and not self._healed and leader and self._can_spare(leader, founder):
                self._trace.note("harm", founder.node_id, "the founder was reverted")
                self.exercised["the founder was reverted"] += 1
                put_back(founder, image)
                self.reverted = founder
                self._early_image = None
            self._release(founder)

        self._damaged = founder
        self._keep_down(
            founder, cleanly=False, then=partial(self._after, 4 * CONTROLLER_DOWN, revert_if_spare)
        )
        return str(founder.node_id)

    def failed(self, process: NodeProcess, error: BaseException) -> None:
        """See `Faults`. The operator follows the advice of a reverted founder that stops."""
        if process.machine is self.reverted and isinstance(error, RevertedError):
            self._trace.note("refused", process.node_id, error)
            self._end(process.machine, power_lost=True)
            process.machine.replace_disk()
            self.reverted = None
        else:
            super().failed(process, error)
