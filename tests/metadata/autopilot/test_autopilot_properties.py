"""Any cluster comes to rest, and no round lowers its safety. `AutopilotCluster` checks each change."""

import contextlib
from collections import Counter

from hypothesis import given, settings
from hypothesis import strategies as st

from kafkawire.errors import KafkaError
from kafkawire.steps import run_to_end
from metadata.autopilot.census import Census, Totals
from metadata.controller.commands.all_commands import CreatePartitions, DeleteTopics, NewPartitions
from metadata.controller.commands.autopilot_commands import ReleaseTopic, SetDrain
from metadata.controller.commands.partition_commands import AlterPartitionReassignments, Reassignment
from metadata.image import IDLE_AUTOPILOT
from metadata.records import MoveReason
from tests.example_counts import scaled
from tests.metadata.autopilot.cluster import GIB, AutopilotCluster

racks = st.sampled_from([None, "a", "b", "c"])
sizes = st.sampled_from([0, 0, 1000, GIB // 4, GIB, 5 * GIB])
topics = st.tuples(
    st.lists(sizes, min_size=1, max_size=6), st.sampled_from([-1, -1, 1, 2, 3]), st.sampled_from("1123")
)
events = st.tuples(
    st.sampled_from(
        ["add", "add", "lose", "fence", "return", "drain", "undo", "round", "round", "copy", "failover"]
    ),
    st.integers(0, 7),
    racks,
)


@st.composite
def clusters(draw: st.DrawFn) -> AutopilotCluster:
    cluster = AutopilotCluster()
    for rack in draw(st.lists(racks, min_size=1, max_size=5)):
        add_broker(cluster, rack)
    for number, (of_partitions, replicas, min_isr) in enumerate(
        draw(st.lists(topics, min_size=1, max_size=4))
    ):
        configs = {} if min_isr == "1" else {"min_insync_replicas": min_isr}
        cluster.topic(f"t{number}", len(of_partitions), min(replicas, len(cluster.epochs)), **configs)
        cluster.sizes[f"t{number}"] = dict(enumerate(of_partitions))
    if draw(st.booleans()):
        cluster.capacities = {each: draw(st.sampled_from([4, 12, 40])) * GIB for each in range(1, 9)}
    return cluster


def add_broker(cluster: AutopilotCluster, rack: str | None) -> None:
    broker_id = len(cluster.epochs) + 1
    cluster.start(broker_id, racks={broker_id: rack} if rack else None)


def happen(cluster: AutopilotCluster, kind: str, number: int, rack: str | None) -> None:
    broker_id = number % len(cluster.epochs) + 1
    match kind:
        case "add":
            add_broker(cluster, rack)
        case "lose":
            cluster.lose(broker_id)
        case "fence":
            cluster.fence(broker_id)
        case "return":
            cluster.lost.discard(broker_id)
            cluster.heartbeat(broker_id)
        case "drain" | "undo":
            with contextlib.suppress(KafkaError):
                cluster.ask(SetDrain(broker_id, kind == "drain"))
        case "round":
            cluster.steer()
        case "copy":
            cluster.copy(broker_id)
        case "failover":
            cluster.take_over()


@settings(max_examples=scaled(100))
@given(clusters(), st.lists(events, max_size=12))
def test_any_history_comes_to_rest_and_harms_no_partition(cluster: AutopilotCluster, history: list) -> None:
    for event in history:
        happen(cluster, *event)
    cluster.rest()
    assert not cluster.plan().acts
    for broker_id in cluster.epochs:
        happen(cluster, "return", broker_id - 1, None)
    cluster.rest()
    state = cluster.image.autopilot
    assert (state.moves, state.lowered, state.rate) == ((), (), 0)


def change_topic(cluster: AutopilotCluster, kind: str, number: int) -> None:
    name = f"t{number % 4}"
    match kind:
        case "delete":
            cluster.ask(DeleteTopics((name,)))
        case "recreate" if cluster.image.active_brokers():
            cluster.ask(DeleteTopics((name,)))
            with contextlib.suppress(AssertionError):  # all brokers may be drained
                cluster.topic(name, 1 + number, size=number)
        case "add partitions":
            cluster.ask(CreatePartitions((NewPartitions(name, 7),)))
        case "place" if name in cluster.image.topics:
            replicas = cluster.partition(name).replicas[::-1]
            cluster.ask(AlterPartitionReassignments((Reassignment(name, 0, replicas),)))
        case "release" if name in cluster.image.topics:
            cluster.ask(ReleaseTopic(name))
        case "write":
            cluster.sizes[name] = {number: number * GIB}


topic_events = st.tuples(
    st.sampled_from(["delete", "recreate", "add partitions", "place", "release", "write"]), st.integers(0, 7)
)


@settings(max_examples=scaled(60))
@given(clusters(), st.lists(events | topic_events, max_size=12))
def test_a_census_that_follows_the_changes_equals_a_new_census(
    cluster: AutopilotCluster, history: list
) -> None:
    def counted(census: Census) -> object:
        situation = cluster.situation()
        run_to_end(census.update(situation.view.image, situation.sizes))
        totals = {each: totals for each, totals in census.totals.items() if totals != Totals()}
        return (
            totals,
            +census.partners,
            census.bytes,
            census.short_of_replicas,
            census.short_of_racks,
            census.grown,
        )

    for event in history:
        (happen if len(event) == 3 else change_topic)(cluster, *event)
        assert counted(cluster.census) == counted(Census())


@settings(max_examples=scaled(50))
@given(clusters(), st.lists(racks, min_size=1, max_size=3))
def test_balancing_never_crowds_a_rack(cluster: AutopilotCluster, added: list) -> None:
    for rack in added:
        add_broker(cluster, rack)

    def pairs(replicas: tuple[int, ...]) -> int:
        by_rack = Counter(cluster.broker(each).rack or each for each in replicas)
        return sum(count * (count - 1) for count in by_rack.values())

    for move in cluster.rest():
        assert move.reason is MoveReason.GROW or pairs(move.target) <= pairs(move.before)
    assert cluster.image.autopilot == IDLE_AUTOPILOT
