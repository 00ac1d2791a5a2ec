"""Assembles the parts that work with the bucket."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from kraft.server.broker.base import BrokerBase
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.admin.inspector import Inspector
from kraft.server.broker.bucket.checks.kept_checks import KeptChecks
from kraft.server.broker.bucket.checks.mender import Mender
from kraft.server.broker.bucket.checks.scrubber import Scrubber
from kraft.server.broker.bucket.reads.remote_reads import RemoteReads
from kraft.server.broker.bucket.restore.builds import LogBuilds
from kraft.server.broker.bucket.restore.positions import PositionRestores
from kraft.server.broker.bucket.restore.reports import BuildReports
from kraft.server.broker.bucket.restore.topic import TopicRestores
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.broker.bucket.rounds.claiming import Claiming
from kraft.server.broker.bucket.rounds.coordinator import BackupCoordinator
from kraft.server.broker.bucket.rounds.last_round import LastRounds
from kraft.server.broker.bucket.rounds.member import RoundMember
from kraft.server.broker.bucket.rounds.status import BackupState
from kraft.server.broker.bucket.tiers.candidates import Candidates
from kraft.server.broker.bucket.tiers.followers import FollowerStarts
from kraft.server.broker.bucket.tiers.local_retention import offload_segments
from kraft.server.broker.bucket.tiers.log_starts import LogStarts
from kraft.server.broker.bucket.upkeep.deletion_guard import DeletionGuard
from kraft.server.broker.bucket.upkeep.keeping import Keeping
from kraft.server.broker.bucket.upkeep.moving import Moving
from kraft.server.broker.bucket.upkeep.repacking import Repacking
from kraft.server.broker.bucket.upkeep.upkeep import Upkeep
from kraft.server.broker.bucket.upload.uploader import Uploader
from kraft.server.broker.disks.durability import SparedRecords
from kraft.server.broker.disks.log_syncs import LogSyncs
from kraft.server.broker.part import Part
from kraft.server.object_store.store import OpenStore

if TYPE_CHECKING:
    from kraft.server.broker.groups.coordinator import GroupCoordinator
    from kraft.server.broker.shares.groups.service import ShareGroupService


class BucketService:
    """The one list of these parts. They join the broker's list behind `Bucket`, in this order."""

    def __init__(
        self,
        base: BrokerBase,
        syncs: LogSyncs,
        open_store: OpenStore | None,
        groups: Callable[[], GroupCoordinator],
        queues: Callable[[], ShareGroupService],
    ) -> None:
        self._syncs = syncs
        access = BucketAccess(base, open_store, self._catalog_changed)
        self.access = access
        self.inspector = Inspector(access)
        calls = Calls(base)
        scrubber = Scrubber(access, calls)
        self.backup = BackupState(access, calls, scrubber)
        self._log_starts = LogStarts(access)
        self.reads = RemoteReads(access)
        guard = DeletionGuard(access)
        self.guard = guard
        self.restores = TopicRestores(access)
        self.last_rounds = LastRounds(access, calls)
        self._mender = Mender(access, calls)
        repacking = Repacking(access)
        kept_checks = KeptChecks(access)
        self.keeping = Keeping(access, calls, repacking, guard, kept_checks)
        self.parts: tuple[Part, ...] = (
            access,  # first, so that the other parts find the new image there
            self.reads,
            calls,
            Claiming(access, calls),
            Moving(access, calls),
            RoundMember(access, calls, Uploader(access)),
            BackupCoordinator(access, calls, repacking, guard),
            self.last_rounds,
            guard,
            self.keeping,
            Upkeep(access, calls, repacking, self.keeping, guard),
            scrubber,
            self._mender,
            self._log_starts,
            FollowerStarts(base),
            Candidates(access, calls),
            PositionRestores(access, calls, groups, queues),
            LogBuilds(access),
            BuildReports(base),
            kept_checks,
        )

    def _catalog_changed(self) -> None:
        self._log_starts.catalog_changed()
        self._mender.catalog_changed()

    async def retain(self, spared: SparedRecords) -> None:
        """See `Bucket`."""
        self._log_starts.expire(spared)
        await offload_segments(self.access, self._syncs)
