"""The result of one node's examination, as the voter that makes the plan gets it."""

from uuid import UUID

import msgspec

from kraft.server.takeover.kept_retention import BrokerRetention
from kraft.server.takeover.logs import KafkaLog
from kraft.server.takeover.metadata_log import MetadataCopy
from metadata.records import Endpoint, PeerEndpoint


class OfferedLog(msgspec.Struct, frozen=True, array_like=True):
    """The outline of a `KafkaLog`."""

    topic: str
    partition: int
    topic_id: UUID | None
    start: int
    end: int
    last_epoch: int
    is_compacted: bool
    """Whether anything shows that the log was ever compacted."""
    first_gap: int | None
    """The first offset that is missing between two segments."""

    @classmethod
    def of(cls, log: KafkaLog) -> OfferedLog:
        return cls(
            topic=log.topic,
            partition=log.partition,
            topic_id=log.topic_id,
            start=log.start,
            end=log.end,
            last_epoch=log.last_epoch,
            is_compacted=log.is_compacted,
            first_gap=next((max(gap.start, log.start) for gap in log.gaps if gap.stop > log.start), None),
        )


class Offer(msgspec.Struct, frozen=True):
    """A node's logs and addresses. Only a broker has `endpoints` and `retention`."""

    node_id: int
    fingerprint: str
    """Changes when Kafka runs on the node's directories."""
    logs: tuple[OfferedLog, ...]
    copy: MetadataCopy | None
    node_endpoint: PeerEndpoint
    endpoints: tuple[Endpoint, ...] = ()
    rack: str | None = None
    retention: BrokerRetention | None = None
