"""A voter that is removed and added again, or that loses its disk. The quorum is dynamic from then on."""

import asyncio

from chaos.harness.nemeses.base import Nemesis
from chaos.harness.nemeses.replaced import empty
from kafkawire.apis import ApiKey
from kafkawire.protocol.cluster.add_raft_voter import AddRaftVoterRequest
from kafkawire.protocol.cluster.remove_raft_voter import RemoveRaftVoterRequest
from kafkawire.protocol.cluster.update_features import UpdateFeaturesRequest
from kafkawire.versions.admin import UpgradeType
from kraft.client.admin import Voter
from metadata.levels import KRAFT_VERSION

TIMEOUT_MS = 3000


class ChangeVoters(Nemesis):
    """Removes a voter, empties its disk, or does both. The active controller is the likeliest victim."""

    name = "change-voters"
    _is_removed = False
    _lost: Voter | None = None

    @classmethod
    def refusal(cls, controllers: int, brokers: int) -> str | None:
        """Requires a majority while one controller is away."""
        del brokers
        return None if controllers >= 3 else "needs at least three controllers"

    async def inject(self) -> str:
        """Returns when the voter is out of the quorum, or dead."""
        observer = self.stage.observer
        await observer.until(self._is_dynamic)
        active = await observer.active_controller()
        victim = active if self.rng.random() < 0.5 else self.rng.choice(self.stage.controllers)
        self.hit = [victim]
        self._is_removed, loses_disk = self.rng.choice([(True, False), (False, True), (True, True)])
        if self._is_removed:
            await observer.until(self._remove)
        if loses_disk:
            await observer.until(self._note_directory)
            await self.stage.faults.kill(victim)
            await asyncio.to_thread(empty, self.stage.home(victim))
            self.stage.lost_disks.add(victim)
        fates = ["is removed from the voters"] if self._is_removed else []
        fates += ["has lost its disk"] if loses_disk else []
        return f"node {victim}{', the active controller,' if victim == active else ''} {' and '.join(fates)}"

    async def heal(self) -> None:
        """Returns when the node votes again, since the next nemesis counts on all voters."""
        (victim,) = self.hit
        if not self.stage.nodes.processes[victim].running:
            await self.stage.faults.restart(victim)
        await self.stage.observer.until(self._add)

    async def _is_dynamic(self) -> bool:
        """Whether all voters have the first set of voters. Raises the feature otherwise."""
        quorum = await self.stage.observer.admin.quorum()
        if all(voter.directory_id for voter in quorum.voters):
            return all(voter.log_end_offset >= quorum.high_watermark for voter in quorum.voters)
        update = UpdateFeaturesRequest.FeatureUpdateKey(
            feature=KRAFT_VERSION, max_version_level=1, upgrade_type=UpgradeType.UPGRADE
        )
        request = UpdateFeaturesRequest(timeout_ms=TIMEOUT_MS, feature_updates=[update])
        await self.stage.observer.client.call_any(ApiKey.UPDATE_FEATURES, request)
        return False

    async def _find(self) -> tuple[Voter | None, Voter | None]:
        """The victim among the voters, and among the learners."""
        quorum = await self.stage.observer.admin.quorum()
        voter = next((member for member in quorum.voters if member.node_id in self.hit), None)
        return voter, next((observer for observer in quorum.observers if observer.node_id in self.hit), None)

    async def _note_directory(self) -> bool:
        voter, learner = await self._find()
        self._lost = voter or learner
        return self._lost is not None

    async def _remove(self) -> bool:
        voter, _ = await self._find()
        if voter is not None:
            request = RemoveRaftVoterRequest(None, voter.node_id, voter.directory_id)
            await self.stage.observer.client.call_any(ApiKey.REMOVE_RAFT_VOTER, request)
        return voter is None

    async def _add(self) -> bool:
        """Whether the victim votes with its present directory. Adds it if it was removed."""
        voter, learner = await self._find()
        lost = None if self._lost is None else self._lost.directory_id
        if self._is_removed and learner is not None and learner.directory_id != lost:
            listeners = [AddRaftVoterRequest.Listener(*listener) for listener in learner.listeners]
            request = AddRaftVoterRequest(None, TIMEOUT_MS, learner.node_id, learner.directory_id, listeners)
            await self.stage.observer.client.call_any(ApiKey.ADD_RAFT_VOTER, request)
        return voter is not None and voter.directory_id != lost
