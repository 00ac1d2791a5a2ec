"""Mutants that each disable one guard of the quorum. The simulation must detect them.

Numbers refer to the sections of `guard`.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from chaos.quorum.simulation import SEESAW
from chaos.simulation.planting import Edit, Mutant, Replacement
from chaos.simulation.scenario import Scenario
from kraft.server.quorum.links import RaftMessage
from kraft.server.quorum.raft import guard
from kraft.server.quorum.raft.guard import Admitted, LogView
from kraft.server.quorum.raft.raft import Raft
from kraft.server.quorum.storage import inspection


def _without(**functions: Callable[..., Any]) -> tuple[Replacement, ...]:
    """Replace functions of `guard`."""
    return tuple((guard, name, function) for name, function in functions.items())


def _always(*_: object) -> bool:
    return True


def _never(*_: object) -> bool:
    return False


def _whenever_leading(_voters_index: int, _committed: int, *, has_committed_in_term: bool) -> bool:
    return has_committed_in_term


def _before_own_commit(voters_index: int, committed: int, **_: bool) -> bool:
    return voters_index <= committed


def _count_learners(
    raft: Raft,
    counted: Sequence[int],
    absent: int,
    learners: Sequence[int],
    regroup: Callable[..., list[int]] = Raft.regroup,
) -> list[int]:
    return regroup(raft, (*counted, *learners), absent, ())


def _admit_unchanged(_log: LogView, _committed: int, message: RaftMessage) -> Admitted:
    return Admitted(message)


def _count_all(acknowledged: int, _synced_index: int) -> int:
    return acknowledged


def _accept_from_any_leader(_term: int, leading: int | None) -> bool:
    return leading is not None


def _leave_commit_index(message: RaftMessage, _committed: int) -> RaftMessage:
    return {name: message[name] for name in ("type", "term", "commit_index")} | {"serialized": None}


LAGGING_FOLLOWERS = Scenario(
    {"voters": 3, "dead_after": 3.0, "latency": 0.03},
    {"disconnect": 0.5, "disconnect_for": 0.4, "stall": 0.5, "crash": None, "propose": 0.01, "length": 4.0},
)
DEPOSED_LEADERS = Scenario(
    {"voters": 3, "dead_after": 0.5, "latency": 0.005},
    {
        "disconnect": 0.5,
        "disconnect_for": 1.0,
        "crash": None,
        "pause": None,
        "stall": None,
        "propose": 0.02,
        "length": 4.0,
    },
)
MISTAKES = Scenario(rates={"mistake": True, "length": 0.5})
DYNAMIC = {"dynamic": True, "seesaw": False, "mistake": False}
CHANGES = Scenario({"voters": 3}, DYNAMIC | {"spares": 2, "change": 0.1, "recovery": False})
LOST_DISKS = Scenario({"voters": 3}, DYNAMIC | {"lose_disk": 0.3, "recovery": False})
EMPTY_DISKS = Scenario(
    DEPOSED_LEADERS.shape,
    {**DEPOSED_LEADERS.rates, "dynamic": False, "seesaw": False, "mistake": False, "lose_disk": 0.3},
)
SHORT_TERMS = {"short_terms": 0.0, "seesaw": False, "mistake": False, "recovery": False, "length": 0.5}
RECOVERIES = Scenario({"voters": 3}, DYNAMIC | {"recovery": True, "length": 0.5})

MUTANTS: Mapping[str, Mutant] = {
    "stale-append-truncates": Mutant(
        "1: an old append_entries removes acknowledged entries", _without(admit_append=_admit_unchanged)
    ),
    "stale-reply-counts": Mutant(
        "2: a reply of an earlier term counts in the current term",
        _without(is_current_reply=_always),
        Scenario({"voters": 5, "dead_after": 3.0, "latency": 0.005, "disk_delay": 0.001}, SEESAW),
    ),
    "earlier-leadership-counts": Mutant(
        "2: a leader counts the acknowledgements of its earlier leadership",
        (
            Edit(
                "kraft.server.quorum.raft.reception:Reception.forget_acknowledgements",
                "self._acknowledged.clear()",
                "pass",
            ),
        ),
    ),
    "old-term-commits": Mutant(
        "a leader commits an earlier term's entry because a majority has it",
        (Edit("pysyncobj.syncobj:SyncObj._onTick", "commitTerm != self.__raftCurrentTerm", "False"),),
        Scenario({"voters": 3}, SHORT_TERMS),
    ),
    "reply-before-sync": Mutant(
        "3: votes and acknowledgements are sent before they are durable", _without(may_send=_always)
    ),
    "leader-counts-unsynced": Mutant(
        "3: a leader counts entries that its own disk lacks", _without(counted_up_to=_count_all)
    ),
    "single-counts-unsynced": Mutant(
        "3: a quorum of one commits before its sync",
        _without(may_commit_alone=_always),
        Scenario({"voters": 1}),
    ),
    "stale-proposal-lands": Mutant(
        "4: a proposal commits in another term, or at another offset",
        _without(accepts_proposal=_accept_from_any_leader, is_deliverable=_always),
    ),
    "old-snapshot-installs": Mutant(
        "6: an old snapshot rolls the state back", _without(admit_snapshot=_always), LAGGING_FOLLOWERS
    ),
    "snapshot-commits-tail": Mutant(
        "7: a snapshot chunk commits a tail that the leader does not have",
        _without(as_bare_heartbeat=_leave_commit_index),
        DEPOSED_LEADERS,
    ),
    "voters-forgotten": Mutant(
        "8: a controller starts with other voters", _without(are_same_voters=_always), MISTAKES
    ),
    "foreign-log-overwrites": Mutant(
        "8: empty controllers overwrite the metadata log", _without(admits_origin=_always), MISTAKES
    ),
    "newcomer-counts-at-once": Mutant(
        "a static voter with an empty disk votes and acknowledges as if it had promised nothing",
        (
            Edit(
                "kraft.server.quorum.raft.newcomer:Newcomer.hear",
                "not self._has_heard_of_history and ",
                "",
            ),
        ),
        EMPTY_DISKS,
    ),
    "two-changes-at-once": Mutant(
        "9: the voters change again before the last change is committed",
        _without(may_change_voters=_whenever_leading),
        CHANGES,
    ),
    "change-before-own-commit": Mutant(
        "9: a new leader changes the voters before it has committed an entry",
        _without(may_change_voters=_before_own_commit),
        Scenario(CHANGES.shape, {**CHANGES.rates, "change": 0.02, "resign": 0.2}),
    ),
    "learner-counts": Mutant(
        "9: a learner's votes and acknowledgements count", ((Raft, "regroup", _count_learners),), CHANGES
    ),
    "empty-disk-credited": Mutant(
        "9: an empty disk is credited with its predecessor's entries",
        _without(is_same_disk=_always),
        LOST_DISKS,
    ),
    "rot-taken-for-torn-write": Mutant(
        "9: a node keeps its identity although rot has shortened its journal",
        ((inspection, "_reaches", _always),),
        LOST_DISKS,
    ),
    "former-voters-return": Mutant(
        "10: the voters from before a recovery continue", _without(is_superseded=_never), RECOVERIES
    ),
}
