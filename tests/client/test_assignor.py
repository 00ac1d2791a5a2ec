"""Partition assignment within a group."""

from hypothesis import given
from hypothesis import strategies as st

from kafkawire.consumer_protocol import Subscription
from kraft.client.consuming.assignor import Subscriber, assign_ranges
from kraft.client.consuming.groups.sticky_assignor import assign_sticky


def test_each_topic_is_cut_into_runs_and_the_first_members_have_one_more() -> None:
    members = [Subscriber(name, None, ("x", "y")) for name in ("c", "a", "b")]
    assert assign_ranges(members, {"x": 7, "y": 2, "unwanted": 3}) == {
        "a": {"x": [0, 1, 2], "y": [0]},
        "b": {"x": [3, 4], "y": [1]},
        "c": {"x": [5, 6]},
    }


def test_static_members_keep_their_places() -> None:
    before = [Subscriber("x", "1", ("t",)), Subscriber("y", "2", ("t",)), Subscriber("a", None, ("t",))]
    after = [member._replace(member_id=f"new-{member.member_id}") for member in before]
    for members, prefix in ((before, ""), (after, "new-")):
        assigned = assign_ranges(members, {"t": 3})
        assert [assigned[f"{prefix}{name}"]["t"] for name in ("x", "y", "a")] == [[0], [1], [2]]


@given(
    members=st.lists(
        st.tuples(st.text(min_size=1, max_size=3), st.frozensets(st.sampled_from("abc"))),
        unique_by=lambda member: member[0],
    ),
    partitions=st.dictionaries(st.sampled_from("abcd"), st.integers(0, 9)),
)
def test_every_partition_that_anybody_wants_has_one_reader_who_wants_it(
    members: list[tuple[str, frozenset[str]]], partitions: dict[str, int]
) -> None:
    subscribers = [Subscriber(name, None, tuple(topics)) for name, topics in members]
    assigned = assign_ranges(subscribers, partitions)
    assert assigned.keys() == {name for name, _ in members}
    for topic, count in partitions.items():
        readers = {name for name, topics in members if topic in topics}
        shares = {name: assigned[name].get(topic, []) for name in assigned}
        assert sorted(index for share in shares.values() for index in share) == (
            list(range(count)) if readers else []
        )
        assert all(name in readers for name, share in shares.items() if share)
        if readers:
            sizes = [len(shares[name]) for name in readers]
            assert max(sizes) - min(sizes) <= 1


def sticky_round(
    wishes: dict[str, set[str]], before: dict[str, set], counts: dict[str, int]
) -> dict[str, set]:
    """One generation, in which no member may get a partition that another member owns."""
    members = {
        name: Subscription(3, tuple(topics), tuple((topic, (n,)) for topic, n in before.get(name, ())))
        for name, topics in wishes.items()
    }
    after = {
        name: {(topic, n) for topic, indexes in topics.items() for n in indexes}
        for name, topics in assign_sticky(members, counts).items()
    }
    assert all(after[a].isdisjoint(before.get(b, ())) for a in wishes for b in wishes if a != b)
    return after


@given(
    groups=st.lists(st.dictionaries(st.sampled_from("abcde"), st.sets(st.sampled_from("xyz"))), max_size=4),
    counts=st.fixed_dictionaries(dict.fromkeys("xyz", st.integers(0, 9))),
)
def test_sticky_assignment_settles_in_balance(
    groups: list[dict[str, set[str]]], counts: dict[str, int]
) -> None:
    held: dict[str, set] = {}
    for wishes in groups:
        for _ in range(8):
            held = sticky_round(wishes, held, counts)
        assert sticky_round(wishes, held, counts) == held
        wanted = {(topic, n) for topics in wishes.values() for topic in topics for n in range(counts[topic])}
        assert sorted(each for partitions in held.values() for each in partitions) == sorted(wanted)
        for name, partitions in held.items():
            for topic, _ in partitions:
                assert topic in wishes[name]
                assert all(
                    len(held[other]) + 1 >= len(partitions) for other in wishes if topic in wishes[other]
                )


def test_new_member_costs_only_its_share() -> None:
    before = sticky_round({name: {"x"} for name in "abc"}, {}, {"x": 12})
    after = sticky_round({name: {"x"} for name in "abcd"}, before, {"x": 12})
    assert [len(before[name] - after[name]) for name in "abc"] == [1, 1, 1]


def test_later_generation_wins_a_disputed_partition() -> None:
    members = {name: Subscription(3, ("x",), (("x", (0,)),), None, age) for name, age in (("a", 5), ("b", 4))}
    assert assign_sticky(members, {"x": 1}) == {"a": {"x": [0]}, "b": {}}
