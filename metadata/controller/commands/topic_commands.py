"""Commands that create, delete and grow topics, and their replies. See also `all_commands`."""

from typing import NamedTuple
from uuid import UUID

import msgspec

from kafkawire.errors import ErrorCode


class ReplicaAssignment(msgspec.Struct, frozen=True):
    """A partition's brokers, preferred leader first. `partition` is -1 if implied by the order."""

    partition: int
    broker_ids: tuple[int, ...]


class ConfigEntry(NamedTuple):
    """A config by name; value None asks for the default."""

    name: str
    value: str | None


class NewTopic(msgspec.Struct, frozen=True):
    """A topic to create. -1 takes the cluster's default; both are -1 when `assignments` are given."""

    name: str
    num_partitions: int = -1
    replication_factor: int = -1
    assignments: tuple[ReplicaAssignment, ...] = ()
    configs: tuple[ConfigEntry, ...] = ()


class MutationQuota(msgspec.Struct, frozen=True):
    """A client's `controller_mutation_rate`, in partitions a second. Equal buckets share the rate.

    Beyond a strict quota, topics are refused. The reply's `throttle_ms` names the client's wait.
    """

    bucket: tuple[str, ...]
    rate: float
    is_strict: bool


class CreateTopics(msgspec.Struct, frozen=True):
    """Create topics independently of each other.

    Brokers set `internal` for topics such as `__consumer_offsets`, as controllers of earlier releases demand.
    Raises POLICY_VIOLATION for too many partitions.
    """

    topics: tuple[NewTopic, ...]
    validate_only: bool = False
    internal: bool = False
    quota: MutationQuota | None = None


class TopicConfigResult(msgspec.Struct, frozen=True):
    """A config value that a new topic has. `source` is a ConfigSource number."""

    name: str
    value: str | None
    read_only: bool
    source: int
    sensitive: bool


class CreateTopicResult(msgspec.Struct, frozen=True):
    """The result for one topic.

    `topic_id`, counts and configs are set on success. `topic_id` is None for validate-only requests.
    `configs` holds only the differences from the reply's shared `configs`.
    """

    name: str
    error_code: ErrorCode = ErrorCode.NONE
    error_message: str | None = None
    topic_id: UUID | None = None
    num_partitions: int = -1
    replication_factor: int = -1
    configs: tuple[TopicConfigResult, ...] = ()


class CreateTopicsReply(msgspec.Struct, frozen=True):
    """One result per topic, in command order.

    `configs` holds the defaults once for all topics, which keeps the reply small.
    """

    topics: tuple[CreateTopicResult, ...]
    configs: tuple[TopicConfigResult, ...] = ()
    throttle_ms: int = 0

    def configs_of(self, topic: CreateTopicResult) -> tuple[TopicConfigResult, ...]:
        """All configs of a topic that was created."""
        if topic.error_code or not topic.configs:
            return () if topic.error_code else self.configs
        return tuple({config.name: config for config in (*self.configs, *topic.configs)}.values())


class DeleteTopics(msgspec.Struct, frozen=True):
    """Delete topics, by name and by id. Raises TOPIC_DELETION_DISABLED with `delete.topic.enable=false`."""

    names: tuple[str, ...] = ()
    topic_ids: tuple[UUID, ...] = ()
    quota: MutationQuota | None = None


class DeleteTopicResult(msgspec.Struct, frozen=True):
    """The result for one topic. `name` is None for an unknown id, `topic_id` for an unknown name."""

    name: str | None
    topic_id: UUID | None
    error_code: ErrorCode = ErrorCode.NONE
    error_message: str | None = None


class DeleteTopicsReply(msgspec.Struct, frozen=True):
    """One result per name, then one per id, in the order of the command."""

    topics: tuple[DeleteTopicResult, ...]
    throttle_ms: int = 0


class NewPartitions(msgspec.Struct, frozen=True):
    """A topic to grow to `count` partitions in total.

    `assignments` lists the new partitions in order. With None, the controller places them.
    """

    name: str
    count: int
    assignments: tuple[ReplicaAssignment, ...] | None = None


class CreatePartitions(msgspec.Struct, frozen=True):
    """Add partitions to topics. Raises POLICY_VIOLATION for an excessive number of partitions."""

    topics: tuple[NewPartitions, ...]
    validate_only: bool = False
    quota: MutationQuota | None = None


class CreatePartitionsResult(msgspec.Struct, frozen=True):
    """The result for one topic."""

    name: str
    error_code: ErrorCode = ErrorCode.NONE
    error_message: str | None = None


class CreatePartitionsReply(msgspec.Struct, frozen=True):
    """One result per topic, in the order of the command."""

    topics: tuple[CreatePartitionsResult, ...]
    throttle_ms: int = 0
