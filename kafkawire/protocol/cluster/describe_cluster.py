"""The messages of DescribeCluster (key 60)."""

from typing import Annotated

from kafkawire.codec.declarations import Int8, Int16, Int32, Message, Operations, Since


class DescribeClusterRequest(Message):
    """Asks for the cluster's id and brokers."""

    include_cluster_authorized_operations: bool = False
    endpoint_type: Annotated[Int8, Since(1)] = 1
    include_fenced_brokers: Annotated[bool, Since(2)] = False


class DescribeClusterResponse(Message):
    """The cluster's id and brokers."""

    class DescribeClusterBroker(Message):
        broker_id: Int32 = 0
        host: str = ""
        port: Int32 = 0
        rack: str | None = None
        is_fenced: Annotated[bool, Since(2)] = False

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    error_message: str | None = None
    endpoint_type: Annotated[Int8, Since(1)] = 1
    cluster_id: str = ""
    controller_id: Int32 = -1
    brokers: list[DescribeClusterBroker] = []
    authorized_operations: Operations = None
