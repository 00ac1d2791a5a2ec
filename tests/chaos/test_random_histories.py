"""Random histories of each layer keep every invariant, and show no anomaly."""

import math
from typing import NamedTuple

import pytest

from chaos.simulation.layers import LAYERS, run_seeds
from tests.example_counts import stride

pytestmark = pytest.mark.cluster


class Counts(NamedTuple):
    """The histories of a layer. Each level of checks goes on at the seed where the level before it ends."""

    quick: int
    """In `make test`. The profile `quick` runs a fifth of them."""
    ci: int
    """In `make test-simulations`."""
    release: int
    """In `make test-histories`."""
    chunk: int
    """In one test."""


COUNTS = {
    "bucket": Counts(1, 14, 66, 5),
    "cluster": Counts(3, 75, 425, 15),
    "damage": Counts(1, 20, 80, 10),
    "defaults": Counts(1, 25, 125, 15),
    "disks": Counts(1, 9, 51, 15),
    "losses": Counts(2, 9, 51, 15),
    "mirrors": Counts(1, 9, 51, 10),
    "operations": Counts(4, 9, 51, 15),
    "registry": Counts(1, 6, 34, 15),
    "replication": Counts(6, 80, 420, 20),
    "windows": Counts(1, 30, 170, 15),
    "quorum": Counts(20, 300, 1700, 100),
}


def chunks() -> list:
    found = []
    for layer, (quick, ci, release, chunk) in COUNTS.items():
        found.append(pytest.param(layer, 0, math.ceil(quick / stride()), marks=pytest.mark.quick))
        for start, count, mark in (
            (quick, ci, pytest.mark.simulation),
            (quick + ci, release, pytest.mark.histories),
        ):
            end = start + count
            found += [
                pytest.param(layer, first, min(chunk, end - first), marks=mark)
                for first in range(start, end, chunk)
            ]
    return found


@pytest.mark.quick
def test_ci_keeps_its_histories() -> None:
    """If CI is too slow, move other tests to the release check. test_found_seeds.py runs the soak."""
    assert {*COUNTS, "soak"} == LAYERS.keys()
    assert sum(counts.ci for counts in COUNTS.values()) >= 560


@pytest.mark.parametrize(("layer", "first", "count"), chunks())
def test_no_history_breaks_an_invariant_or_shows_an_anomaly(layer: str, first: int, count: int) -> None:
    assert [each for each in run_seeds(layer, first, count, jobs=1) if each.problem is not None] == []
