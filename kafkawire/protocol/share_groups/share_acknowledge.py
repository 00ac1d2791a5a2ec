"""The messages of ShareAcknowledge (key 79).

Kafka lacks the tags from 10,000 on. A broker that knows them has `claim_grace_ms` in its ShareFetch responses
to kraft's own client.

- `delivery_count` makes an acknowledgement a *claim*: the member may have its lock from an earlier leader.
- `batch_epoch` is the leader epoch in the batch of the claimed records.
- `is_given_back` marks the release of records whose tasks have not begun.
- `lock_epoch` marks a claim whose lock has had no confirmation for a whole grace. The value is the leader
  epoch of the last confirmation.
- `error` says why the tasks were released or rejected; see `kafkawire.task_errors`. Older brokers skip it.
- `reporter`, in a ShareFetch, is the id of a group member that has nothing left to claim in the partition.
- `reported_locks` is the number of locks that the reporter counts on there.
"""

from typing import Annotated
from uuid import UUID

from msgspec import field

from kafkawire.codec.declarations import Int8, Int16, Int32, Int64, Message, Since, Tag


class ShareAcknowledgeRequest(Message):
    """Accepts, releases, rejects or renews acquired records."""

    class AcknowledgeTopic(Message):
        class AcknowledgePartition(Message):
            class AcknowledgementBatch(Message):
                first_offset: Int64 = 0
                last_offset: Int64 = 0
                acknowledge_types: list[Int8] = []
                delivery_count: Annotated[Int16, Tag(10_000)] = 0
                batch_epoch: Annotated[Int32, Tag(10_001)] = 0
                is_given_back: Annotated[bool, Tag(10_002)] = False
                lock_epoch: Annotated[Int32, Tag(10_003)] = -1
                error: Annotated[str, Tag(10_004)] = ""

            partition_index: Int32 = 0
            acknowledgement_batches: list[AcknowledgementBatch] = []

        topic_id: UUID | None = None
        partitions: list[AcknowledgePartition] = []

    group_id: str | None = None
    member_id: str | None = ""
    share_session_epoch: Int32 = 0
    is_renew_ack: Annotated[bool, Since(2)] = False
    topics: list[AcknowledgeTopic] = []


class ShareAcknowledgeResponse(Message):
    """The error code of each partition."""

    class ShareAcknowledgeTopicResponse(Message):
        class PartitionData(Message):
            class LeaderIdAndEpoch(Message):
                leader_id: Int32 = 0
                leader_epoch: Int32 = 0

            partition_index: Int32 = 0
            error_code: Int16 = 0
            error_message: str | None = None
            current_leader: LeaderIdAndEpoch = field(default_factory=LeaderIdAndEpoch)

        topic_id: UUID | None = None
        partitions: list[PartitionData] = []

    class NodeEndpoint(Message):
        node_id: Int32 = 0
        host: str = ""
        port: Int32 = 0
        rack: str | None = None

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    error_message: str | None = None
    acquisition_lock_timeout_ms: Annotated[Int32, Since(2)] = 0
    responses: list[ShareAcknowledgeTopicResponse] = []
    node_endpoints: list[NodeEndpoint] = []
