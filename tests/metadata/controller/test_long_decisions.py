"""Decisions on thousands of partitions: in short steps, each of which leaves a valid state."""

import random
from uuid import UUID

import cbor2
import pytest

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.commands.all_commands import (
    AlterPartition,
    AlterPartitionReply,
    BrokerHeartbeat,
    BrokerHeartbeatReply,
    Command,
    CreateTopics,
    CreateTopicsReply,
    DeleteTopics,
    ElectionType,
    ElectLeaders,
    NewTopic,
    RegisterBroker,
    RequestedPartition,
    Tick,
    UnregisterBroker,
)
from metadata.controller.controller import Controller, Deciding
from metadata.controller.decision import ITEMS_PER_STEP, MAX_ITEMS, ControllerConfig
from metadata.controller.instant import InstantController
from metadata.controller.partitions import bulk_changes
from metadata.image import MetadataImage
from metadata.invariants import image_violations, transition_violations
from metadata.levels import BROKER_FEATURES
from metadata.records import Endpoint, MetadataRecord, PartitionsChangeRecord, PeerEndpoint
from metadata.serde import encode_record, to_wire
from tests.metadata.conftest import Cluster, begin, unchecked_cluster

PARTITIONS = 3000
LATER = 60.0
WAITING = "there is no leader although a replica is eligible"


@pytest.fixture
def crowded(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    """Three brokers with thousands of partitions each; a step holds only hundreds."""
    monkeypatch.setattr(bulk_changes, "EFFORT_PER_STEP", 500)
    cluster.ask(CreateTopics((NewTopic("t", PARTITIONS, 3), NewTopic("other", 1, 3))))
    return cluster


def successor(cluster: Cluster) -> Controller:
    """A controller that has just taken over, and has heartbeats from brokers 2 and 3."""
    controller = Controller(
        cluster.controller.config, cluster.image, 9, cluster.now, cluster.controller._random
    )
    for broker_id in (2, 3):
        heartbeat = BrokerHeartbeat(broker_id, cluster.epochs[broker_id], cluster.image.offset)
        controller.decide(cluster.image, heartbeat, cluster.now + LATER, 0).step(cluster.image)
    return controller


def commit(cluster: Cluster, deciding: Deciding) -> list[MetadataRecord]:
    """Apply the next non-empty step, checking every image."""
    records: list[MetadataRecord] = []
    while not records and deciding.reply is None:
        records = list(deciding.step(cluster.image))
    cluster.controller.commit(records)
    return records


def partitions_in(records: list[MetadataRecord]) -> int:
    return sum(
        len(record.partitions) if isinstance(record, PartitionsChangeRecord) else 1 for record in records
    )


def held(image: MetadataImage, broker_id: int) -> int:
    """Partitions with the broker in the ISR."""
    return sum(broker_id in entry.partition.isr for entry in image.topics.partitions())


def test_a_broker_with_thousands_of_partitions_is_fenced_in_steps(crowded: Cluster) -> None:
    deciding = successor(crowded).decide(crowded.image, Tick(), crowded.now + LATER, 0)
    sizes = []
    while deciding.reply is None:
        sizes.append(partitions_in(commit(crowded, deciding)))
    assert len(sizes) > PARTITIONS / 500
    assert max(sizes) <= 500
    assert crowded.broker(1).fenced
    assert held(crowded.image, 1) == 0


def test_a_small_topic_does_not_wait_for_a_large_one(crowded: Cluster) -> None:
    deciding = successor(crowded).decide(crowded.image, Tick(), crowded.now + LATER, 0)
    commit(crowded, deciding)
    assert 1 not in crowded.partition("other").isr
    assert held(crowded.image, 1) > PARTITIONS / 2


def test_the_next_controller_finishes_what_a_dead_one_began(crowded: Cluster) -> None:
    commit(crowded, successor(crowded).decide(crowded.image, Tick(), crowded.now + LATER, 0))
    assert 0 < held(crowded.image, 1) < PARTITIONS
    deciding = successor(crowded).decide(crowded.image, Tick(), crowded.now + LATER, 0)
    while deciding.reply is None:
        commit(crowded, deciding)
    assert crowded.broker(1).fenced
    assert held(crowded.image, 1) == 0


def test_others_are_decided_on_between_two_steps(crowded: Cluster) -> None:
    controller = successor(crowded)
    fencing = controller.decide(crowded.image, Tick(), crowded.now + LATER, 0)
    commit(crowded, fencing)
    heartbeat = BrokerHeartbeat(2, crowded.epochs[2], crowded.image.offset)
    asked = controller.decide(crowded.image, heartbeat, crowded.now + LATER, 0)
    assert commit(crowded, asked) == []
    assert asked.reply == BrokerHeartbeatReply(True, False, False, metadata_offset=crowded.image.offset)
    created = controller.decide(crowded.image, CreateTopics((NewTopic("new", 3, 2),)), crowded.now + LATER, 0)
    commit(crowded, created)
    assert isinstance(created.reply, CreateTopicsReply)
    assert all(1 not in partition.isr for partition in crowded.image.topics.by_name["new"].partitions)


def test_a_broker_that_is_being_taken_out_does_not_come_back_meanwhile(crowded: Cluster) -> None:
    controller = successor(crowded)
    fencing = controller.decide(crowded.image, Tick(), crowded.now + LATER, 0)
    commit(crowded, fencing)
    leader = crowded.partition("t", 0).leader
    command = AlterPartition(leader, crowded.epochs[leader], (crowded.proposal((leader, 1)),))
    asked = controller.decide(crowded.image, command, crowded.now + LATER, 0)
    assert commit(crowded, asked) == []
    assert isinstance(asked.reply, AlterPartitionReply)
    assert asked.reply.partitions[0].error_code.name == "INELIGIBLE_REPLICA"


def test_a_broker_with_thousands_of_partitions_shuts_down_and_comes_back(crowded: Cluster) -> None:
    reply = crowded.heartbeat(1, want_shutdown=True)
    assert (reply.is_fenced, reply.should_shutdown) == (False, False), "others do not know it yet"
    assert held(crowded.image, 1) == 0
    for broker_id in (1, 2, 3):
        reply = crowded.heartbeat(broker_id, want_shutdown=broker_id == 1)
    assert crowded.heartbeat(1, want_shutdown=True).should_shutdown
    crowded.restart(1, clean=True)
    assert not crowded.heartbeat(1).is_fenced


def test_thousands_of_partitions_without_a_leader_get_one_in_steps(crowded: Cluster) -> None:
    def check(old: MetadataImage, new: MetadataImage) -> None:
        """Between steps, some partitions may be leaderless despite an electable replica."""
        assert transition_violations(old, new) == []
        assert {each.split(": ")[1].split(" (")[0] for each in image_violations(new)} <= {WAITING}

    crowded.controller._observe = check
    for broker_id in (1, 2, 3):
        crowded.fence(broker_id)
    assert not any(entry.partition.has_leader for entry in crowded.image.topics.partitions())
    assert not crowded.heartbeat(3).is_fenced
    assert all(entry.partition.leader == 3 for entry in crowded.image.topics.partitions())
    assert image_violations(crowded.image) == []


def test_a_broker_with_thousands_of_partitions_is_forgotten(crowded: Cluster) -> None:
    crowded.ask(UnregisterBroker(1))
    assert 1 not in crowded.image.brokers
    assert held(crowded.image, 1) == 0


def test_the_largest_topic_is_created_at_once_by_small_records(cluster: Cluster) -> None:
    before = len(cluster.controller.log)
    cluster.ask(CreateTopics((NewTopic("t", 10_000, 3),)))
    records = cluster.controller.log[before:]
    assert len(records) == 2
    assert sum(len(encode_record(record)) for record in records) < 50_000


@pytest.mark.parametrize(
    "command",
    [
        CreateTopics(tuple(NewTopic(str(number), 1, 1) for number in range(MAX_ITEMS + 1))),
        DeleteTopics(tuple(map(str, range(MAX_ITEMS + 1)))),
        ElectLeaders(
            ElectionType.PREFERRED, tuple(RequestedPartition("t", number) for number in range(MAX_ITEMS + 1))
        ),
    ],
    ids=lambda command: type(command).__name__,
)
def test_a_command_has_a_limited_number_of_items(cluster: Cluster, command: Command) -> None:
    refusal = cluster.refused(command)
    assert refusal.code is ErrorCode.POLICY_VIOLATION
    assert f"{MAX_ITEMS + 1} items, and the limit is {MAX_ITEMS}" in refusal.message


def test_the_reply_to_the_largest_command_is_small(cluster: Cluster) -> None:
    reply = cluster.ask(DeleteTopics(tuple(f"{number:0249}" for number in range(MAX_ITEMS))))
    assert len(cbor2.dumps(to_wire(reply))) < 5_000_000


def test_many_topics_are_created_in_steps(cluster: Cluster) -> None:
    topics = tuple(NewTopic(f"t-{number}", 1, 1) for number in range(3 * ITEMS_PER_STEP))
    controller = successor(cluster)
    deciding = controller.decide(cluster.image, CreateTopics(topics), cluster.now, 0)
    steps = 0
    while deciding.reply is None:
        before = len(cluster.image.topics)
        commit(cluster, deciding)
        steps += 1
        assert len(cluster.image.topics) - before <= ITEMS_PER_STEP
    assert steps == 3
    assert len(cluster.image.topics) == len(topics)


def test_a_registration_that_is_refused_in_the_end_leaves_no_partition_without_a_leader() -> None:
    cluster = InstantController(ControllerConfig("c"), random.Random(1))

    def registration(incarnation: int) -> RegisterBroker:
        endpoints = (Endpoint("PLAINTEXT", "localhost", 9092),)
        peer = PeerEndpoint("localhost", 9093)
        return RegisterBroker(1, UUID(int=incarnation), "c", endpoints, peer, features=BROKER_FEATURES)

    def heartbeat() -> BrokerHeartbeat:
        return BrokerHeartbeat(1, cluster.image.brokers[1].epoch, cluster.image.offset)

    cluster.ask(registration(1), 0.0)
    cluster.ask(heartbeat(), 0.0)
    cluster.ask(CreateTopics((NewTopic("t", 10 * bulk_changes.AT_ONCE, 1),)), 0.0)
    silent_for_long = 100.0
    second = cluster._controller.decide(cluster.image, registration(2), silent_for_long, 0)
    while all(partition.leader == 1 for partition in cluster.image.topics.by_name["t"].partitions):
        cluster.commit(second.step(cluster.image))
    cluster.ask(heartbeat(), silent_for_long)

    def finish() -> None:
        while second.reply is None:
            cluster.commit(second.step(cluster.image))

    with pytest.raises(KafkaError, match="DUPLICATE"):
        finish()
    assert {partition.leader for partition in cluster.image.topics.by_name["t"].partitions} == {1}


def test_topics_are_refused_where_no_broker_is_registered() -> None:
    cluster = InstantController(ControllerConfig("c"), random.Random(1))
    reply = cluster.ask(CreateTopics((NewTopic("t", 1, 1),)), 0.0)
    assert isinstance(reply, CreateTopicsReply)
    assert reply.topics[0].error_code is ErrorCode.INVALID_REPLICATION_FACTOR


@pytest.mark.parametrize("count", [bulk_changes.AT_ONCE, bulk_changes.AT_ONCE + 1])
def test_all_partitions_get_a_leader_however_different_their_topics_are(count: int) -> None:
    cluster = unchecked_cluster(1)
    for number in range(count):
        cluster.create(f"t{number}", (1,), min_insync_replicas=f"{number + 1}")
    cluster.fence(1)
    cluster.heartbeat(1)
    assert image_violations(cluster.image) == []


def test_two_brokers_with_stalled_disks_do_not_count_on_each_other() -> None:
    cluster = unchecked_cluster(1, 2)
    cluster.ask(CreateTopics((NewTopic("t", PARTITIONS, 2),)))
    first = begin(cluster, BrokerHeartbeat(1, cluster.epochs[1], cluster.image.offset, limps=True))
    cluster.controller.commit(first.step(cluster.image))
    assert not cluster.heartbeat(2, limps=True).is_fenced


def test_a_retried_registration_does_not_overtake_the_first_attempt() -> None:
    """The first attempt would go on to take the partitions from the new process."""
    cluster = unchecked_cluster(1)
    cluster.ask(CreateTopics((NewTopic("t", PARTITIONS, 1),)))
    cluster.now += LATER
    registration = cluster.registration(1)
    first = begin(cluster, registration)
    commit(cluster, first)
    assert cluster.refused(registration).code is ErrorCode.DUPLICATE_BROKER_REGISTRATION
    while first.reply is None:
        commit(cluster, first)
    assert cluster.ask(registration) == first.reply


def test_default_partitions_count_towards_the_limit_of_a_request(cluster: Cluster) -> None:
    cluster.take_over(num_partitions=5001)
    assert cluster.refused(CreateTopics((NewTopic("a"), NewTopic("b")))).code is ErrorCode.POLICY_VIOLATION
