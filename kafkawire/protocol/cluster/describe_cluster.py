"""The messages of DescribeCluster (key 60).

Tags 10000 and 10001 are kraft-node's own, far above Kafka's tags. Other brokers skip the tags (KIP-482), and
a response has them only if the request has tag 10000.
"""

from typing import Annotated

from kafkawire.codec.declarations import Int8, Int16, Int32, Message, Operations, Since, Tag


class DescribeClusterRequest(Message):
    """Asks for the cluster's id and brokers."""

    include_cluster_authorized_operations: bool = False
    endpoint_type: Annotated[Int8, Since(1)] = 1
    include_fenced_brokers: Annotated[bool, Since(2)] = False
    include_node_versions: Annotated[bool, Tag(10_000)] = False


class DescribeClusterResponse(Message):
    """The cluster's id and brokers."""

    class DescribeClusterBroker(Message):
        broker_id: Int32 = 0
        host: str = ""
        port: Int32 = 0
        rack: str | None = None
        is_fenced: Annotated[bool, Since(2)] = False

    class NodeVersion(Message):
        node_id: Int32 = 0
        version: str = ""

    class BrokerMachine(Message):
        broker_id: Int32 = 0
        machine: Int32 = 0

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    error_message: str | None = None
    endpoint_type: Annotated[Int8, Since(1)] = 1
    cluster_id: str = ""
    controller_id: Int32 = -1
    brokers: list[DescribeClusterBroker] = []
    authorized_operations: Operations = None
    node_versions: Annotated[list[NodeVersion], Tag(10_000)] = []
    shared_machines: Annotated[list[BrokerMachine], Tag(10_001)] = []
