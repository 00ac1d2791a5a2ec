"""The replication layer's own faults take place, and its histories can be replayed."""

import pytest
import typer

from chaos.replication import mutants
from chaos.simulation.layers import run_seeds
from chaos.simulation_command import sim
from tests.chaos.children import chaos

pytestmark = pytest.mark.cluster


@pytest.mark.parametrize(
    ("scenario", "fault"),
    [
        ("DISCONNECTED_FOLLOWERS", "cut-follower"),
        ("MIN_ISR_CHANGES", "min-isr"),
        ("LOST_ANSWERS", "a leader missed a change of its ISR"),
        ("SLOW_COPIES", "replace-disk"),
    ],
)
def test_a_fault_takes_place(scenario: str, fault: str) -> None:
    (outcome,) = run_seeds("replication", 0, 1, jobs=1, scenario=getattr(mutants, scenario))
    assert outcome.problem is None
    assert fault in (*outcome.kinds, *dict(outcome.exercised))


def test_histories_differ_and_do_something() -> None:
    results = list(run_seeds("replication", 400, 3, jobs=1))
    assert len({result.trace for result in results}) == len(results)
    assert sum(result.operations for result in results) > 100


def test_a_failing_seed_is_printed_with_how_to_replay_it(capsys: pytest.CaptureFixture[str]) -> None:
    with mutants.MUTANTS["acknowledge-before-isr"].applied(), pytest.raises(typer.Exit) as exit_:
        sim(seed="0", layer="replication")
    assert exit_.value.exit_code == 1
    out = capsys.readouterr().out
    assert "violated invariant: a committed record is on every in-sync replica" in out
    assert "kraft chaos sim --layer replication --seed 0" in out
    assert next(run_seeds("replication", 0, 1, jobs=1)).problem is None, "the mutant is gone afterwards"


def test_a_trace_tells_what_happened_whatever_the_hash_seed() -> None:
    (trace,) = {
        chaos("sim", "--layer", "replication", "--seed", "3", "--trace", hash_seed=each).stdout
        for each in "01"
    }
    assert " ack orders-0 " in trace
    assert "seed 3 held" in trace
