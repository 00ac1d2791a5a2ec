"""The messages of Metadata (key 3)."""

from typing import Annotated
from uuid import UUID

from kafkawire.codec.declarations import Int16, Int32, Message, NullableSince, Operations, Since, Until


class MetadataRequest(Message):
    """Asks for the brokers and for topics; `topics` is None for all topics."""

    class MetadataRequestTopic(Message):
        topic_id: Annotated[UUID | None, Since(10)] = None
        name: Annotated[str | None, NullableSince(10)] = ""

    topics: Annotated[list[MetadataRequestTopic] | None, NullableSince(1)] = []
    allow_auto_topic_creation: Annotated[bool, Since(4)] = True
    include_cluster_authorized_operations: Annotated[bool, Since(8), Until(10)] = False
    include_topic_authorized_operations: Annotated[bool, Since(8)] = False

    def after_decoding(self, version: int) -> None:
        """Version 0 asks for all topics with an empty list, later versions with null."""
        if version == 0 and not self.topics:
            self.topics = None


class MetadataResponse(Message):
    """The brokers, and the leader and replicas of each partition."""

    class MetadataResponseBroker(Message):
        node_id: Int32 = 0
        host: str = ""
        port: Int32 = 0
        rack: Annotated[str | None, Since(1)] = None

    class MetadataResponseTopic(Message):
        class MetadataResponsePartition(Message):
            error_code: Int16 = 0
            partition_index: Int32 = 0
            leader_id: Int32 = 0
            leader_epoch: Annotated[Int32, Since(7)] = -1
            replica_nodes: list[Int32] = []
            isr_nodes: list[Int32] = []
            offline_replicas: Annotated[list[Int32], Since(5)] = []

        error_code: Int16 = 0
        name: Annotated[str | None, NullableSince(12)] = ""
        topic_id: Annotated[UUID | None, Since(10)] = None
        is_internal: Annotated[bool, Since(1)] = False
        partitions: list[MetadataResponsePartition] = []
        authorized_operations: Annotated[Operations, Since(8)] = None

    throttle_time_ms: Annotated[Int32, Since(3)] = 0
    brokers: list[MetadataResponseBroker] = []
    cluster_id: Annotated[str | None, Since(2)] = None
    controller_id: Annotated[Int32, Since(1)] = -1
    topics: list[MetadataResponseTopic] = []
    authorized_operations: Annotated[Operations, Since(8), Until(10)] = None
    error_code: Annotated[Int16, Since(13)] = 0
