"""Remembers a search for moves that has found none, so that an idle autopilot does not repeat the search.

Some clusters never come into shape: a single broker cannot give its topics three replicas, and racks of
different sizes stay uneven. A search then looks at each partition concerned, in vain.
"""

from typing import Final, NamedTuple

from metadata.autopilot.obstacles import Obstacle
from metadata.autopilot.repairs import CROWDED
from metadata.autopilot.survey import Load, ReplicaCounts
from metadata.topic_index import Trait

DRIFT: Final = 0.01
"""The share of a broker's weight, or of its disks, whose change calls for a new search."""


class _Amounts(NamedTuple):
    weight: int
    used_share: float

    def is_near(self, other: _Amounts) -> bool:
        return (
            abs(self.weight - other.weight) <= DRIFT * self.weight
            and abs(self.used_share - other.used_share) <= DRIFT
        )


class Standstill:
    """The input and the obstacles of the last search, if that search was in vain."""

    def __init__(self) -> None:
        self._facts: object = None
        self._amounts: list[_Amounts] = []
        self.obstacles: tuple[Obstacle, ...] = ()

    def note(self, survey: ReplicaCounts) -> None:
        """Note a search that has planned nothing. Any progress of a running move may allow the next move."""
        self._facts = None if survey.image.topics.has(Trait.REASSIGNING) else _facts(survey)
        self._amounts = _amounts(survey)
        self.obstacles = tuple(survey.obstacles.values())

    def lasts(self, survey: ReplicaCounts) -> bool:
        """Whether a search in this survey would find the same."""
        return self._facts == _facts(survey) and all(
            map(_Amounts.is_near, self._amounts, _amounts(survey), strict=False)
        )


def _facts(survey: ReplicaCounts) -> object:
    situation = survey.situation
    return (
        survey.image.offset,
        situation.settings,
        situation.standing,
        sorted(situation.sizes),
        len(situation.departures),
        dict(situation.freeing),
        list(map(_state_of_disks, survey.loads.values())),
    )


def _state_of_disks(load: Load) -> object:
    return load.capacity, load.is_full, load.used_share() > CROWDED


def _amounts(survey: ReplicaCounts) -> list[_Amounts]:
    return [_Amounts(survey.weight(load), load.used_share()) for load in survey.loads.values()]
