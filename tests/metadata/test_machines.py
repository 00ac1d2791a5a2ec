"""No way of placing replicas puts two on one machine. `Cluster` checks the rule on every image."""

from collections import Counter
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from kafkawire.errors import ErrorCode
from kraft.admin.operations.reassignment.placement import (
    Balance,
    PlacedPartition,
    PlacementGoal,
    place_replicas,
)
from kraft.server.broker.cluster.isolation import WITNESSES, Isolation, witnesses
from kraft.server.broker.coordination.internal_topic_growth import next_command
from kraft.server.broker.coordination.internal_topics import TopicShape
from kraft.server.broker.metadata.cache import MetadataCache
from metadata.controller.commands.all_commands import (
    CreatePartitions,
    CreateTopicResult,
    CreateTopics,
    CreateTopicsReply,
    ElectionType,
    ElectLeaders,
    NewPartitions,
    NewTopic,
    RegisterBroker,
    ReplicaAssignment,
    UnregisterBroker,
)
from metadata.controller.commands.autopilot_commands import SetDrain
from metadata.controller.commands.partition_commands import (
    AlterPartitionReassignments,
    AlterPartitionReassignmentsReply,
    Reassignment,
)
from metadata.levels import CLUSTER_VERSION
from metadata.machines import on_one_machine
from metadata.records import FeatureLevelRecord
from tests.example_counts import scaled
from tests.metadata.autopilot.cluster import AutopilotCluster


class Machines(AutopilotCluster):
    """A broker from 1000 on is a further process of the node with its last digits."""

    def registration(
        self, broker_id: int, *, previous: int = -1, rack: str | None = None, same: bool = False
    ) -> RegisterBroker:
        command = super().registration(broker_id, previous=previous, rack=rack, same=same)
        return replace(command, process_of=broker_id % 1000 if broker_id > 1000 else None)

    def try_topic(self, topic: NewTopic) -> CreateTopicResult:
        reply = self.ask(CreateTopics((topic,)))
        assert isinstance(reply, CreateTopicsReply)
        return reply.topics[0]

    def assigned(self, *replicas: int) -> CreateTopicResult:
        return self.try_topic(NewTopic("t", -1, -1, assignments=(ReplicaAssignment(0, replicas),)))

    def move(self, target: tuple[int, ...] | None) -> ErrorCode:
        reply = self.ask(AlterPartitionReassignments((Reassignment("t", 0, target),)))
        assert isinstance(reply, AlterPartitionReassignmentsReply)
        return reply.partitions[0].error_code


def brokers_of(sizes: list[int]) -> list[int]:
    return [node + 1000 * process for node, size in enumerate(sizes, 1) for process in range(size)]


SIZES = st.lists(st.integers(1, 3), min_size=1, max_size=4)


@settings(max_examples=scaled(40), deadline=None)
@given(SIZES, st.data())
def test_topics_and_plans_use_each_machine_once(sizes: list[int], data: st.DataObject) -> None:
    brokers = brokers_of(sizes)
    cluster = Machines(*brokers, racks={each: f"rack{each % 2}" for each in brokers})
    cluster.fence(*data.draw(st.sets(st.sampled_from(brokers), max_size=len(brokers) - 1)))
    factor = data.draw(st.integers(1, len(sizes)))
    cluster.topic("t", data.draw(st.integers(1, 8)), factor)
    cluster.ask(CreatePartitions((NewPartitions("t", 12),)))
    placed = [PlacedPartition("t", each, cluster.partition("t", each).replicas, each) for each in range(12)]
    assert all(len({broker % 1000 for broker in each.replicas}) == factor for each in placed)

    wanted = data.draw(st.integers(1, len(sizes)))
    goal = PlacementGoal(data.draw(st.sampled_from([None, *Balance])), replication_factor=wanted)
    racks = {each: cluster.broker(each).rack for each in brokers}
    for replicas in place_replicas(placed, racks, goal, {each: each % 1000 for each in brokers}):
        assert len({each % 1000 for each in replicas}) == len(replicas) == wanted


BROKERS = brokers_of([3, 2, 1])
TARGETS = st.lists(st.sampled_from(BROKERS), min_size=1, max_size=3, unique=True).map(tuple)


@settings(max_examples=scaled(60), deadline=None)
@given(st.lists(st.one_of(TARGETS, TARGETS, st.none(), st.sampled_from(BROKERS)), max_size=12))
def test_no_series_of_reassignments_breaks_the_rule(steps: list[tuple[int, ...] | int | None]) -> None:
    cluster = Machines(*BROKERS)
    cluster.assigned(1, 2)
    for step in steps:
        if isinstance(step, int):
            members = dict.fromkeys((*cluster.partition("t", 0).isr, step))
            if step in cluster.partition("t", 0).replicas:
                cluster.alter_isr(cluster.proposal(tuple(members)))
        elif step is not None and on_one_machine(cluster.image.brokers, step):
            assert cluster.move(step) is ErrorCode.INVALID_REPLICA_ASSIGNMENT
        else:
            cluster.move(step)


def test_leaders_spread_over_the_processes() -> None:
    cluster = Machines(*brokers_of([2, 2, 2]))
    cluster.topic("t", 12, 3)
    assert set(cluster.led().values()) == {2}
    assert set(cluster.held().values()) == {6}


def test_more_replicas_than_machines_are_refused() -> None:
    cluster = Machines(1, 1001, 2, 1002)
    result = cluster.try_topic(NewTopic("t", 1, 3))
    assert result.error_code is ErrorCode.INVALID_REPLICATION_FACTOR
    assert "the 4 brokers run on only 2 machine(s)" in str(result.error_message)
    assert "1 and 1001, which share a machine" in str(cluster.assigned(1, 1001).error_message)
    assert cluster.try_topic(NewTopic("default", 1, -1)).replication_factor == 2


def test_a_machine_counts_once_while_a_replica_moves_between_its_brokers() -> None:
    cluster = Machines(1, 1001, 2, 3)
    cluster.assigned(1, 2)
    cluster.move((1001, 3))
    cluster.copy(1001)
    moving = cluster.partition("t", 0)
    assert (set(moving.isr), moving.leader, moving.adding, moving.removing) == ({1001, 2}, 1001, (3,), (2,))
    cluster.move(None)
    assert cluster.partition("t", 0).replicas == (1001, 2)


def test_an_unclean_leader_replaces_the_old_replica_of_its_machine() -> None:
    cluster = Machines(1, 1001, 2)
    cluster.assigned(1)
    cluster.move((1001, 2))
    cluster.fence(1)
    cluster.ask(ElectLeaders(ElectionType.UNCLEAN))
    assert cluster.partition("t", 0).leader == 1001
    cluster.move((2,))
    cluster.move(None)
    assert cluster.partition("t", 0).replicas == (1001,)


def test_internal_topics_grow_with_the_machines() -> None:
    cluster = Machines(1, 1001, 2001, autopilot_enable="false")
    cluster.topic("t", 3, 1)
    assert next_command(cluster.image, cluster.image.topics.by_name["t"], TopicShape(3, None)) is None
    cluster.start(2)
    command = next_command(cluster.image, cluster.image.topics.by_name["t"], TopicShape(3, None))
    assert isinstance(command, AlterPartitionReassignments)
    assert {(each.replicas or ())[1:] for each in command.partitions} == {(2,)}


def test_the_autopilot_grows_balances_replaces_and_drains_by_machines() -> None:
    cluster = Machines(1)
    cluster.topic("t", 12)
    cluster.start(1001, 2, 1002)
    cluster.rest()
    assert set(cluster.held().values()) == {6}
    assert "three machines" in cluster.plan().obstacles[0].sentence
    cluster.start(3, 1003, 4)
    cluster.rest()
    assert cluster.held().total() == 36
    cluster.lose(2, 1002)
    assert not cluster.plan().outage
    cluster.rest()
    assert Counter(each % 1000 for each in cluster.held().elements()) == {1: 12, 3: 12, 4: 12}
    cluster.ask(UnregisterBroker(2))
    cluster.ask(UnregisterBroker(1002))
    assert "only 2 machines would be left" in cluster.refused(SetDrain(4)).message
    cluster.ask(SetDrain(1003))
    cluster.rest()
    assert cluster.held()[3] == 12


def test_a_machine_is_no_majority_by_itself() -> None:
    metadata = MetadataCache()
    metadata.publish(Machines(1, 1001, 2001, 2, 3).image)
    contacts: Any = SimpleNamespace(replied_at=0.0, fetched_at={1001: 10.0, 2001: 10.0})
    isolation = Isolation(1, 3.0, contacts, contacts, metadata, lambda _: None, float)
    assert isolation.is_isolated(10.0)
    contacts.fetched_at[2] = 10.0
    assert not isolation.is_isolated(10.0)


@pytest.mark.parametrize("size", [20, 100])
def test_a_few_witnesses_stand_for_the_brokers_of_a_large_cluster(size: int) -> None:
    metadata = MetadataCache()
    metadata.publish(Machines(*range(1, size + 1)).image)
    asked = [each.broker_id for each in witnesses(metadata.image.brokers)]
    assert len(asked) == WITNESSES
    others = metadata.image.brokers.keys() - asked
    contacts: Any = SimpleNamespace(replied_at=0.0, fetched_at=dict.fromkeys([*others, *asked[:4]], 10.0))
    isolation = Isolation(min(others), 3.0, contacts, contacts, metadata, lambda _: None, float)
    assert isolation.is_isolated(10.0)
    contacts.fetched_at = dict.fromkeys(asked[:5], 10.0)
    assert not isolation.is_isolated(10.0)


def test_an_id_stays_with_its_machine() -> None:
    cluster = Machines(1, 1001, 2)
    cluster.fence(1001, 2)
    alone = replace(cluster.registration(1001), process_of=None)
    assert "belongs to a process of node 1" in cluster.refused(alone).message
    assert (
        "belongs to another node" in cluster.refused(replace(cluster.registration(2), process_of=1)).message
    )


def test_a_process_returns_with_its_node_unless_it_would_double_a_replica() -> None:
    cluster = Machines(1, 1001, 2)
    cluster.assigned(1, 2)
    cluster.ask(UnregisterBroker(1001))
    cluster.start(1001)
    cluster.ask(UnregisterBroker(2))
    assert (
        "two replicas on machine 1" in cluster.refused(replace(cluster.registration(2), process_of=1)).message
    )
    cluster.ask(UnregisterBroker(1001))
    cluster.ask(UnregisterBroker(1))
    assert cluster.refused(cluster.registration(1001)).code is ErrorCode.BROKER_ID_NOT_REGISTERED


def test_machines_need_their_level() -> None:
    cluster = Machines(1)
    cluster.inherit(FeatureLevelRecord(CLUSTER_VERSION, 5))
    assert "--processes needs cluster.version 6" in cluster.refused(cluster.registration(1001)).message
