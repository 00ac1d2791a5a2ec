"""Random histories of the quorum are reproducible, and meet the rare events."""

import os
import pickle
import subprocess
import sys
from pathlib import Path

import pytest

from chaos.quorum.hard_cases import CASES
from chaos.quorum.simulation import run_history
from chaos.simulation.layers import find
from tests.chaos.test_random_histories import COUNTS

pytestmark = pytest.mark.cluster


@pytest.fixture
def watched_drivers() -> None:
    """These histories run unwatched, which takes half the time."""


@pytest.mark.quick
def test_one_seed_is_one_history() -> None:
    results = [run_history(11) for _ in range(2)]
    assert results[0] == results[1]
    assert run_history(12).trace != results[0].trace


@pytest.mark.parametrize("hash_seed", ["0", "4711"])
def test_a_history_is_the_same_in_every_process(hash_seed: str) -> None:
    code = (
        "from chaos.quorum.simulation import run_history; print(*(run_history(s).trace for s in range(20)))"
    )
    run = subprocess.run(
        [sys.executable, "-c", code],
        check=True,
        capture_output=True,
        text=True,
        cwd=Path(__file__).parents[2],
        env=os.environ | {"PYTHONHASHSEED": hash_seed},
    )
    assert run.stdout.split() == [str(run_history(seed).trace) for seed in range(20)]


def test_histories_meet_what_they_are_to_meet() -> None:
    results = [run_history(seed) for seed in range(40)]
    assert sum(result.acknowledged for result in results) > 1000
    assert sum(result.elections for result in results) > 40
    assert sum(result.snapshots_installed for result in results) > 5
    assert sum(result.voter_changes for result in results) > 20
    assert sum(result.lost_disks for result in results) > 5
    assert {case for result in results for case, _ in result.exercised} == set(CASES)


@pytest.mark.simulation
def test_the_seeds_of_ci_expose_acknowledgements_of_an_earlier_leadership() -> None:
    """The mistake needs five voters, a process that leads twice, and a truncation in between."""
    seeds = COUNTS["quorum"]
    assert find("quorum", "earlier-leadership-counts", seeds.quick, seeds.ci, jobs=1) is not None


@pytest.mark.simulation
def test_nothing_is_unpickled(monkeypatch: pytest.MonkeyPatch) -> None:
    """Snapshots are sent and installed, and commands applied, while every way to load a pickle is blocked."""

    def refuse(*_: object, **__: object) -> None:
        raise AssertionError("a pickle is loaded")

    for name in ("loads", "load", "_loads", "_load", "Unpickler", "_Unpickler"):
        monkeypatch.setattr(pickle, name, refuse)
    for name in ("loads", "load"):
        monkeypatch.setattr(f"pysyncobj.pickle.{name}", refuse)
        monkeypatch.setattr(f"pysyncobj.journal.{name}", refuse, raising=False)
    results = [run_history(seed) for seed in range(40)]
    assert [result.problem for result in results] == [None] * 40
    assert sum(result.snapshots_installed for result in results) > 0


def test_the_short_path_of_heartbeats_changes_no_history(monkeypatch: pytest.MonkeyPatch) -> None:
    seeds = range(25, 35)
    results = [run_history(seed) for seed in seeds]
    monkeypatch.setattr("kraft.server.quorum.raft.heartbeats.QuorumHeartbeats.handle", lambda *_: False)
    assert [run_history(seed) for seed in seeds] == results
