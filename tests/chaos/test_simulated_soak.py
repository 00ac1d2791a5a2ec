"""The verdicts of the simulated soak. `test_planting` runs the soak itself, with and without its leaks."""

from collections import Counter

import pytest

from chaos.soak.simulated.growth import grown, revived


def censuses(name, counts):
    return [{"node 1": Counter({name: count})} for count in counts]


def test_a_leak_is_named():
    leak = censuses("Table.rows entries", [6, 12, 18, 24, 30, 36])
    assert grown(leak) == ["Table.rows entries of node 1 grew from 6 to 36"]


@pytest.mark.parametrize(
    ("name", "counts"),
    [
        ("Shard objects", [10, 10, 10, 90, 90, 90]),
        ("Heap.items entries", [5, 60, 10, 70, 15, 80]),
        ("Cache.rows entries", [10, 40, 50, 50, 50, 50]),
        ("data/events-N bytes", [9000, 9100, 9200, 9300, 9400, 9500]),
    ],
    ids=["one step", "trimmed now and then", "filled once", "longer names"],
)
def test_a_bounded_count_is_no_leak(name, counts):
    assert grown(censuses(name, counts)) == []


def test_a_restarted_node_may_have_few_more_objects_than_any_node_at_rest():
    at_rest = censuses("State objects", [0, 3])
    assert revived("node 2", Counter({"State objects": 30}), at_rest) == []
    assert revived("node 2", Counter({"State objects": 31}), at_rest) == [
        "State objects of node 2 rose to 31, and no node had more than 3 before"
    ]
