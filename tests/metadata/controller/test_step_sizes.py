"""No step of a large command is long. Work is counted in function calls, which no machine changes."""

import pytest

from metadata.controller.commands.acl_commands import AclCreation, CreateAcls
from metadata.controller.commands.all_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    BrokerHeartbeat,
    Command,
    ConfigAlteration,
    ConfigEntry,
    CreatePartitions,
    CreateTopics,
    ElectionType,
    ElectLeaders,
    IncrementalAlterConfigs,
    NewPartitions,
    NewTopic,
    ReplicaAssignment,
    ShortenedLog,
    Tick,
)
from metadata.controller.commands.client_commands import (
    AlterClientQuotas,
    AlterUserScramCredentials,
    QuotaAlteration,
    QuotaOp,
    ScramUpsertion,
)
from metadata.controller.commands.partition_commands import AlterPartitionReassignments, Reassignment
from metadata.records import CLUSTER_DEFAULT, ConfigResourceType, QuotaEntityPart, RemoveTopicRecord
from metadata.serde import encode_record
from tests.counted_calls import calls_of
from tests.metadata.conftest import Cluster, begin, unchecked_cluster

MAX_CALLS = 30_000
"""10 to 20 ms."""
MANY = range(3000)


def longest_step(cluster: Cluster, command: Command) -> int:
    """The most calls that it takes to decide, encode and apply one step."""
    deciding = begin(cluster, command)

    def step() -> None:
        records = deciding.step(cluster.image)
        for record in records:
            encode_record(record)
        cluster.controller.commit(records)

    longest = 0
    while deciding.reply is None:
        longest = max(longest, calls_of(step))
    return longest


def with_topics(count: int, partitions: int, requests: int = 1) -> Cluster:
    cluster = unchecked_cluster(1, 2, 3)
    for first in range(0, requests * count, count):
        cluster.ask(CreateTopics(tuple(NewTopic(f"t{first + n}", partitions, 3) for n in range(count))))
    return cluster


RATE = (QuotaOp("producer_byte_rate", 1.0),)
COMMANDS = {
    "topics": lambda: CreateTopics(tuple(NewTopic(f"new.{n}", 1, 3) for n in MANY)),
    "configured topics": lambda: CreateTopics(
        tuple(NewTopic(f"new{n}", configs=(ConfigEntry("retention.ms", f"{n}"),)) for n in range(400))
    ),
    "assigned partitions": lambda: CreateTopics(
        (NewTopic("new", assignments=tuple(ReplicaAssignment(n, (1, 2, 3)) for n in range(10_000))),)
    ),
    "more partitions": lambda: CreatePartitions(tuple(NewPartitions(f"t{n}", 2) for n in range(1000))),
    "idle reassignments": lambda: AlterPartitionReassignments((Reassignment("t0", 0, (1, 2, 3)),) * 3000),
    "quotas": lambda: AlterClientQuotas(
        tuple(QuotaAlteration((QuotaEntityPart("user", f"{n}"),), RATE) for n in MANY)
    ),
    "ACLs": lambda: CreateAcls(tuple(AclCreation(2, f"{n}", 4, f"User:{n}", "*", 3, 3) for n in MANY)),
    "credentials": lambda: AlterUserScramCredentials(
        (), tuple(ScramUpsertion(f"{n}", 1, 4096, b"salt", b"password") for n in MANY)
    ),
}


@pytest.mark.parametrize("name", COMMANDS)
def test_large_requests(name: str) -> None:
    assert longest_step(with_topics(1000, 1), COMMANDS[name]()) < MAX_CALLS


@pytest.mark.parametrize("topics", [1, 10_000])
@pytest.mark.long
def test_fencing_with_30_000_partitions(topics: int) -> None:
    cluster = with_topics(topics, 10_000 // topics, requests=3)
    cluster.now += 10
    cluster.heartbeat(2)
    cluster.heartbeat(3)
    assert longest_step(cluster, Tick()) < MAX_CALLS
    assert cluster.broker(1).fenced
    stalled = BrokerHeartbeat(1, cluster.epochs[1], cluster.image.offset, limps=True)
    assert longest_step(cluster, stalled) < MAX_CALLS


def test_elections_that_fail() -> None:
    cluster = with_topics(1, 5000)
    cluster.fence(1)
    assert longest_step(cluster, ElectLeaders(ElectionType.PREFERRED)) < MAX_CALLS


THROTTLED = ConfigEntry("leader.replication.throttled.replicas", ",".join(f"{n}:1" for n in range(1000)))
THROTTLED_TOPICS = CreateTopics(tuple(NewTopic(f"t{n}", configs=(THROTTLED,)) for n in range(30)))


def test_topics_with_long_lists_in_their_configs() -> None:
    assert longest_step(unchecked_cluster(1), THROTTLED_TOPICS) < MAX_CALLS


@pytest.mark.parametrize("op", [AlterConfigOp.SET, AlterConfigOp.APPEND, AlterConfigOp.SUBTRACT])
def test_changes_of_long_lists(op: AlterConfigOp) -> None:
    cluster = unchecked_cluster(1)
    cluster.ask(THROTTLED_TOPICS)
    ops = (ConfigAlteration(name=THROTTLED.name, op=op, value=THROTTLED.value),)
    resources = (
        AlterConfigsResource(ConfigResourceType.TOPIC, each.name, ops) for each in cluster.image.topics
    )
    assert longest_step(cluster, IncrementalAlterConfigs(tuple(resources))) < MAX_CALLS


def setting(name: str, value: str, topic: str | None = None) -> IncrementalAlterConfigs:
    """Set a key of a topic, or of the cluster."""
    kind = ConfigResourceType.TOPIC if topic else ConfigResourceType.BROKER
    ops = (ConfigAlteration(name=name, op=AlterConfigOp.SET, value=value),)
    return IncrementalAlterConfigs((AlterConfigsResource(kind, topic or CLUSTER_DEFAULT, ops),))


def below_min_isr(topics: int, partitions: int) -> Cluster:
    """Broker 1 is the eligible leader replica of every partition."""
    cluster = with_topics(topics, partitions)
    cluster.ask(setting("min.insync.replicas", "3"))
    cluster.fence(1)
    return cluster


def test_no_image_has_a_lower_min_isr_together_with_outdated_eligible_replicas() -> None:
    cluster = below_min_isr(4000, 1)
    cluster.ask(setting("min.insync.replicas", "3", "t7"))
    images = []
    cluster.controller._observe = lambda _, new: images.append(new)
    assert longest_step(cluster, setting("min.insync.replicas", "4")) < MAX_CALLS
    assert all(topic.partitions[0].elr for topic in cluster.image.topics)
    assert longest_step(cluster, setting("min.insync.replicas", "2")) < MAX_CALLS
    first = next(each for each in images if each.configs.cluster_defaults["min.insync.replicas"] == "2")
    assert [topic.name for topic in first.topics if topic.partitions[0].elr] == ["t7"]


def test_a_report_of_many_shortened_logs() -> None:
    cluster = below_min_isr(1, 2000)
    (topic,) = cluster.image.topics
    logs = tuple(ShortenedLog(topic.topic_id, number, True) for number in range(2000))
    report = BrokerHeartbeat(1, cluster.epochs[1], cluster.image.offset, want_fence=True, shortened_logs=logs)
    assert longest_step(cluster, report) < MAX_CALLS
    assert not any(each.elr for topic in cluster.image.topics for each in topic.partitions)


def test_a_topic_that_is_deleted_between_steps_gets_no_config() -> None:
    cluster = below_min_isr(1, 5000)
    deciding = begin(cluster, setting("min.insync.replicas", "2", "t0"))
    cluster.controller.commit(deciding.step(cluster.image))
    cluster.inherit(RemoveTopicRecord(cluster.image.topics.by_name["t0"].topic_id))
    cluster.controller._carry_out(deciding)
    assert not cluster.image.configs.topic("t0")


def test_allowing_unclean_elections_in_the_cluster() -> None:
    cluster = with_topics(4000, 1)
    cluster.fence(1, 2, 3)
    cluster.heartbeat(1)
    assert not cluster.partition("t0").has_leader
    assert longest_step(cluster, setting("unclean.leader.election.enable", "true")) < MAX_CALLS
    assert {topic.partitions[0].leader for topic in cluster.image.topics} == {1}


def test_a_handover_replaces_each_topic_about_once_and_small_topics_first() -> None:
    cluster = with_topics(1, 5000)
    cluster.ask(CreateTopics(tuple(NewTopic(f"u{n}", 100, 3) for n in range(100))))
    leaving = BrokerHeartbeat(1, cluster.epochs[1], cluster.image.offset, want_shutdown=True)
    deciding = begin(cluster, leaving)
    replaced = []
    while deciding.reply is None:
        before = cluster.image.topics
        cluster.controller.commit(deciding.step(cluster.image))
        replaced += [each.name for each in cluster.image.topics if each is not before.by_name[each.name]]
    assert len(set(replaced)) == 101
    assert len(replaced) < 120, "every node copies and compares all partitions of a replaced topic"
    assert replaced[-1] == "t0"
