"""A soak's options, its pace and its verdict, without processes."""

import asyncio
from collections import Counter
from pathlib import Path
from random import Random

import pytest
from typer.testing import CliRunner

from chaos.__main__ import app
from chaos.soak.churn import Churn, ChurnError, Kind
from chaos.soak.churn_kafka import OFFSETS_RETENTION
from chaos.soak.growth import Measure, Round, compare, problems
from chaos.soak.options import parse_soak_options
from chaos.soak.summary import warm_up_warnings

MIB = 1 << 20


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--for", "20s"], "--for 20s: is too short to judge growth"),
        (["--nodes", "1+1"], "needs two brokers"),
        (["--nemesis", "kill"], "--nemesis: a soak has its own workload"),
        (["--every", "8s"], "--every: a soak has its own workload"),
        (["--records", "5"], "--records: a soak has its own workload"),
    ],
)
def test_an_option_that_does_not_fit_gets_one_line(arguments, said, tmp_path: Path) -> None:
    result = CliRunner().invoke(app, ["run", "--soak", "--out", str(tmp_path / "out"), *arguments])
    assert result.exit_code == 2
    (line,) = result.output.splitlines()
    assert said in line
    assert not (tmp_path / "out").exists()


def test_the_default_soak_waits_for_the_longest_expiry() -> None:
    options = parse_soak_options("3+3", None, None, None, keep=False)
    assert options.duration == 3600
    assert options.lets_groups_expire
    assert OFFSETS_RETENTION < options.rest < options.round_seconds / 4


def rounds_with(measure: Measure, values: list[float]) -> list[Round]:
    return [Round({"node": {measure: value}}, {"node": 0}, Counter(logins=10)) for value in values]


@pytest.mark.parametrize(
    ("measure", "values", "found"),
    [
        (Measure.MEMORY, [50, 100, 300, 105], []),
        (Measure.MEMORY, [100, 100, 100, 106], ["node: memory grew by 6.0%"]),
        (Measure.MEMORY, [100] * 11 + [200], []),
        (Measure.DESCRIPTORS, [40, 40, 40, 56], []),
        (Measure.DESCRIPTORS, [40, 40, 40, 60], ["node: descriptors grew by 50.0%"]),
        (Measure.STORED, [0, 4 * MIB, 6 * MIB, 8 * MIB], ["node: stored bytes grew by 100.0%"]),
    ],
)
def test_the_last_quarter_is_compared_with_the_second(measure, values, found) -> None:
    assert list(problems(rounds_with(measure, values), ["logins"])) == found


@pytest.mark.parametrize(
    ("measure", "last", "duration", "warnings"),
    [
        (Measure.MEMORY, 106, 180, 1),
        (Measure.MEMORY, 106, 3600, 0),
        (Measure.MEMORY, 100, 180, 0),
        (Measure.DESCRIPTORS, 200, 180, 0),
    ],
)
def test_a_short_soak_warns_that_memory_growth_may_be_the_warm_up(measure, last, duration, warnings) -> None:
    comparisons = compare(rounds_with(measure, [100, 100, 100, last]))
    assert len(list(warm_up_warnings(comparisons, duration))) == warnings


def test_expired_producers_in_any_round_fail_a_soak() -> None:
    rounds = rounds_with(Measure.MEMORY, [100] * 4)
    rounds[0].producer_ids["node"] = 5000
    assert list(problems(rounds, ["logins"])) == ["node: knew 5,000 producer ids after their expiry"]


def test_flat_memory_without_churn_fails_a_soak() -> None:
    rounds = rounds_with(Measure.MEMORY, [100] * 4)
    rounds[3].failed["logins"] = 30
    assert list(problems(rounds, ["logins", "queues"])) == [
        "queues: only 0 of 0 succeeded in the second quarter",
        "logins: only 10 of 40 succeeded in the last quarter",
        "queues: only 0 of 0 succeeded in the last quarter",
    ]


def test_the_churn_counts_failures_and_goes_on() -> None:
    async def make(number: int) -> None:
        if number == 1:
            raise ChurnError("refused")

    churn = Churn([Kind("waves", 1, make, things=10)], Random(1))
    for _ in range(3):
        asyncio.run(churn.run(0))
    assert (churn.tally.succeeded, churn.tally.failed) == ({"waves": 20}, {"waves": 10})
    assert churn.tally.last_failures == {"waves": "refused"}
