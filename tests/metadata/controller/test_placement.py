"""Replica placement: even within each topic and over all topics, and rack-aware."""

import random
from collections import Counter
from collections.abc import Iterable, Sequence
from uuid import UUID

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.steps import run_to_end
from metadata.controller.commands.all_commands import CreatePartitions, CreateTopics, NewPartitions, NewTopic
from metadata.controller.topics.placement import BrokerPool, Placement, ReplicaIds
from metadata.image import EMPTY_IMAGE, BrokerImage, BrokerState
from metadata.records import PeerEndpoint
from tests.counted_calls import calls_of
from tests.metadata.conftest import Cluster, begin, unchecked_cluster


def broker(broker_id: int, rack: str | None = None, state: BrokerState = BrokerState.ACTIVE) -> BrokerImage:
    return BrokerImage(broker_id, 0, UUID(int=0), (), PeerEndpoint("h", 1), rack, state)


def place(
    brokers: Sequence[BrokerImage], count: int, factor: int, seed: int, existing: Iterable[ReplicaIds] = ()
) -> list[ReplicaIds]:
    """The first topic of a cluster."""
    placement = Placement(BrokerPool(brokers), EMPTY_IMAGE.topics.load_of, random.Random(seed))
    return run_to_end(placement.place(count, factor, existing))


def spread(counter: Counter[int], brokers: list[BrokerImage]) -> int:
    counts = [counter[each.broker_id] for each in brokers]
    return max(counts) - min(counts)


@given(count=st.integers(1, 9), partitions=st.integers(1, 60), data=st.data(), seed=st.integers(0, 70_000))
def test_replicas_and_leaders_are_even(count, partitions, data, seed):
    brokers = [broker(broker_id) for broker_id in range(count)]
    factor = data.draw(st.integers(1, count))
    placed = place(brokers, partitions, factor, seed)
    assert all(len(set(replicas)) == factor for replicas in placed)
    assert spread(Counter(each for replicas in placed for each in replicas), brokers) <= 1
    assert spread(Counter(replicas[0] for replicas in placed), brokers) <= 1
    if partitions % count == 0:
        assert spread(Counter(each for replicas in placed for each in replicas), brokers) == 0


@given(racks=st.integers(1, 4), per_rack=st.integers(1, 3), partitions=st.integers(1, 40), data=st.data())
def test_racks_of_one_size_are_used_apart_and_evenly(racks, per_rack, partitions, data):
    brokers = [broker(number, f"r{number % racks}") for number in range(racks * per_rack)]
    factor = data.draw(st.integers(1, len(brokers)))
    placed = place(brokers, partitions, factor, data.draw(st.integers(0, 99)))
    for replicas in placed:
        per = Counter(number % racks for number in replicas)
        assert len(per) == min(factor, racks), "as many racks as there can be"
        assert max(per.values()) - min([per[rack] for rack in range(racks)]) <= 1
    assert spread(Counter(each for replicas in placed for each in replicas), brokers) <= 2


def test_spread_over_racks_comes_before_evenness():
    brokers = [broker(1, "a"), broker(2, "b"), broker(3, "b"), broker(4, "b")]
    for replicas in place(brokers, 30, 2, 0):
        assert 1 in replicas, "the only broker of its rack holds every partition"


def test_the_leaderships_of_a_broker_that_dies_fall_on_all_others():
    brokers = [broker(broker_id) for broker_id in range(6)]
    placed = place(brokers, 300, 3, 5)
    heirs = Counter(replicas[1] for replicas in placed if replicas[0] == 0)
    assert set(heirs) == {1, 2, 3, 4, 5}
    assert max(heirs.values()) <= 3 * min(heirs.values())


def test_new_partitions_complete_those_that_are_there():
    brokers = [broker(broker_id) for broker_id in range(3)]
    existing = [(0, 1), (0, 2), (0, 1)]
    placed = place(brokers, 3, 2, 0, existing)
    held = Counter(each for replicas in (*existing, *placed) for each in replicas)
    assert set(held.values()) == {4}


def test_a_fenced_broker_never_leads_and_is_the_last_choice():
    brokers = [broker(1), broker(2, state=BrokerState.FENCED), broker(3, state=BrokerState.SHUTTING_DOWN)]
    assert set(place(brokers, 5, 1, 0)) == {(1,)}
    assert all(replicas[0] == 1 for replicas in place(brokers, 5, 3, 0))


@pytest.mark.parametrize(
    ("brokers", "factor", "message"),
    [
        ([], 1, "only 0 broker(s) are registered"),
        ([broker(1)], 2, "only 1 broker(s) are registered"),
        ([broker(1, state=BrokerState.FENCED)], 1, "All brokers are currently fenced"),
    ],
)
def test_too_few_brokers(brokers, factor, message):
    with pytest.raises(KafkaError) as caught:
        place(brokers, 1, factor, 0)
    assert caught.value.code is ErrorCode.INVALID_REPLICATION_FACTOR
    assert message in caught.value.message


@given(
    racks=st.lists(st.sampled_from(["a", "b", "c", "d", None]), min_size=1, max_size=9),
    partitions=st.integers(1, 80),
    factor=st.integers(1, 5),
    seed=st.integers(0, 70_000),
)
def test_leaders_are_even_with_any_racks(racks, partitions, factor, seed):
    brokers = [broker(number, rack) for number, rack in enumerate(racks)]
    placed = place(brokers, partitions, min(factor, len(brokers)), seed)
    assert spread(Counter(replicas[0] for replicas in placed), brokers) <= 1


@pytest.mark.parametrize("partitions", [6, 12, 18, 36, 600])
def test_six_brokers_in_three_racks_lead_equal_shares(partitions):
    brokers = [broker(number, rack) for number, rack in enumerate("122133")]
    for seed in range(6):
        led = Counter(replicas[0] for replicas in place(brokers, partitions, 3, seed))
        assert led == dict.fromkeys(range(6), partitions // 6)


# -- many topics ----------------------------------------------------------------------------------

RACKS = {
    "none": lambda number, count: None,
    "consecutive": lambda number, count: f"r{3 * number // count}",
    "alternating": lambda number, count: f"r{number % 3}",
}


def cluster_of(count: int, racks: str = "none") -> Cluster:
    cluster = unchecked_cluster()
    cluster.has_equal_logs = False
    cluster.start(*range(count), racks={number: RACKS[racks](number, count) for number in range(count)})
    return cluster


def new_topics(count: int, partitions: int, factor: int = 3, prefix: str = "t") -> tuple[NewTopic, ...]:
    return tuple(NewTopic(f"{prefix}{number}", partitions, factor) for number in range(count))


def assert_within_a_tenth(cluster: Cluster) -> None:
    partitions = [entry.partition for entry in cluster.image.topics.partitions()]
    held = Counter(broker_id for each in partitions for broker_id in each.replicas)
    for counts in (held, Counter(each.leader for each in partitions)):
        mean = counts.total() / len(cluster.epochs)
        assert all(abs(counts[each] - mean) <= mean / 10 for each in cluster.epochs), counts


@pytest.mark.parametrize(
    ("brokers", "racks", "partitions"),
    [
        (3, "none", 2),
        (6, "none", 3),
        (6, "consecutive", 1),
        (7, "none", 50),
        (12, "alternating", 3),
        (30, "none", 6),
        (30, "consecutive", 1),
        (100, "consecutive", 12),
    ],
)
@pytest.mark.parametrize("has_one_request", [False, True])
def test_many_topics_load_all_brokers_alike(brokers, racks, partitions, has_one_request):
    cluster = cluster_of(brokers, racks)
    topics = new_topics(-(-12 * brokers // partitions), partitions)
    for some in [topics] if has_one_request else [(each,) for each in topics]:
        cluster.ask(CreateTopics(some))
    assert_within_a_tenth(cluster)


def test_added_partitions_load_all_brokers_alike():
    cluster = cluster_of(12, "consecutive")
    topics = new_topics(60, 1)
    cluster.ask(CreateTopics(topics))
    cluster.ask(CreatePartitions(tuple(NewPartitions(each.name, 3) for each in topics)))
    assert_within_a_tenth(cluster)
    assert {len({each.leader for each in topic.partitions}) for topic in cluster.image.topics} == {3}


def test_topics_that_exist_already_add_no_load():
    cluster = cluster_of(6)
    known = new_topics(60, 1)
    cluster.ask(CreateTopics(known))
    pairs = zip(known, new_topics(60, 1, prefix="u"), strict=True)
    cluster.ask(CreateTopics(tuple(each for pair in pairs for each in pair)))
    assert {cluster.image.topics.load_of(each).leaders for each in range(6)} == {20}


def test_a_new_broker_gets_the_remainder_of_a_topic_and_not_the_whole_topic():
    cluster = cluster_of(3)
    cluster.ask(CreateTopics(new_topics(1, 300)))
    cluster.start(3)
    cluster.ask(CreateTopics((NewTopic("hot", 5, 3),)))
    hot = cluster.image.topics.by_name["hot"].partitions
    assert Counter(each.leader for each in hot) == {0: 1, 1: 1, 2: 1, 3: 2}
    assert sum(3 in each.replicas for each in hot) == 4


@pytest.mark.parametrize("racks", RACKS)
def test_the_leaderships_of_small_topics_fall_on_many_survivors(racks):
    cluster = cluster_of(12, racks)
    for topic in new_topics(100, 6):
        cluster.ask(CreateTopics((topic,)))
    cluster.fence(0)
    gains = [cluster.image.topics.load_of(each).leaders - 50 for each in range(1, 12)]
    assert sum(gains) == 50
    assert sum(gain > 0 for gain in gains) >= 8
    assert max(gains) <= 12


def test_a_partition_whose_broker_dies_during_a_long_placement_is_placed_anew():
    cluster = cluster_of(3)
    deciding = begin(cluster, CreateTopics(new_topics(1, 900, 1)))
    assert (deciding.step(cluster.image), deciding.reply) == ((), None)
    cluster.fence(0)
    cluster.controller._carry_out(deciding)
    assert [cluster.image.topics.load_of(each).leaders for each in range(3)] == [0, 450, 450]


def test_a_request_reads_each_broker_once_however_many_topics_it_has():
    def calls_per_topic(brokers: int) -> float:
        cluster = cluster_of(brokers, "consecutive")
        cluster.ask(CreateTopics(new_topics(1, 1, prefix="first")))
        few = calls_of(lambda: cluster.ask(CreateTopics(new_topics(1, 1, prefix="few"))))
        assert few < 1500 + 5 * brokers
        return (calls_of(lambda: cluster.ask(CreateTopics(new_topics(101, 1)))) - few) / 100

    assert calls_per_topic(300) < 1.5 * calls_per_topic(12)


def test_no_step_of_a_long_placement_is_long():
    cluster = cluster_of(100, "consecutive")
    deciding = begin(cluster, CreateTopics(new_topics(1, 3000), validate_only=True))
    steps = []
    while deciding.reply is None:
        steps.append(calls_of(lambda: deciding.step(cluster.image)))
    assert len(steps) > 10
    assert max(steps[:-1]) < 10_000


@given(
    nodes=st.lists(st.tuples(st.sampled_from("abcd"), st.sampled_from(BrokerState)), max_size=8),
    factor=st.integers(1, 5),
    seed=st.integers(0, 99),
)
def test_brokers_that_are_down_cost_no_rack(nodes, factor, seed):
    brokers = [broker(number, *each) for number, each in enumerate([("a", BrokerState.ACTIVE), *nodes])]
    racks = {each.rack for each in brokers}
    factor = min(factor, len(brokers))
    for replicas in place(brokers, 12, factor, seed):
        chosen = [brokers[each] for each in replicas]
        assert len({each.rack for each in chosen}) == min(factor, len(racks))
        assert chosen[0].active
        spare = {each.rack for each in brokers if each.active and each not in chosen}
        assert not any(each.rack in spare for each in chosen if not each.active)
