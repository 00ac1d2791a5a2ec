"""Mutants that each disable one rule for damaged copies. The simulation must detect them."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from chaos.damage import scenarios
from chaos.simulation.planting import Mutant
from kraft.server.broker.shares.leader import dead_letter_appends, stored_batches
from kraft.server.broker.shares.leader.stored_batches import StoredBatches
from kraft.server.quorum.raft.histories import Histories
from kraft.server.system.expiry_clock import ExpiryClock
from logstore.compaction.compaction import _Cleaning
from logstore.log import LogSlice
from logstore.recovery.absence import Expected
from metadata.controller.clocks import MachineClocks
from metadata.controller.partitions import best_copy
from metadata.controller.sessions import Sessions
from metadata.log_ends import LogEnd
from replication import partition
from replication.fetches import sessions


def _nothing(*_: object) -> None:
    return None


def _first_in_rank(_: object, logs: Mapping[int, LogEnd]) -> int:
    return next(iter(logs))


def _read_and_judge_later(
    self: StoredBatches, offset: int, found: LogSlice, aborted: Collection[int]
) -> stored_batches._Window:
    parsed = self._whole_batches(memoryview(found.present()), aborted)
    return stored_batches._Window(offset, found.next_offset, found.size, parsed)


MUTANTS: Mapping[str, Mutant] = {
    "first-segment-passes-for-deleted": Mutant(
        "a log without its first segment begins at the next one, and the followers adopt that start",
        ((Expected, "missing_first_segment", _nothing),),
        scenarios.LOST_SEGMENTS,
    ),
    "last-leader-wins": Mutant(
        "after unclean stops the last leader is elected, whatever its log holds",
        ((best_copy, "best_log", _first_in_rank),),
        scenarios.REVERTS,
    ),
    "damaged-replica-stays": Mutant(
        "a replica that cannot be repaired stays in sync, and may lead",
        ((partition, "damaged_to_drop", _nothing),),
        scenarios.FAILING_REPAIRS,
    ),
    "reverted-founder-goes-on": Mutant(
        "the first controller returns to an image from before the others joined, and nothing stops it",
        ((Histories, "admits", lambda *_: True),),
        scenarios.REVERTED_FOUNDERS,
    ),
    "wrong-clock-admitted": Mutant(
        "a broker starts with a clock that is far ahead, and deletes its records as expired",
        ((MachineClocks, "check", _nothing),),
        scenarios.WRONG_CLOCKS,
    ),
    "clock-jump-trusted": Mutant(
        "a running broker whose clock jumps far ahead deletes its records as expired",
        ((ExpiryClock, "now_ms", lambda self: self._clock.wall_ms()),),
        scenarios.JUMPING_CLOCKS,
    ),
    "offsets-expire-by-a-jump": Mutant(
        "a coordinator whose clock jumps far ahead deletes committed offsets as expired",
        ((ExpiryClock, "is_held", False),),
        scenarios.JUMPING_CLOCKS,
    ),
    "clone-takes-over": Mutant(
        "a clone passes for a restart of its running original, which then loses its registration",
        ((Sessions, "occupied", lambda *_: False),),
        scenarios.CLONES,
    ),
    "epoch-starts-guessed": Mutant(
        "a copy of a compacted log begins each leader epoch at the earliest possible offset",
        ((_Cleaning, "_ends_epoch", _nothing), (sessions, "with_epoch_starts", lambda entry, _: entry)),
        scenarios.MOVING_COMPACTED_LOGS,
    ),
    "letters-wait-for-room": Mutant(
        "a full disk refuses dead letters, which hold back their queue and retention",
        ((dead_letter_appends, "RESERVE_PARTS", 1 << 62),),
        scenarios.FULL_QUEUES,
    ),
    "old-bytes-judged-by-new-index": Mutant(
        "a queue asks for the aborted transactions of a batch that it has read before a compaction",
        ((StoredBatches, "_read", _read_and_judge_later),),
        scenarios.COMPACTED_BACKLOGS,
    ),
}
