"""Mutants that each break a promise of the registry. The simulation must detect them."""

from collections.abc import Mapping

from chaos.simulation.planting import Mutant
from chaos.simulation.scenario import Scenario
from coordinator.schemas.shard import RegistryShard
from kraft.server.broker.registry import visit

_settle = visit.Visit.settle


def _count_from_the_stored_ids(self: RegistryShard, *_: object) -> None:
    self.counters = dict(sorted(self.schemas))


async def _settle_reads_only(self: visit.Visit) -> None:
    if not self.has_written:
        await _settle(self)


async def _ask_nobody(_: object) -> None:
    return


def _often(kind: str) -> Scenario:
    return Scenario({}, {"every": {kind: 1.5}})


MUTANTS: Mapping[str, Mutant] = {
    "id-counter-rebuilt": Mutant(
        "a new coordinator goes on after the highest stored id, so a permanent delete frees an id",
        ((RegistryShard, "loaded", _count_from_the_stored_ids),),
        _often("kill-registry"),
    ),
    "id-given-before-commit": Mutant(
        "the registry answers a change before its replicas have the change",
        ((visit.Visit, "settle", _settle_reads_only),),
        _often("depose-registry"),
    ),
    "deposed-registry-reads": Mutant(
        "the registry's coordinator answers reads without a roll call",
        ((visit, "confirm_leadership", _ask_nobody),),
        _often("depose-registry"),
    ),
    "new-registry-seems-empty": Mutant(
        "a broker that does not know the registry's topic yet finds no schema",
        ((visit, "confirm_unused", _ask_nobody),),
        _often("late-metadata"),
    ),
}
