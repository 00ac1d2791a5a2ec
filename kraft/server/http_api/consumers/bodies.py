"""The requests and responses of consumer instances, with the names of Confluent's REST Proxy."""

from datetime import datetime
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta, Struct, field

from kraft.client.consuming.offset_lookup import TopicPartition

MAX_ITEMS: Final = 10_000
"""Topics, partitions or records in one request or response."""

_TopicName = Annotated[str, Meta(min_length=1, max_length=249)]
_Offset = Annotated[int, Meta(ge=0, lt=2**63 - 1)]
_InstanceName = Annotated[str, Meta(min_length=1, max_length=249)]
_LIMITED: Final = Meta(max_length=MAX_ITEMS)


class NewInstance(Struct, frozen=True):
    """The settings of an instance. Other fields are ignored."""

    name: _InstanceName | None = None
    id: Annotated[_InstanceName | None, Meta(description="An older name for name.")] = None
    format: Annotated[
        str | None, Meta(description="binary (the default), json, avro, jsonschema or protobuf.")
    ] = None
    reset: Annotated[str | None, Meta(description="latest (the default), earliest or none.")] = field(
        default=None, name="auto.offset.reset"
    )
    auto_commit: Annotated[bool | None, Meta(description="By default true.")] = field(
        default=None, name="auto.commit.enable"
    )
    java_auto_commit: Annotated[bool | None, Meta(description="Java's name for auto.commit.enable.")] = field(
        default=None, name="enable.auto.commit"
    )
    min_bytes: Annotated[
        Annotated[int, Meta(ge=-1)] | None,
        Meta(description="A read ends early with this many bytes. By default, a read takes its whole time."),
    ] = field(default=None, name="fetch.min.bytes")
    wait_ms: Annotated[
        Annotated[int, Meta(ge=0)] | None,
        Meta(description="The maximum duration of a read, capped at one minute."),
    ] = field(default=None, name="consumer.request.timeout.ms")
    isolation: Literal["read_committed", "read_uncommitted"] = field(
        default="read_uncommitted", name="isolation.level"
    )


class CreatedInstance(Struct, frozen=True):
    """An instance. Send its further requests to base_uri."""

    instance_id: str
    base_uri: str


class NewSubscription(Struct, frozen=True, forbid_unknown_fields=True):
    """Either topics, or a pattern in RE2's syntax that matches whole names."""

    topics: Annotated[list[_TopicName], _LIMITED] | None = None
    topic_pattern: str | None = None


class SubscribedTopics(Struct, frozen=True):
    """The subscribed topics, or the topics that the pattern has matched."""

    topics: list[str]


class NamedPartition(Struct, frozen=True):
    """A partition."""

    topic: _TopicName
    partition: Annotated[int, Meta(ge=0, lt=2**31)]

    @property
    def key(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


class NamedPartitions(Struct, frozen=True):
    """Partitions."""

    partitions: Annotated[list[NamedPartition], _LIMITED]


class PartitionOffset(NamedPartition, frozen=True):
    """An offset in a partition."""

    offset: _Offset
    metadata: Annotated[str, Meta(max_length=8000)] | None = None


class PartitionTime(NamedPartition, frozen=True):
    """The first record of a partition at or after a time, or else the partition's end."""

    timestamp: Annotated[datetime, Meta(tz=True)]


class OffsetsToCommit(Struct, frozen=True, forbid_unknown_fields=True):
    """The last finished record of each partition. Without offsets, all delivered records are committed."""

    offsets: Annotated[list[PartitionOffset], _LIMITED] | None = None


class CommittedOffsets(Struct, frozen=True):
    """The next offset of each partition that has a commit."""

    offsets: list[PartitionOffset]


class NewPositions(Struct, frozen=True, forbid_unknown_fields=True):
    """The next records to read."""

    offsets: Annotated[list[PartitionOffset], _LIMITED] | None = None
    timestamps: Annotated[list[PartitionTime], _LIMITED] | None = None


class RecordsQuery(Struct, frozen=True):
    """The parameters of a read."""

    timeout: Annotated[int, Meta(description="Milliseconds, up to consumer.request.timeout.ms.")] = -1
    max_bytes: Annotated[int, Meta(description="Of keys and values. The first record may be larger.")] = -1


class ConsumedRecord(Struct, frozen=True, omit_defaults=True):
    """A record. Key and value are base64 in the binary format, and JSON in all other formats."""

    topic: str
    key: msgspec.Raw
    value: msgspec.Raw
    partition: int
    offset: int
    key_format: Annotated[
        Literal["string", "binary"] | None,
        Meta(description="Only for a key that is not in the instance's format. binary is base64."),
    ] = None
