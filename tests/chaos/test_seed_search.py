"""`kraft chaos search` tries new seeds, and prints a command that replays each failure."""

import os
import re
from contextlib import closing
from itertools import islice

import pytest
from typer.testing import CliRunner

from chaos.__main__ import app
from chaos.simulation import seed_search
from chaos.simulation.layers import LAYERS, Layer
from chaos.simulation.seed_search import search_seeds
from replication.partition import LocalReplica

pytestmark = pytest.mark.cluster


def chaos(line):
    return CliRunner().invoke(app, line.split())


def first_outcomes(count, layers, jobs=1):
    with closing(search_seeds(layers, 7, 3600, jobs)) as outcomes:
        return list(islice(outcomes, count))


def test_each_search_begins_at_another_seed():
    first, second = (chaos("search --for 0.2s --layer quorum").output for _ in range(2))
    assert re.search(r"from seed (\d+)", first)[1] != re.search(r"from seed (\d+)", second)[1]


def test_the_printed_command_replays_the_failure(monkeypatch):
    monkeypatch.setattr(LocalReplica, "append", lambda *_, **__: 1 / 0)
    found = chaos("search --for 1s --layer replication --seed 5")
    problem, replay = re.search(r"FAILED: (.*)\n  replay: kraft chaos (.*)", found.output).groups()
    replayed = chaos(replay)
    assert (found.exit_code, replayed.exit_code) == (1, 1)
    assert problem in replayed.output


def test_layers_take_turns(monkeypatch):
    monkeypatch.setattr(seed_search, "TURN_SECONDS", 0.001)
    assert first_outcomes(2, ["quorum", "replication"]) == [("quorum", 7, None), ("replication", 7, None)]


def test_no_seed_runs_twice():
    assert len({outcome.seed for outcome in first_outcomes(6, ["quorum"], jobs=2)}) == 6


def spin(*_):
    while True:
        pass


@pytest.mark.parametrize(
    ("history", "problem"), [(spin, "did not end within 0.1 s"), (lambda *_: os._exit(3), "with status 3")]
)
def test_a_history_that_hangs_or_crashes_is_a_failure_and_the_search_goes_on(monkeypatch, history, problem):
    monkeypatch.setitem(LAYERS, "broken", Layer("", history, {}))
    monkeypatch.setattr(seed_search, "HISTORY_CPU_SECONDS", 0.1)
    first, second = first_outcomes(2, ["broken"])
    assert first.seed == 7 < second.seed
    assert problem in first.problem


def test_the_layers_that_had_no_turn_are_named():
    done = chaos("search --for 1s --layer quorum,replication,soak --seed 0")
    assert done.exit_code == 0
    assert re.search(r"ended before it had run a history of: .*soak", done.output)


@pytest.mark.parametrize("flags", ["--for 0", "--for soon", "--layer quorum,nothing", "--seed x"])
def test_bad_flags_are_refused(flags):
    assert chaos(f"search {flags}").exit_code == 2
