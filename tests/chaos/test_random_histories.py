"""Random histories of each layer keep every invariant, and show no anomaly."""

from __future__ import annotations

import math
from typing import NamedTuple

import pytest

from chaos.simulation.layers import run_seeds
from tests.example_counts import stride
from tests.history_chunks import histories

pytestmark = pytest.mark.cluster


class Counts(NamedTuple):
    """The histories of a layer: in `make test`, in a full run of the long tests, and in one long test."""

    quick: int
    full: int
    chunk: int


COUNTS = {
    "bucket": Counts(1, 80, 6),
    "cluster": Counts(3, 500, 15),
    "damage": Counts(1, 100, 15),
    "disks": Counts(1, 60, 15),
    "losses": Counts(2, 60, 15),
    "mirrors": Counts(1, 60, 10),
    "operations": Counts(4, 60, 15),
    "registry": Counts(1, 40, 15),
    "replication": Counts(6, 500, 25),
    "windows": Counts(1, 200, 15),
    "quorum": Counts(20, 2000, 100),
}


def chunks() -> list:
    """The long tests go on where `make test` ends. The profile `quick` runs a fifth of the first chunk."""
    found = []
    for layer, (quick, full, chunk) in COUNTS.items():
        found.append(pytest.param(layer, 0, math.ceil(quick / stride()), marks=pytest.mark.quick))
        end = quick + histories(full)
        found += [
            pytest.param(layer, first, min(chunk, end - first), marks=pytest.mark.long)
            for first in range(quick, end, chunk)
        ]
    return found


@pytest.mark.parametrize(("layer", "first", "count"), chunks())
def test_no_history_breaks_an_invariant_or_shows_an_anomaly(layer: str, first: int, count: int) -> None:
    assert [each for each in run_seeds(layer, first, count, jobs=1) if each.problem is not None] == []
