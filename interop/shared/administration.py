"""Admin client steps. The topic from `create_topic` exists until `delete_topic`."""

import contextlib
from collections.abc import Iterator

from interop.shared.client import Client
from interop.shared.data import send_numbers
from interop.shared.groups import group_of, membership
from interop.shared.reporting import Deadline, expect, refused
from interop.shared.transactions import COPY

TOPIC = "admin"
NEVER = "never-made"
NOR_THIS = "nor-this"
RETENTION = "retention.ms"
WEEK = "604800000"
SIZE = "max.message.bytes"
DEFAULT_SIZE = "1048588"


def create_topic(client: Client) -> None:
    """Create a topic with a config override."""
    name = client.at.name(TOPIC)
    client.create_topic(name, 2, client.at.replication_factor, {RETENTION: WEEK})
    deadline = Deadline()
    while name not in client.topics() and deadline.left("the topic"):
        pass


def create_topic_exists(client: Client) -> None:
    """Create the same topic again."""
    client.create_topic(client.at.name(TOPIC), 2, client.at.replication_factor, {})
    raise refused("an existing topic")


def create_topic_bad_replication(client: Client) -> None:
    """Create a topic with more replicas than brokers."""
    client.create_topic(client.at.name("replicas"), 2, 10, {})
    raise refused("ten replicas")


def create_topic_bad_name(client: Client) -> None:
    """Create a topic whose name has an illegal character."""
    client.create_topic(client.at.name("a/b"), 2, client.at.replication_factor, {})
    raise refused("a slash")


def create_topic_bad_config(client: Client) -> None:
    """Create a topic with a non-numeric value for a numeric config."""
    client.create_topic(client.at.name("config"), 2, client.at.replication_factor, {RETENTION: "abc"})
    raise refused("letters for a number")


def create_partitions(client: Client) -> None:
    """Add two partitions."""
    name = client.at.name(TOPIC)
    client.create_partitions(name, 4)
    deadline = Deadline()
    while len(client.topics()[name]) != 4 and deadline.left("four partitions"):
        pass


def create_partitions_fewer(client: Client) -> None:
    """Try to reduce the partition count."""
    client.create_partitions(client.at.name(TOPIC), 1)
    raise refused("fewer partitions")


def describe_cluster(client: Client) -> None:
    """Check that the cluster has the given number of brokers."""
    brokers, controller = client.brokers()
    expect("brokers", len(brokers), len(client.at.bootstrap.split(",")))
    expect("the controller is a broker", controller in brokers, True)


def describe_topics(client: Client) -> None:
    """Check that the description has all partitions and replicas."""
    expect("replicas", list(client.describe_topic(client.at.name(TOPIC))), [client.at.replication_factor] * 4)


def describe_topic_unknown(client: Client) -> None:
    """Describe a nonexistent topic."""
    client.describe_topic(client.at.name(NEVER))
    raise refused("an unknown topic")


def describe_configs(client: Client) -> None:
    """Describe an override and a default."""
    found = client.config(client.at.name(TOPIC))
    expect(RETENTION, found[RETENTION], (WEEK, False))
    expect(SIZE, found[SIZE], (DEFAULT_SIZE, True))


def _until_size(client: Client, wanted: str) -> None:
    deadline = Deadline()
    while client.config(client.at.name(TOPIC))[SIZE][0] != wanted and deadline.left(f"{SIZE}={wanted}"):
        pass


def alter_configs(client: Client) -> None:
    """Set one config and reset it; the other override must remain."""
    topic = client.at.name(TOPIC)
    client.set_config(topic, SIZE, "2000")
    _until_size(client, "2000")
    expect(RETENTION, client.config(topic)[RETENTION], (WEEK, False))
    client.reset_config(topic, SIZE)
    _until_size(client, DEFAULT_SIZE)


def alter_configs_bad_value(client: Client) -> None:
    """Set a numeric config to a non-numeric value."""
    client.set_config(client.at.name(TOPIC), RETENTION, "abc")
    raise refused("letters for a number")


def list_offsets(client: Client) -> None:
    """List the earliest and latest offsets."""
    topic = client.at.name(TOPIC)
    send_numbers(client, topic, range(10))
    expect("offsets", client.offsets(topic), (0, 10))


def delete_records(client: Client) -> None:
    """Delete the first half of the records of `list_offsets`."""
    topic = client.at.name(TOPIC)
    expect("low watermark", client.delete_records(topic, 4), 4)
    expect("offsets", client.offsets(topic), (4, 10))


@contextlib.contextmanager
def _group(client: Client, of: str) -> Iterator[str]:
    """The name of a group that has a member."""
    how = membership(client, of)
    with group_of(client, how):
        yield how.group


def list_groups(client: Client) -> None:
    """Check that a group of this run is listed."""
    with _group(client, "listed") as group:
        found = client.groups()
    expect("listed", group in found, True)
    if found[group] is not None:
        expect("state", found[group], "stable")


def describe_group(client: Client) -> None:
    """Describe a group, its member and the member's assignment."""
    with _group(client, "described") as group:
        found = client.group(group)
    expect("group", found, ("stable", "range", [{0, 1, 2, 3}]))


def describe_group_unknown(client: Client) -> str:
    """Describe a nonexistent group."""
    found = client.group(client.at.name(NEVER))
    expect("state", found.state, "dead")
    return "state Dead"


def delete_group_nonempty(client: Client) -> None:
    """Try to delete a group that has a member."""
    with _group(client, "occupied") as group:
        client.delete_group(group)
    raise refused("a group with a member")


def delete_group(client: Client) -> None:
    """Delete a group after its member left; check that it is no longer listed."""
    with _group(client, "deleted") as group:
        pass
    client.delete_group(group)
    expect("listed", group in client.groups(), False)


def delete_group_unknown(client: Client) -> None:
    """Delete a nonexistent group."""
    client.delete_group(client.at.name(NEVER))
    raise refused("an unknown group")


def list_transactions(client: Client) -> None:
    """List the transaction of `transactions_copy`."""
    expect("state", client.transactions().get(client.at.name(COPY)), "CompleteCommit")


def describe_transactions(client: Client) -> None:
    """Describe the transaction of `transactions_copy`."""
    expect("state", client.transaction(client.at.name(COPY)), "CompleteCommit")


def describe_transaction_unknown(client: Client) -> None:
    """Describe an unknown transactional id."""
    client.transaction(client.at.name(NEVER))
    raise refused("an unknown transactional id")


def elect_leaders(client: Client) -> None:
    """Elect the preferred leader, which already leads."""
    client.elect_leader(client.at.name(TOPIC))
    raise refused("an election that is not needed")


def list_reassignments(client: Client) -> None:
    """List reassignments while none is in progress."""
    expect("reassignments", client.reassignments(), 0)


def acls(client: Client) -> None:
    """List all ACLs."""
    expect("ACLs", client.acls(), 0)


def quotas(client: Client) -> None:
    """List all quotas."""
    expect("quotas", client.quotas(), 0)


def scram(client: Client) -> None:
    """Describe the credentials of an unknown user."""
    client.scram(client.at.name("user"))
    raise refused("an unknown user")


def delete_topic(client: Client) -> None:
    """Delete the topic and check that it is no longer listed."""
    name = client.at.name(TOPIC)
    client.delete_topic(name)
    deadline = Deadline()
    while name in client.topics() and deadline.left("its end"):
        pass


def delete_topic_unknown(client: Client) -> None:
    """Delete a nonexistent topic."""
    # Describing a topic may auto-create it in some libraries.
    client.delete_topic(client.at.name(NOR_THIS))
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
    list_offsets,
    delete_records,
    list_groups,
    describe_group,
    describe_group_unknown,
    delete_group_nonempty,
    delete_group,
    delete_group_unknown,
    list_transactions,
    describe_transactions,
    describe_transaction_unknown,
    elect_leaders,
    list_reassignments,
    acls,
    quotas,
    scram,
    delete_topic,
    delete_topic_unknown,
)
