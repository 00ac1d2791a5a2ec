"""Apache Kafka's metadata, as the readers of its metadata log and of its ZooKeeper both return them.

A reader reports what Kafka has stored, and judges nothing: `planning` decides what is kept.
"""

from collections.abc import Mapping
from uuid import UUID

import msgspec

from kafkawire.access.acls import Acl
from metadata.records import ClientQuotaRecord, ConfigRecord, UserScramCredentialRecord


class TakeoverError(Exception):
    """Prevents a takeover. The message is one line with the cause and the remedy."""


class KafkaRunsError(TakeoverError):
    """Kafka has not stopped yet."""


class KafkaPartition(msgspec.Struct, frozen=True):
    """A partition's state at Kafka's stop. A partition that never had a leader has an empty `isr`."""

    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    leader: int
    """-1 without a leader."""
    leader_epoch: int
    adding: tuple[int, ...] = ()
    removing: tuple[int, ...] = ()
    eligible: tuple[int, ...] = ()
    """The eligible leader replicas (KIP-966)."""
    last_known_eligible: tuple[int, ...] = ()


class KafkaTopic(msgspec.Struct, frozen=True):
    """A topic, with its partitions by number. Topics from before Kafka 2.8 may lack an id."""

    name: str
    topic_id: UUID | None
    partitions: Mapping[int, KafkaPartition]


class KafkaMetadata(msgspec.Struct, frozen=True):
    """All that a takeover needs to know of Kafka's cluster. Deleted topics are left out."""

    cluster_id: str
    topics: tuple[KafkaTopic, ...] = ()
    configs: tuple[ConfigRecord, ...] = ()
    """Each setting that has a value, unchecked. The default of all brokers has the resource name ""."""
    acls: tuple[Acl, ...] = ()
    users: tuple[UserScramCredentialRecord, ...] = ()
    quotas: tuple[ClientQuotaRecord, ...] = ()
    """The parts of each entity are sorted by their type."""
    next_producer_id: int = 0
    """Kafka has given out no id from this one on."""
    running_brokers: tuple[int, ...] = ()
    """The brokers that still have a session in ZooKeeper."""
    allows_streams_groups: bool = False
    dropped: tuple[str, ...] = ()
    """A phrase for each thing that the model has no place for, such as "2 delegation tokens"."""
