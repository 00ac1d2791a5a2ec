"""Describes one broker, and unregisters a broker that is gone for good."""

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.protocol.cluster.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from kafkawire.protocol.cluster.unregister_broker import UnregisterBrokerRequest, UnregisterBrokerResponse
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.cluster.log_dirs import BrokerDirectory, list_log_dirs
from kraft.admin.operations.cluster.overview import ClusterOverview, NodeOverview, describe_cluster
from kraft.admin.operations.configs.reading import ConfigScope, DescribedConfig, describe_configs
from kraft.admin.operations.errors import FailureKind, OperationError, check, not_found
from kraft.admin.operations.requests import api_version, ask_controller, wait_until_visible
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.visibility import HIDDEN_TOPICS


class BrokerDetail(msgspec.Struct, frozen=True):
    """A broker, its log directories, and its configs that differ from the default.

    Unless the partitions `are_listed`, the counts of `node` are unknown.
    """

    node: NodeOverview
    directories: tuple[BrokerDirectory, ...] = ()
    configs: tuple[DescribedConfig, ...] = ()
    gaps: tuple[str, ...] = ()
    are_listed: bool = True


async def describe_broker(target: Target, broker_id: int) -> BrokerDetail:
    """Describe a broker. The details of a dead broker are a gap."""
    overview = await describe_cluster(target)
    node = _find(overview, broker_id)
    are_listed = overview.partitions is not None
    if node is None:
        raise not_found("broker", str(broker_id), ())
    try:
        directories = (await list_log_dirs(target, [broker_id])).directories
        (described,) = (await describe_configs(target, ConfigScope.BROKER, [str(broker_id)])).resources
    except OperationError as error:
        return BrokerDetail(node, gaps=(error.reason,), are_listed=are_listed)
    configs = tuple(config for config in described.configs if not config.is_default)
    return BrokerDetail(node, directories, configs, are_listed=are_listed)


async def plan_unregistration(target: Target, broker_id: int, *, force: bool = False) -> NodeOverview:
    """The broker to unregister. Raises OperationError if it runs or, without `force`, has replicas."""
    overview = await describe_cluster(target)
    if overview.partitions is None:
        reason = "the partitions could not be listed, so the broker's replicas are unknown"
        raise OperationError(FailureKind.UNAVAILABLE, reason, "Raise --timeout, or see `kraft cluster`.")
    node = _find(overview, broker_id)
    if node is None:
        if await api_version(target, ApiKey.DESCRIBE_CLUSTER) >= 2:  # older versions omit fenced brokers
            raise not_found("broker", str(broker_id), ())
        return NodeOverview(broker_id, ("broker",), "down")
    drain = shell_safe(
        t"Move its replicas with `kraft brokers drain {broker_id}` "
        t"(on Apache Kafka, `kraft reassign plan --drain {broker_id}`)"
    )
    if node.state != "down":
        advice = f"{drain}, and stop it." if node.replicas or HIDDEN_TOPICS in overview.hidden else "Stop it."
        raise OperationError(FailureKind.CONFLICT, "the broker is running", advice)
    if HIDDEN_TOPICS in overview.hidden and not force:
        reason = f"the broker's replicas are unknown, since {HIDDEN_TOPICS}"
        raise OperationError(FailureKind.DENIED, reason, "Ask for an ACL on all topics, or pass --force.")
    if node.replicas and not force:
        reason = f"the broker has {counted(node.replicas, 'replica')}"
        raise OperationError(FailureKind.CONFLICT, reason, f"{drain}, or pass --force.")
    return node


async def apply_unregistration(target: Target, node: NodeOverview) -> None:
    """Remove the broker from the metadata."""
    response = await ask_controller(
        target,
        ApiKey.UNREGISTER_BROKER,
        UnregisterBrokerRequest(node.node_id),
        UnregisterBrokerResponse,
        codes=lambda got: [got.error_code],
    )
    check(response.error_code, response.error_message, needs="ALTER")
    await wait_until_visible(
        target,
        ApiKey.DESCRIBE_CLUSTER,
        DescribeClusterRequest(include_fenced_brokers=True),
        DescribeClusterResponse,
        lambda got: all(broker.broker_id != node.node_id for broker in got.brokers),
    )


def _find(overview: ClusterOverview, broker_id: int) -> NodeOverview | None:
    return next((broker for broker in overview.brokers if broker.node_id == broker_id), None)
