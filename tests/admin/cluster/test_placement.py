"""Properties of the planner, and the format of plan files."""

import json
import random
from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.reassignment.placement import (
    SIZE_TOLERANCE,
    Balance,
    PlacedPartition,
    PlacementGoal,
    place_replicas,
)
from kraft.admin.operations.reassignment.plan_files import parse_plan_file

REPEATABLE = settings(derandomize=True)
SEEDS = st.integers(0, 2**32)


def scene(seed: int, racks: str = "a") -> tuple[list[PlacedPartition], dict[int, str]]:
    """Four to seven brokers, of which the last may be empty."""
    chance = random.Random(seed)
    brokers = {each: chance.choice(racks) for each in range(chance.randint(4, 7))}
    used = range(chance.randint(3, len(brokers)))
    return [
        PlacedPartition(
            chance.choice("xyz"),
            index,
            tuple(chance.sample(used, chance.randint(1, 3))),
            chance.randrange(30) ** 3,
        )
        for index in range(chance.randrange(25))
    ], brokers


def copies(partitions: list[PlacedPartition], placed: list[tuple[int, ...]]) -> int:
    return sum(len(set(new) - set(old.replicas)) for old, new in zip(partitions, placed, strict=True))


def moved(partitions: list[PlacedPartition], placed: list[tuple[int, ...]]) -> list[PlacedPartition]:
    return [replace(old, replicas=new) for old, new in zip(partitions, placed, strict=True)]


@REPEATABLE
@given(SEEDS, st.sampled_from(Balance), st.frozensets(st.just(0)), st.none() | st.integers(1, 3))
def test_a_plan_is_valid_uses_all_racks_and_is_final(seed, balance, drain, factor):
    partitions, racks = scene(seed, "abc")
    goal = PlacementGoal(balance, drain, factor)
    placed = place_replicas(partitions, racks, goal)
    available = {rack for broker, rack in racks.items() if broker not in drain}
    for old, new in zip(partitions, placed, strict=True):
        assert len(set(new)) == len(new) == (factor or len(old.replicas))
        assert set(new) <= racks.keys() - drain
        assert len({racks[each] for each in new}) == min(len(new), len(available))
    assert place_replicas(moved(partitions, placed), racks, goal) == placed


@REPEATABLE
@given(SEEDS)
def test_counts_become_even_with_the_fewest_copies(seed):
    partitions, racks = scene(seed)
    placed = place_replicas(partitions, racks, PlacementGoal(Balance.COUNT))
    before = sorted(sum(broker in each.replicas for each in partitions) for broker in racks)
    after = sorted(sum(broker in each for each in placed) for broker in racks)
    assert after[-1] - after[0] <= 1
    assert copies(partitions, placed) == sum(
        max(0, new - old) for old, new in zip(before, after, strict=True)
    )


@REPEATABLE
@given(SEEDS)
def test_sizes_end_within_one_partition_of_each_other_and_never_get_worse(seed):
    partitions, racks = scene(seed)
    result = moved(partitions, place_replicas(partitions, racks, PlacementGoal(Balance.SIZE)))
    before, after = (
        [sum(each.size for each in state if broker in each.replicas) for broker in racks]
        for state in (partitions, result)
    )
    largest = max((each.size for each in partitions), default=0)
    assert max(after) <= max(before)
    assert max(after) - min(after) <= largest + SIZE_TOLERANCE * sum(after) / len(after)


@REPEATABLE
@given(SEEDS, st.none() | st.integers(1, 3))
def test_a_drain_or_a_new_factor_copies_only_missing_replicas(seed, factor):
    partitions, racks = scene(seed, "ab")
    placed = place_replicas(partitions, racks, PlacementGoal(None, frozenset({0}), factor))
    for old, new in zip(partitions, placed, strict=True):
        kept = set(old.replicas) - {0}
        assert kept <= set(new) or set(new) <= kept
        assert 0 not in new
        assert new == old.replicas or set(new) != set(old.replicas)


def test_a_new_broker_gets_its_share_of_each_topic_and_of_the_leaders():
    partitions = [PlacedPartition(topic, index, (1, 2)) for topic in "ab" for index in range(6)]
    result = moved(
        partitions, place_replicas(partitions, dict.fromkeys((1, 2, 3)), PlacementGoal(Balance.COUNT))
    )
    assert Counter(each.topic for each in result if 3 in each.replicas) == {"a": 4, "b": 4}
    assert Counter(each.replicas[0] for each in result) == {1: 4, 2: 4, 3: 4}


def test_a_dead_broker_keeps_its_replica_unless_the_factor_shrinks():
    partitions = [PlacedPartition("t", 0, (9, 1))]
    racks = dict.fromkeys((1, 2))
    assert place_replicas(partitions, racks, PlacementGoal(Balance.COUNT)) == [(9, 1)]
    assert place_replicas(partitions, racks, PlacementGoal(replication_factor=1)) == [(1,)]


ENTRY = {"topic": "t", "partition": 0, "replicas": [2, 1], "log_dirs": ["any", "any"]}


def test_a_file_of_kafkas_tool_is_read():
    assert parse_plan_file(json.dumps({"version": 1, "partitions": [ENTRY]})) == ({("t", 0): (2, 1)}, {})


def test_the_saved_output_of_kafkas_tool_gives_the_plan_that_it_offers():
    current, proposed = (json.dumps({"partitions": [ENTRY | {"replicas": [each, 1]}]}) for each in (2, 3))
    head = f"Current partition replica assignment\r\n{current}\r\n\r\n"
    generated = f"\ufeff{head}Proposed partition reassignment configuration\r\n{proposed}\r\n"
    executed = f"{head}Save this to use as the --reassignment-json-file option during rollback\r\n"
    assert parse_plan_file(generated).replicas == {("t", 0): (3, 1)}
    assert parse_plan_file(executed).replicas == {("t", 0): (2, 1)}
    for cut_short, line in ((head, 1), (generated[:-9], 5)):
        with pytest.raises(OperationError, match=f"in line {line}:"):
            parse_plan_file(cut_short)


def test_a_plan_may_choose_log_directories():
    text = json.dumps({"partitions": [ENTRY | {"log_dirs": ["any", "/disk"]}]})
    assert parse_plan_file(text).homes == {(1, "/disk"): [("t", 0)]}


@pytest.mark.parametrize(
    ("entries", "reason"),
    [
        ([ENTRY, ENTRY], "t-0 twice"),
        ([ENTRY | {"replicas": [1, 1]}], "a broker twice"),
        ([ENTRY | {"replicas": []}], "replicas"),
        ([ENTRY | {"log_dirs": ["/disk"]}], "log directories"),
        ("all", "Expected `array`"),
    ],
)
def test_a_mistake_in_a_file_is_named(entries, reason):
    with pytest.raises(OperationError, match=reason):
        parse_plan_file(json.dumps({"partitions": entries}))
