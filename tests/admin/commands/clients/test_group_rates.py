"""A group's rates, and the time in which it catches up."""

import asyncio

import pytest

import kraft
from kraft.admin.operations.groups.progress import GroupDetails, PartitionLag, with_offsets
from kraft.admin.operations.groups.rates import RateMeter
from tests.admin.commands.clients.scenes import fill_topic
from tests.admin.support import only_kraft

BACKLOG = 10_000


def group_at(end, committed, lag_ms=60_000):
    partition = PartitionLag("t", 0, committed, end, end - committed, ("member",), lag_ms=lag_ms)
    return with_offsets(GroupDetails("g", "classic", "Stable", 1), [partition])


def first_rates(rate_in, rate_out, commit_ms, phase_ms, lag_ms=60_000):
    meter = RateMeter()
    for now_ms in range(phase_ms, phase_ms + 12_001, 500):
        committed = rate_out * (now_ms - now_ms % commit_ms) // 1000
        group = group_at(BACKLOG + rate_in * now_ms // 1000, committed, lag_ms)
        meter.take(group, now_ms)
        if rates := meter.rates(group):
            return rates
    raise AssertionError("no rates within twice the watch")


@pytest.mark.parametrize("phase_ms", [0, 100, 2600, 4900])
@pytest.mark.parametrize("commit_ms", [100, 1000, 5000])
def test_the_rates_do_not_depend_on_when_the_group_commits(commit_ms, phase_ms):
    steady = first_rates(100, 100, commit_ms, phase_ms)
    assert (steady.records_in, steady.records_out) == (100, 100)
    assert (steady.catch_up_ms, steady.is_falling_behind) == (None, False)
    assert first_rates(100, 50, commit_ms, phase_ms).is_falling_behind
    assert first_rates(100, 200, commit_ms, phase_ms).catch_up_ms == pytest.approx(95_000, rel=0.1)


def test_a_group_without_a_commit_falls_behind_and_one_with_fresh_lag_keeps_up():
    assert first_rates(100, 0, 1000, 0).is_falling_behind
    assert first_rates(100, 90, 1000, 0, lag_ms=500).catch_up_ms == 0


def test_a_reset_is_no_rate():
    meter = RateMeter()
    for second, committed in enumerate([100, 200, 300, 400, 500, 600, 700, 0]):
        meter.take(group := group_at(BACKLOG, committed), second * 1000)
    assert meter.rates(group) is None


@pytest.mark.cluster
@only_kraft
async def test_describe_measures_a_group_that_is_behind(cli, target, bootstrap, name):
    await fill_topic(target, name)
    async with kraft.connect(bootstrap) as client, client.topic(name).read(group=name) as records:
        await anext(records)
        await records.commit()
        shown = await asyncio.create_task(cli.run(f"groups describe {name}"))
    assert "outlook      not catching up: no commit in" in shown.stdout
