"""The messages of CreateTopics (key 19)."""

from typing import Annotated
from uuid import UUID

from kafkawire.codec.declarations import Int8, Int16, Int32, Message, Since, Tag


class CreateTopicsRequest(Message):
    """Creates topics."""

    class CreatableTopic(Message):
        class CreatableReplicaAssignment(Message):
            partition_index: Int32 = 0
            broker_ids: list[Int32] = []

        class CreatableTopicConfig(Message):
            name: str = ""
            value: str | None = ""

        name: str = ""
        num_partitions: Int32 = 0
        replication_factor: Int16 = 0
        assignments: list[CreatableReplicaAssignment] = []
        configs: list[CreatableTopicConfig] = []

    topics: list[CreatableTopic] = []
    timeout_ms: Int32 = 60000
    validate_only: bool = False


class CreateTopicsResponse(Message):
    """The id and configuration of each topic, or its error."""

    class CreatableTopicResult(Message):
        class CreatableTopicConfigs(Message):
            name: str = ""
            value: str | None = ""
            read_only: bool = False
            config_source: Int8 = -1
            is_sensitive: bool = False

        name: str = ""
        topic_id: Annotated[UUID | None, Since(7)] = None
        error_code: Int16 = 0
        error_message: str | None = ""
        topic_config_error_code: Annotated[Int16, Since(5), Tag(0)] = 0
        num_partitions: Annotated[Int32, Since(5)] = -1
        replication_factor: Annotated[Int16, Since(5)] = -1
        configs: Annotated[list[CreatableTopicConfigs] | None, Since(5)] = []

    throttle_time_ms: Int32 = 0
    topics: list[CreatableTopicResult] = []
