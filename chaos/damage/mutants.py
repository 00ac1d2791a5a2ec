"""Mutants that each disable one rule for damaged copies. The simulation must detect them."""

from collections.abc import Collection, Mapping

from chaos.damage import scenarios
from chaos.simulation.planting import Edit, Mutant
from kraft.server.broker.shares.leader import dead_letter_appends, stored_batches
from kraft.server.broker.shares.leader.stored_batches import StoredBatches
from kraft.server.quorum.raft.histories import Histories
from kraft.server.system.expiry_clock import ExpiryClock
from logstore.compaction.compaction import _Cleaning
from logstore.log import Log, LogSlice
from logstore.recovery.absence import Expected
from logstore.segments import walk
from logstore.segments.entries import Entries
from metadata.controller.clocks import MachineClocks
from metadata.controller.partitions import best_copy
from metadata.controller.sessions import Sessions
from metadata.log_ends import LogEnd
from replication import partition
from replication.fetches import sessions

_ABSENCE = "logstore.recovery.absence:Expected."
_INTEGRITY = "logstore.recovery.integrity:Integrity."
_LOADER = "logstore.recovery.recovery:LogLoader."
_WALK = "logstore.segments.walk:_Walk."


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
        (
            (Expected, "missing_first_segment", _nothing),
            Edit(f"{_LOADER}_open_segments", ", *_offsets_in(names, ENTRIES)", ""),
        ),
        scenarios.LOST_SEGMENTS,
    ),
    "hole-passes-for-compaction": Mutant(
        "a missing segment of a compacted log is no damage",
        (
            Edit(
                f"{_WALK}findings",
                "found = yield from self._compare(entry)",
                "found = Batch(*entry, b'', True)",
            ),
            Edit(f"{_ABSENCE}check", "is_short = end <", "is_short = False and end <"),
        ),
        scenarios.LOST_COMPACTED_SEGMENTS,
    ),
    "batches-verified-once": Mutant(
        "a running broker serves a batch that has changed since its first verification",
        (
            Edit(
                f"{_INTEGRITY}confirm",
                "if found.size:",
                "if not self.unchecked:\n            return found\n        if found.size:",
            ),
        ),
        scenarios.RUNNING_ROT,
    ),
    "truncation-ends-before-damage": Mutant(
        "an electable follower that truncates a damaged segment also drops committed offsets",
        (
            Edit(
                "logstore.truncation:truncate_segment",
                "headers_only=True):",
                "):\n        if not isinstance(found, Batch) or found.is_lost:\n            break",
            ),
        ),
        scenarios.DIVERGING_DAMAGED_LOGS,
    ),
    "damage-bars-the-log": Mutant(
        "a log with a damaged range does not lead",
        (Edit("logstore.log:Log.is_barred", "return ", "return bool(self.integrity.ranges) or "),),
        scenarios.KILLED_SINGLES,
    ),
    "state-from-a-hole": Mutant(
        "a log leads with the producers and transactions that its holes have left",
        (Edit("logstore.producers.replay:note_found", "states.incomplete = True", "pass"),),
        scenarios.LOST_HEADERS,
    ),
    "entries-not-compared": Mutant(
        "a batch that matches Kafka's checksum is served, whatever its entry says",
        ((Entries, "count_agreeing", lambda _self, _file, _positions, identities: len(identities)),),
        scenarios.FOREIGN_PAGES,
    ),
    "unverified-batches-may-rise": Mutant(
        "a batch without an entry need not continue its predecessor",
        ((walk._Walk, "_may_rise", lambda *_, **__: True),),
        scenarios.UNSYNCED_HEADERS,
    ),
    "synced-damage-passes-for-torn": Mutant(
        "a hole below the recovery point ends the log",
        (Edit(f"{_LOADER}_count_batches", "synced = self._facts.known_to", "synced = 0"),),
        scenarios.KILLED_SINGLES,
    ),
    "round-syncs-nothing": Mutant(
        "the periodic round leaves the active segments unsynced",
        ((Log, "prepare_periodic_sync", lambda _: False),),
        scenarios.KILLED_SINGLES,
    ),
    "first-hole-ends-the-log": Mutant(
        "recovery cuts at an unsynced hole, although another replica could fill it",
        (Edit(f"{_LOADER}_count_batches", "if hides_epoch_start or", "if True or"),),
        scenarios.KILLED_REPLICAS,
    ),
    "cut-keeps-nothing": Mutant(
        "the records behind a hole are cut without a copy",
        (Edit("replication.partition:LocalReplica.cut_at_hole", "self.set_aside(offset) or ", ""),),
        scenarios.TORN_SINGLES,
    ),
    "repair-gives-up": Mutant(
        "a repair gives up what no running replica has",
        (
            Edit(
                "kraft.server.broker.disks.log_repairs:LogRepairs.repair",
                "CHUNK, given_up",
                "CHUNK, range(1 << 62)",
            ),
        ),
        scenarios.STOPPED_PAIRS,
    ),
    "scrubber-reads-the-cache": Mutant(
        "the periodic verification does not read the medium",
        (Edit(f"{_INTEGRITY}mark_all_unchecked", "Source.MEDIUM", "Source.CACHE"),),
        scenarios.ROTTING_MEDIA,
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
