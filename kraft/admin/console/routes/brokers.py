"""The route that shows one broker."""

from collections.abc import Iterator, Sequence

import msgspec
from msgspec.structs import replace

from kraft.admin.console.api.call import ApiCall
from kraft.admin.console.api.route import Index, RouteArguments
from kraft.admin.operations.cluster.log_dirs import BrokerDirectory, list_log_dirs
from kraft.admin.operations.cluster.overview import NodeOverview
from kraft.admin.operations.errors import OperationError, not_found
from kraft.admin.operations.topics.lookup import fetch_topics, is_internal
from kraft.client.cluster import CachedTopic


class HostedReplica(msgspec.Struct, frozen=True):
    """A partition with a replica on the broker. `size` is the bytes of that replica, if known."""

    topic: str
    partition: int
    internal: bool
    leader: int | None
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    size: int | None


class BrokerPage(msgspec.Struct, frozen=True):
    """A broker with its log directories and its replicas. `down` names the brokers that do not run."""

    node: NodeOverview
    directories: tuple[BrokerDirectory, ...]
    replicas: tuple[HostedReplica, ...]
    down: tuple[int, ...]
    gaps: tuple[str, ...]


class _OneBroker(RouteArguments, frozen=True):
    broker: Index


async def get_broker(call: ApiCall, given: _OneBroker) -> BrokerPage:
    """Show a broker's state, log directories and replicas.

    A broker that is down has replicas, but no directories. The directories do not repeat the replicas.
    """
    overview = (await call.console.sampling.view()).overview
    node = next((broker for broker in overview.brokers if broker.node_id == given.broker), None)
    if node is None:
        raise not_found("broker", str(given.broker), ())
    directories: tuple[BrokerDirectory, ...] = ()
    gaps = overview.hidden
    if node.state == "up":
        try:
            directories = (await list_log_dirs(call.target, [given.broker])).directories
        except OperationError as error:
            gaps += (error.reason,)
    return BrokerPage(
        node,
        tuple(replace(directory, replicas=()) for directory in directories),
        tuple(_hosted(given.broker, await fetch_topics(call.target), directories)),
        tuple(broker.node_id for broker in overview.brokers if broker.state != "up"),
        gaps,
    )


def _hosted(
    broker: int, topics: Sequence[CachedTopic], directories: Sequence[BrokerDirectory]
) -> Iterator[HostedReplica]:
    stored = (replica for directory in directories for replica in directory.replicas if not replica.is_future)
    sizes = {(replica.topic, replica.partition): replica.size for replica in stored}
    return (
        HostedReplica(
            topic=topic.name,
            partition=partition.index,
            internal=is_internal(topic),
            leader=None if partition.leader < 0 else partition.leader,
            replicas=partition.replicas,
            isr=partition.isr,
            size=sizes.get((topic.name, partition.index)),
        )
        for topic in topics
        for partition in topic.partitions
        if broker in partition.replicas
    )
