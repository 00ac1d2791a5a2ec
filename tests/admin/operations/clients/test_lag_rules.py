"""The arithmetic of lag, and the rule for stuck partitions, on given samples."""

import pytest
from msgspec.structs import replace

from cli.commands.clients.observing import OBSERVATION
from kraft.admin.operations.groups.progress import GroupDetails, PartitionLag, with_lag, with_offsets
from kraft.admin.operations.groups.stalls import SHORTEST_WATCH_MS, STUCK_AFTER_MS, StallTracker
from kraft.admin.operations.units import parse_duration_ms

GROUP = GroupDetails("g", "classic", "Stable", 1)
HOUR = 3_600_000


@pytest.mark.parametrize(
    ("committed", "start", "end", "lag", "note"),
    [
        (10, 100, 100, 0, "90 deleted unread"),
        (10, 40, 100, 60, "30 deleted unread"),
        (40, 40, 100, 60, ""),
        (107, 0, 100, 0, "7 beyond the end"),
        (10, None, 100, 90, ""),
        (None, 40, 100, None, ""),
    ],
)
def test_lag_counts_only_what_the_log_has(committed, start, end, lag, note):
    group = with_offsets(GROUP, [with_lag(PartitionLag("t", 0, committed, end, None, start=start))])
    assert (group.lag, group.offsets[0].note, bool(group.note)) == (lag, note, bool(note))


@pytest.mark.parametrize(
    ("ages", "expected"), [((5, 9), (9, False)), ((5, None), (5, True)), ((0, None), (None, False))]
)
def test_the_largest_age_is_a_lower_bound_if_an_age_is_unknown(ages, expected):
    group = with_offsets(GROUP, (PartitionLag("t", 0, 1, 2, 1, lag_ms=each) for each in ages))
    assert (group.lag_ms, group.lag_ms_is_partial) == expected


def sample(committed=5, lag_ms=HOUR, state="Stable", end=9) -> GroupDetails:
    owners = ("member",) * (state == "Stable")
    partition = PartitionLag("t", 0, committed, end, end - committed, owners, lag_ms=lag_ms)
    return with_offsets(replace(GROUP, state=state), [partition])


@pytest.mark.parametrize(
    ("samples", "is_stuck"),
    [
        ({0: sample(), SHORTEST_WATCH_MS: sample()}, True),
        ({0: sample(), SHORTEST_WATCH_MS - 1: sample()}, False),
        ({0: sample(lag_ms=1000), 60_000: sample(lag_ms=61_000)}, False),
        ({0: sample(lag_ms=None), STUCK_AFTER_MS: sample(lag_ms=None)}, True),
        ({0: sample(8, lag_ms=None), HOUR: sample(8, lag_ms=None)}, False),
        ({0: sample(4), 1000: sample(), 61_000: sample()}, False),
        ({0: sample(4), 1000: sample(), 1000 + STUCK_AFTER_MS: sample()}, True),
        ({0: sample(4), HOUR: sample(), HOUR + SHORTEST_WATCH_MS: sample()}, True),
        ({0: sample(), HOUR: sample(6)}, False),
        ({0: sample(state="Empty"), HOUR: sample(state="Empty")}, False),
        ({0: sample(state="Empty"), HOUR: sample(), HOUR + 30_000: sample()}, False),
        ({0: sample(end=5), HOUR: sample(), HOUR + 30_000: sample()}, False),
        ({0: sample(), 7000: sample(), 8000: sample(state="PreparingRebalance"), 9000: sample()}, True),
        ({0: sample(), 3000: GROUP, 7000: sample()}, True),
        ({0: replace(sample(), type="share"), HOUR: replace(sample(), type="share")}, False),
    ],
    ids=[
        "an old record",
        "watched too briefly",
        "a young record",
        "an unknown age",
        "perhaps only a marker",
        "a backlog with rare commits",
        "the commits have ended",
        "the samples have paused",
        "a commit",
        "no members",
        "the members have just started",
        "an old record has just arrived",
        "a rebalance",
        "a gap",
        "a share group",
    ],
)
def test_a_partition_is_stuck_if_records_wait_and_its_owner_commits_nothing(samples, is_stuck):
    tracker = StallTracker()
    for now_ms, group in samples.items():
        tracker.take([group], now_ms)
    assert tracker.marked(group).note == ("1 partition stuck" if is_stuck else "")


@pytest.mark.parametrize(("second_owner", "stuck"), [("member", 0), ("other", 1)])
def test_a_member_that_commits_in_any_partition_is_not_stuck(second_owner, stuck):
    tracker = StallTracker()
    for step in range(4):
        second = PartitionLag("t", 1, step, 9, 9 - step, (second_owner,), lag_ms=HOUR)
        group = with_offsets(GROUP, [*sample().offsets, second])
        tracker.take([group], step * 60_000)
    assert tracker.marked(group).stuck == stuck
    assert tracker.has_seen_progress(group, group.offsets[0]) == (not stuck)


def test_commands_watch_as_long_as_the_views():
    assert parse_duration_ms(OBSERVATION) == SHORTEST_WATCH_MS
