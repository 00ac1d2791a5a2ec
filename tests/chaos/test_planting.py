"""Mutants must fail because of their behaviour, not because they no longer match the code."""

from __future__ import annotations

import pytest

from chaos.quorum.mutants import MUTANTS
from chaos.simulation.layers import LAYERS, find, run_seeds
from chaos.simulation.planting import MisfitError, Mutant
from chaos.simulation.scenario import Scenario
from kraft.server.quorum.raft import guard

pytestmark = pytest.mark.cluster

WITHIN = {"cluster": 100, "damage": 100, "operations": 100, "replication": 500, "quorum": 500}
"""Histories to search. The search ends at the first failure, usually within ten, so a wide limit is free."""


@pytest.mark.parametrize(
    ("layer", "name"), [(layer, name) for layer in LAYERS for name in LAYERS[layer].mutants]
)
@pytest.mark.long
def test_a_planted_bug_is_found(layer: str, name: str) -> None:
    mutant = LAYERS[layer].mutants[name]
    found = find(layer, name, 0, WITHIN[layer], jobs=1)
    assert found is not None, f"the simulation does not notice: {mutant.description}"
    (without,) = run_seeds(layer, found.seed, 1, jobs=1, scenario=mutant.scenario)
    assert without.problem is None


def test_a_scenario_with_an_unknown_field_is_refused() -> None:
    with pytest.raises(ValueError, match="has no field votes"):
        LAYERS["quorum"].run(0, Scenario({"votes": 3}))


def may_send() -> bool:
    """An earlier version of the guard, with different parameters."""
    return True


def test_a_planted_bug_that_does_not_fit_is_not_found(monkeypatch: pytest.MonkeyPatch) -> None:
    misfit = Mutant("held back no more", ((guard, "may_send", may_send),))
    monkeypatch.setitem(MUTANTS, "misfit", misfit)  # type: ignore[arg-type]
    with pytest.raises(MisfitError, match=r"^misfit does not fit the code: seed 0 failed with TypeError: "):
        find("quorum", "misfit", 0, 1, jobs=1)
