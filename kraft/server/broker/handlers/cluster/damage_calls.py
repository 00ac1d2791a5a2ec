"""Answers the calls of `kafkawire.private.disks` that describe and discard damaged ranges."""

from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.call import Nothing
from kafkawire.private.disks import (
    MAX_ASKED_REPLICAS,
    MAX_LISTED_RANGES,
    DamagedRange,
    DiscardDamage,
    ReplicaDamage,
    ReplicaName,
)
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from logstore.disk.storage import StorageError
from replication.partition import LocalReplica


async def describe_damage(context: BrokerContext, names: list[ReplicaName]) -> list[ReplicaDamage]:
    """Answer DESCRIBE_DAMAGE. Raises KafkaError."""
    if len(names) > MAX_ASKED_REPLICAS:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"a call may name at most {MAX_ASKED_REPLICAS} replicas")
    found = ((name, _find(context, name)) for name in names)
    return [damage_of_replica(context, name, replica) for name, replica in found if replica is not None]


def damage_of_replica(context: BrokerContext, name: ReplicaName, replica: LocalReplica) -> ReplicaDamage:
    """One item of the answer to DESCRIBE_DAMAGE."""
    log = replica.log
    scrubber = context.scrubber
    refused = set(scrubber.refused_damage(replica))
    listed = log.integrity.ranges[:MAX_LISTED_RANGES]
    # A range that no repair has tried yet may have a copy in a stray log, so it must not count as lost.
    ranges = tuple(
        DamagedRange(
            start=damage.start,
            end=damage.end,
            is_located=damage.is_located and scrubber.was_searched(replica, damage),
            is_refused=damage in refused,
        )
        for damage in listed
    )
    is_verifying = bool(ranges) and any(segment.damage for segment in log.integrity.unchecked)
    return ReplicaDamage(name, log.end_offset, ranges, log.is_barred, is_verifying)


async def discard_damage(context: BrokerContext, request: Request, asked: DiscardDamage) -> Nothing:
    """Answer DISCARD_DAMAGE. Raises KafkaError."""
    name = asked.replica
    offsets = range(asked.start, asked.end)
    change = f"discard the damaged offsets {asked.start} to {asked.end - 1} of partition {name.partition}"
    if not context.rights.allows_change(request, AclOperation.DELETE, ResourceType.TOPIC, name.topic, change):
        raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, "discarding records also needs DELETE")
    if (replica := _find(context, name)) is None:
        raise KafkaError(ErrorCode.REPLICA_NOT_AVAILABLE, f"broker {context.node_id} lacks that replica")
    if not 0 <= asked.start < asked.end <= replica.log.end_offset:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "the offsets are no range of the replica's log")
    try:
        await context.scrubber.give_up(replica, offsets)
    except StorageError as error:
        context.on_storage_failure(error)
        raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, error.reason) from error
    return Nothing()


def _find(context: BrokerContext, name: ReplicaName) -> LocalReplica | None:
    """The id tells a recreated topic apart, and the rights were checked for the name. So both must match."""
    replica = context.replicas.get(name.topic_id, name.partition)
    return replica if replica is not None and replica.topic == name.topic else None
