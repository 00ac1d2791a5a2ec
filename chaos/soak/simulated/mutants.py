"""Planted leaks, which the soak must find."""

from collections.abc import Mapping

from chaos.simulation.planting import Mutant
from coordinator.group.topics import KnownTopics
from logstore.producers.producers import ProducerStates


def _do_nothing(*_: object) -> None:
    return


MUTANTS: Mapping[str, Mutant] = {
    "copied-producers-revived": Mutant(
        "a new replica gives each producer of the copied log the present date",
        ((ProducerStates, "date_by_timestamp", _do_nothing),),
    ),
    "topic-names-stay": Mutant(
        "the group coordinator keeps the names of deleted topics",
        ((KnownTopics, "_forget_deleted_names", _do_nothing),),
    ),
}
