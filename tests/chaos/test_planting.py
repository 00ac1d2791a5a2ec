"""Mutants must fail because of their behaviour, not because they no longer match the code."""

import pytest

from chaos.quorum.mutants import MUTANTS
from chaos.simulation.layers import LAYERS, find, run_seeds
from chaos.simulation.planting import Edit, MisfitError, Mutant
from chaos.simulation.scenario import Scenario
from kraft.server.quorum.raft import guard
from tests.planted.bugs import BUGS

pytestmark = pytest.mark.cluster

WITHIN = {
    "bucket": 40,
    "cluster": 150,
    "damage": 100,
    "defaults": 60,
    "disks": 20,
    "losses": 50,
    "mirrors": 50,
    "operations": 100,
    "registry": 50,
    "replication": 100,
    "quorum": 500,
    "soak": 1,
}
"""Histories to search. The search ends at the first failure, so a wide limit is free."""
FIRST_SEEDS = {
    "idle-tail-not-uploaded": 3,
    "read-ends-at-gap": 1,
    "revivals-ignored": 3,
    "sequence-gap-accepted": 17,
    "coordinator-answers-early": 4,
    "late-end-of-transaction": 3,
    "rot-served": 4,
    "unclean-stop-keeps-isr": 8,
    "read-past-high-watermark": 3,
    "starved-members-expire": 6,
    "diverging-follower-goes-on": 3,
    "namesake-checkpoints": 3,
    "move-omits-last-records": 22,
    "rotten-checkpoint-trusted": 2,
    "truncation-ends-before-damage": 16,
    "last-leader-wins": 3,
    "offsets-expire-by-a-jump": 6,
    "read-hides-a-loss": 2,
    "offset-beyond-copy": 10,
    "id-counter-rebuilt": 1,
    "id-given-before-commit": 1,
    "deposed-registry-reads": 1,
    "divergence-unnoticed": 4,
    "stale-append-truncates": 5,
    "snapshot-commits-tail": 30,
    "change-before-own-commit": 22,
    "rot-taken-for-torn-write": 9,
    "full-disk-acknowledges": 1,
    "failed-sync-ignored": 6,
    "min-isr-of-the-own-file": 1,
    "renewal-ignored": 5,
    "letters-wait-for-room": 1,
    "empty-disk-leads": 1,
    "old-bytes-judged-by-new-index": 1,
    "strays-stay-aside": 2,
    "no-leader-epoch-fence": 1,
    "no-broker-epoch-check": 1,
    "ignore-diverging-epochs": 1,
    "acknowledge-before-sync": 4,
    "stale-reply-counts": 2,
    "newcomer-counts-at-once": 3,
    "reply-before-sync": 1,
    "leader-counts-unsynced": 1,
    "old-snapshot-installs": 2,
    "voters-forgotten": 1,
    "empty-disk-credited": 2,
    "learner-counts": 1,
    "failed-put-counts": 1,
    "acknowledgement-before-write": 2,
    "snapshot-without-hold": 7,
    "earlier-leadership-counts": 32,
    "old-term-commits": 4,
    "minimum-of-one-by-default": 5,
    "stale-log-replaces-missing-disk": 6,
    "last-but-one-not-awaited": 4,
}
"""Seeds that have exposed a bug, as `kraft chaos mutants` prints them. Other searches begin at 0.

A change of the timing may outdate a seed. The search then only takes longer.
"""


@pytest.mark.parametrize(
    ("layer", "name"), [(layer, name) for layer in LAYERS for name in LAYERS[layer].mutants]
)
@pytest.mark.planted
def test_a_planted_bug_is_found(layer: str, name: str) -> None:
    mutant = LAYERS[layer].mutants[name]
    found = find(layer, name, FIRST_SEEDS.get(name, 0), WITHIN[layer], jobs=1)
    assert found is not None, f"the simulation does not notice: {mutant.description}"
    print(f"seed {found.seed}: {found.problem}")
    (without,) = run_seeds(layer, found.seed, 1, jobs=1, scenario=mutant.scenario)
    assert without.problem is None


def test_each_first_seed_belongs_to_a_planted_bug() -> None:
    assert FIRST_SEEDS.keys() <= {name for layer in LAYERS.values() for name in layer.mutants}


def test_each_planted_edit_fits_the_code() -> None:
    changes = (
        each for layer in LAYERS.values() for bug in layer.mutants.values() for each in bug.replacements
    )
    for edit in (*(each for each in changes if isinstance(each, Edit)), *BUGS.values()):
        function, code = edit.compiled()
        assert code != function.__code__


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
