"""The messages of OffsetFetch (key 9)."""

from typing import Annotated
from uuid import UUID

from msgspec.structs import astuple

from kafkawire.codec.declarations import Int16, Int32, Int64, Message, NullableSince, Since, Until


class OffsetFetchRequest(Message):
    """Asks for the committed offsets of groups."""

    class OffsetFetchRequestTopic(Message):
        name: str = ""
        partition_indexes: list[Int32] = []

    class OffsetFetchRequestGroup(Message):
        class OffsetFetchRequestTopics(Message):
            name: Annotated[str, Until(9)] = ""
            topic_id: Annotated[UUID | None, Since(10)] = None
            partition_indexes: list[Int32] = []

        group_id: str = ""
        member_id: Annotated[str | None, Since(9)] = None
        member_epoch: Annotated[Int32, Since(9)] = -1
        topics: list[OffsetFetchRequestTopics] | None = []

    group_id: Annotated[str, Until(7)] = ""
    topics: Annotated[list[OffsetFetchRequestTopic] | None, Until(7), NullableSince(2)] = []
    groups: Annotated[list[OffsetFetchRequestGroup], Since(8)] = []
    require_stable: Annotated[bool, Since(7)] = False

    def after_decoding(self, version: int) -> None:
        """Versions before 8 name a single group."""
        if version < 8:
            group = self.OffsetFetchRequestGroup(group_id=self.group_id, topics=None)
            if self.topics is not None:
                group.topics = [
                    group.OffsetFetchRequestTopics(
                        name=asked_topic.name, partition_indexes=asked_topic.partition_indexes
                    )
                    for asked_topic in self.topics
                ]
            self.groups = [group]

    def before_encoding(self, version: int) -> None:
        """Fill the top-level fields for versions before 8."""
        if version < 8 and self.groups:
            (group,) = self.groups
            self.group_id = group.group_id
            self.topics = None
            if group.topics is not None:
                topic = self.OffsetFetchRequestTopic
                self.topics = [
                    topic(asked_topic.name, asked_topic.partition_indexes) for asked_topic in group.topics
                ]


class OffsetFetchResponse(Message):
    """The committed offsets of each group."""

    class OffsetFetchResponseTopic(Message):
        class OffsetFetchResponsePartition(Message):
            partition_index: Int32 = 0
            committed_offset: Int64 = 0
            committed_leader_epoch: Annotated[Int32, Since(5)] = -1
            metadata: str | None = ""
            error_code: Int16 = 0

        name: str = ""
        partitions: list[OffsetFetchResponsePartition] = []

    class OffsetFetchResponseGroup(Message):
        class OffsetFetchResponseTopics(Message):
            class OffsetFetchResponsePartitions(Message):
                partition_index: Int32 = 0
                committed_offset: Int64 = 0
                committed_leader_epoch: Int32 = -1
                metadata: str | None = ""
                error_code: Int16 = 0

            name: Annotated[str, Until(9)] = ""
            topic_id: Annotated[UUID | None, Since(10)] = None
            partitions: list[OffsetFetchResponsePartitions] = []

        group_id: str = ""
        topics: list[OffsetFetchResponseTopics] = []
        error_code: Int16 = 0

    throttle_time_ms: Annotated[Int32, Since(3)] = 0
    topics: Annotated[list[OffsetFetchResponseTopic], Until(7)] = []
    error_code: Annotated[Int16, Since(2), Until(7)] = 0
    groups: Annotated[list[OffsetFetchResponseGroup], Since(8)] = []

    def after_decoding(self, version: int) -> None:
        """Fill `groups` from the top-level fields of versions before 8."""
        if version < 8:
            topic = self.OffsetFetchResponseGroup.OffsetFetchResponseTopics
            partition = topic.OffsetFetchResponsePartitions
            topics = [
                topic(
                    asked_topic.name, None, [partition(*astuple(offset)) for offset in asked_topic.partitions]
                )
                for asked_topic in self.topics
            ]
            self.groups = [self.OffsetFetchResponseGroup("", topics, self.error_code)]

    def before_encoding(self, version: int) -> None:
        """Versions before 8 describe a single group in top-level fields."""
        if version < 8 and self.groups:
            (group,) = self.groups
            topic = self.OffsetFetchResponseTopic
            partition = topic.OffsetFetchResponsePartition
            self.error_code = group.error_code
            self.topics = [
                topic(asked_topic.name, [partition(*astuple(offset)) for offset in asked_topic.partitions])
                for asked_topic in group.topics
            ]
