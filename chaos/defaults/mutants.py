"""Mutants that each take back one safe default. The simulation must detect the records that this costs."""

from collections.abc import Mapping

from chaos.simulation.planting import Edit, Mutant
from chaos.simulation.scenario import Scenario

_ONLY_AS_LAST_ONE = 1000.0
"""Mean seconds between two faults of a kind that is to strike only after the other brokers have stopped."""


def _cluster(brokers: int, every: Mapping[str, float]) -> Scenario:
    return Scenario({"brokers": brokers, "controllers": 1, "rare_clients": ()}, {"every": every})


_IGNORE_MISSING_COPY = Edit(
    "metadata.controller.partitions.election:_elect",
    "if not accepts_loss and any(",
    "if False and any(",
)

MUTANTS: Mapping[str, Mutant] = {
    "single-copy-unsynced": Mutant(
        "a leader that is alone in the ISR commits records before their sync",
        (Edit("replication.partition:LocalReplica._decide_on_syncs", " or syncs_single_copy", ""),),
        _cluster(1, {"power-cut": 4.0}),
    ),
    "one-replica-by-default": Mutant(
        "a topic that names no factor gets one replica, and keeps it",
        (Edit("metadata.durability:possible_factor", "max(1, len(machines))", "1"),),
        _cluster(3, {"lose-disk": 6.0}),
    ),
    "minimum-of-one-by-default": Mutant(
        "a topic with three replicas acknowledges records that only one of them has",
        (Edit("metadata.durability:defaults_for", "_RAISED_DEFAULTS", "_NO_DEFAULTS"),),
        _cluster(3, {"last-one": 3.0, "lose-disk": _ONLY_AS_LAST_ONE}),
    ),
    "empty-log-replaces-missing-disk": Mutant(
        "a broker that boots without its disk leads with an empty log",
        (_IGNORE_MISSING_COPY,),
        _cluster(1, {"miss-disk": 4.0}),
    ),
    "stale-log-replaces-missing-disk": Mutant(
        "a replica that had left the ISR leads while the last leader's disk is missing",
        (_IGNORE_MISSING_COPY,),
        _cluster(2, {"last-one": 3.0, "miss-disk": _ONLY_AS_LAST_ONE}),
    ),
    "last-but-one-not-awaited": Mutant(
        "a replica that lost its power leads without the replica that had stopped just before",
        (Edit("metadata.controller.partitions.former_isr:needed_copies", "members[:2]", "members[:1]"),),
        _cluster(2, {"last-one": 3.0, "power-cut": _ONLY_AS_LAST_ONE}),
    ),
}
