"""Topics, their configuration, and the cluster."""

import re

from interop.java_tools.tools import Tools
from interop.shared.reporting import Unexpected, expect, refused

WEEK = "604800000"


def create_topic(tools: Tools) -> None:
    """Create a topic with a config override."""
    topic = tools.create_topic("topic", 3, "max.message.bytes=123456")
    expect("listed", topic in tools.run("topics", "--list").split(), True)


def create_topic_exists(tools: Tools) -> None:
    """Create the same topic again."""
    tools.create_topic("topic", 3)
    raise refused("an existing topic")


def create_topic_bad_replication(tools: Tools) -> None:
    """Create a topic with more replicas than brokers."""
    tools.run("topics", "--create", "--topic", tools.name("many"), "--replication-factor", "10")
    raise refused("ten replicas")


def create_topic_bad_name(tools: Tools) -> None:
    """Create a topic whose name has an illegal character."""
    tools.create_topic("a/b", 1)
    raise refused("a slash")


def create_topic_bad_config(tools: Tools) -> None:
    """Use a non-numeric config value, which the tool rejects before the broker sees it."""
    tools.create_topic("bad", 1, "retention.ms=abc")
    raise refused("letters for a number")


def create_partitions(tools: Tools) -> None:
    """Add two partitions."""
    topic = tools.name("topic")
    tools.run("topics", "--alter", "--topic", topic, "--partitions", "5")
    expect("partitions", "PartitionCount: 5" in tools.run("topics", "--describe", "--topic", topic), True)


def create_partitions_fewer(tools: Tools) -> None:
    """Try to reduce the partition count."""
    tools.run("topics", "--alter", "--topic", tools.name("topic"), "--partitions", "2")
    raise refused("fewer partitions")


def describe_cluster(tools: Tools) -> str:
    """With kafka-cluster, kafka-metadata-quorum, kafka-features and kafka-broker-api-versions."""
    expect("id", "Cluster ID: " in tools.run("cluster", "cluster-id"), True)
    quorum = tools.run("metadata-quorum", "describe", "--status")
    if not re.search(r"LeaderId:\s+\d+", quorum):
        raise Unexpected(f"metadata-quorum said {quorum!r}")
    replication = tools.run("metadata-quorum", "describe", "--replication")
    expect("leaders of the quorum", len(re.findall(r"\sLeader\b", replication)), 1)
    features = tools.run("features", "describe")
    levels = dict(re.findall(r"Feature: (\S+).*FinalizedVersionLevel: (\S+)", features))
    expect("features", (levels.get("group.version"), levels.get("transaction.version")), ("1", "2"))
    versions = tools.run("broker-api-versions")
    expect(
        "brokers", len(re.findall(r"^\S+ \(id: ", versions, re.MULTILINE)), len(tools.bootstrap.split(","))
    )
    return "kafka-cluster, kafka-metadata-quorum, kafka-features, kafka-broker-api-versions"


def describe_topics(tools: Tools) -> str:
    """Check that every partition has a leader, is in sync and is not listed as under-replicated."""
    topic = tools.name("topic")
    output = tools.run("topics", "--describe", "--topic", topic)
    found = re.findall(r"Partition: (\d)\tLeader: (\d+)\tReplicas: (\S+)\tIsr: (\S+)", output)
    expect("partitions", [each[0] for each in found], ["0", "1", "2", "3", "4"])
    for _, leader, replicas, isr in found:
        expect("the replicas in sync", set(isr.split(",")), set(replicas.split(",")))
        expect("whether a replica leads", leader in replicas.split(","), True)
    for what in ("--under-replicated-partitions", "--unavailable-partitions", "--at-min-isr-partitions"):
        output = tools.run("topics", "--describe", "--topic", topic, what)
        if what != "--at-min-isr-partitions":
            expect(what, output.strip(), "")
    return "and --under-replicated-partitions, --unavailable-partitions, --at-min-isr-partitions"


def describe_topic_unknown(tools: Tools) -> None:
    """Describe a nonexistent topic. The tool detects this from the topic list."""
    tools.run("topics", "--describe", "--topic", tools.name("never-made"))


def _config(tools: Tools, *more: str) -> str:
    return tools.run("configs", "--entity-type", "topics", "--entity-name", tools.name("topic"), *more)


def describe_configs(tools: Tools) -> str:
    """Describe an override, a default and a broker's config."""
    own = _config(tools, "--describe")
    expect("what was set", "max.message.bytes=123456" in own, True)
    everything = _config(tools, "--describe", "--all")
    expect("a default", f"retention.ms={WEEK}" in everything, True)
    brokers = ["--entity-type", "brokers", "--entity-name", "1", "--describe", "--all"]
    expect("a broker's", "log.segment.bytes=" in tools.run("configs", *brokers), True)
    return "of a topic, and of a broker"


def alter_configs(tools: Tools) -> None:
    """Set one config and reset it; the other override must remain."""
    _config(tools, "--alter", "--add-config", "retention.ms=7654321,cleanup.policy=[delete,compact]")
    changed = _config(tools, "--describe")
    for wanted in ("retention.ms=7654321", "cleanup.policy=delete,compact", "max.message.bytes=123456"):
        expect(wanted, wanted in changed, True)
    _config(tools, "--alter", "--delete-config", "retention.ms,cleanup.policy")
    back = _config(tools, "--describe", "--all")
    expect("the default", f"retention.ms={WEEK}" in back, True)


def alter_configs_bad_value(tools: Tools) -> None:
    """Set a numeric config to a non-numeric value."""
    _config(tools, "--alter", "--add-config", "retention.ms=abc")
    raise refused("letters for a number")


def elect_leaders(tools: Tools) -> None:
    """Elect the preferred leader, which already leads."""
    where = ["--topic", tools.name("topic"), "--partition", "0"]
    tools.run("leader-election", "--election-type", "preferred", *where)


def list_reassignments(tools: Tools) -> None:
    """List reassignments while none is in progress."""
    output = tools.run("reassign-partitions", "--list")
    expect("what it says", output.strip(), "No partition reassignments found.")


def acls(tools: Tools) -> None:
    """List all ACLs."""
    tools.run("acls", "--list")


def quotas(tools: Tools) -> None:
    """List all quotas."""
    expect("quotas", tools.run("configs", "--describe", "--entity-type", "clients").strip(), "")


def scram(tools: Tools) -> None:
    """Describe an unknown user. The tool prints nothing, as for a user without credentials."""
    name = tools.name("user")
    output = tools.run("configs", "--describe", "--entity-type", "users", "--entity-name", name)
    expect("credentials", "SCRAM" in output and "iterations" in output, False)


def delete_topic(tools: Tools) -> None:
    """Delete the topic and check that it is no longer listed."""
    topic = tools.name("topic")
    tools.run("topics", "--delete", "--topic", topic)
    expect("listed", topic in tools.run("topics", "--list").split(), False)


def delete_topic_unknown(tools: Tools) -> None:
    """Delete a nonexistent topic."""
    tools.run("topics", "--delete", "--topic", tools.name("never-made"))
    raise refused("an unknown topic")


STEPS = (
    create_topic,
    create_topic_exists,
    create_topic_bad_replication,
    create_topic_bad_name,
    create_topic_bad_config,
    create_partitions,
    create_partitions_fewer,
    describe_cluster,
    describe_topics,
    describe_topic_unknown,
    describe_configs,
    alter_configs,
    alter_configs_bad_value,
    elect_leaders,
    list_reassignments,
    acls,
    quotas,
    scram,
    delete_topic,
    delete_topic_unknown,
)
