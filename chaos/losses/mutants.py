"""Mutants that each let a queue skip tasks after a loss. The simulation must detect them."""

from collections.abc import Mapping
from typing import Any

from chaos.losses.history import LOST_CLUSTER, LOST_END, LOST_STATE, ROTTEN_BATCH
from chaos.simulation.planting import Mutant
from chaos.simulation.scenario import Scenario
from coordinator.share.acquisition import Acquisition
from coordinator.share_state.commands import PackedState
from coordinator.share_state.shard import ShareStateShard
from kraft.sdk.queues.prepared_topics import PreparedTopics
from kraft.server.broker.shares.groups.service import ShareGroupService

_record = ShareStateShard._record


def _record_the_readers_epoch(
    self: ShareStateShard, name: bytes, share: Any, change: PackedState, _log_epoch: int, now_ms: int
) -> object:
    return _record(self, name, share, change, change.leader_epoch, now_ms)


async def _keep_silent(*_: object) -> bool:
    return False


def _after(loss: str) -> Scenario:
    return Scenario({}, {"harms": (loss,)})


MUTANTS: Mapping[str, Mutant] = {
    "read-hides-a-loss": Mutant(
        "a read of a queue's state stores the reader's epoch, so a second read shows no loss of records",
        ((ShareStateShard, "_record", _record_the_readers_epoch),),
        _after(LOST_END),
    ),
    "lost-state-unreported": Mutant(
        "a leader waits for ever for a queue's state that is lost",
        ((ShareGroupService, "report_missing", _keep_silent),),
        _after(LOST_STATE),
    ),
    "corrupt-batch-stops-a-queue": Mutant(
        "a queue does not pass an unreadable batch",
        ((Acquisition, "set_aside", lambda _self, first, _end: first),),
        _after(ROTTEN_BATCH),
    ),
    "setup-remembered-by-name": Mutant(
        "a worker fetches from a new cluster's topic, for which its group is not set up",
        ((PreparedTopics, "_may_fetch", lambda self, topic, _place: topic in self._ids),),
        _after(LOST_CLUSTER),
    ),
}
