"""Turns the offers of all nodes into the plan of a takeover. Reads no file, and has no clock."""

from collections.abc import Collection, Iterator, Mapping
from typing import Final
from uuid import UUID, uuid5

import msgspec
from msgspec.structs import replace

from kraft.server.quorum.identity import listed
from kraft.server.takeover.kept_retention import kept_retention
from kraft.server.takeover.metadata_log import MetadataCopy
from kraft.server.takeover.model import KafkaMetadata, KafkaTopic, TakeoverError
from kraft.server.takeover.offers import Offer, OfferedLog
from kraft.server.takeover.partitions import check_copies, first_state, with_lost_segments
from kraft.server.takeover.settings import SettingsFilter
from metadata.configs.takeover_keys import WITHOUT_NODES
from metadata.controller.decision import ControllerConfig, View
from metadata.image import EMPTY_IMAGE
from metadata.levels import BROKER_FEATURES, CLUSTER_VERSION, NEWEST_LEVEL
from metadata.records import (
    AccessControlEntryRecord,
    FeatureLevelRecord,
    MetadataIdRecord,
    MetadataRecord,
    ProducerIdsRecord,
    RegisterBrokerRecord,
    TopicOrigin,
    TopicRecord,
)
from metadata.replay import replay
from metadata.snapshot import encode_snapshot

_PRODUCER_ID_MARGIN: Final = 1000
"""Kafka before 3.3 has stored the last id of a block, and not the first id after it."""

_LogsByName = Mapping[tuple[str, int], Mapping[int, OfferedLog]]


class Plan(msgspec.Struct, frozen=True):
    """The start of the new cluster. All nodes follow the same plan."""

    snapshot: bytes
    """The encoded metadata."""
    fingerprints: Mapping[int, str]
    """The nodes that have taken part, each with the state of Kafka's files."""
    with_lost_segments: frozenset[tuple[int, str, int]]
    """Node, topic and partition of each log whose gaps are damage."""
    dropped: tuple[str, ...]


def best_copy(offers: Mapping[int, Offer]) -> MetadataCopy | None:
    """The metadata of the most advanced voter, or those of ZooKeeper."""
    copies = {node_id: offer.copy for node_id, offer in offers.items() if offer.copy is not None}
    of_voters = [copy for node_id, copy in copies.items() if node_id in copy.voters or not copy.voters]
    return max(of_voters or copies.values(), key=lambda copy: copy.position, default=None)


def needed_nodes(copy: MetadataCopy | None, voters: Collection[int]) -> set[int]:
    """The new `voters`, Kafka's voters, and the brokers with a replica."""
    if copy is None:
        return set(voters)
    partitions = (partition for topic in copy.metadata.topics for partition in topic.partitions.values())
    return {*voters, *copy.voters, *(node_id for partition in partitions for node_id in partition.replicas)}


def check_voters(copy: MetadataCopy, voters: Collection[int], without: Collection[int]) -> None:
    """Raise TakeoverError unless the nodes that take part are sure to have Kafka's committed metadata."""
    present = set(copy.voters).difference(without)
    if copy.voters and 2 * len(present) <= len(copy.voters):
        raise TakeoverError(
            f"{WITHOUT_NODES} leaves no majority of Kafka's voters {listed(copy.voters)}, so topics and "
            "settings might be missing. Bring back more of these nodes."
        )
    if not present <= set(voters):
        raise TakeoverError(
            f"Kafka's voters are {listed(copy.voters)}, and this node knows only {listed(voters)}. "
            "List all of them in controller.quorum.voters, on each node."
        )


def make_plan(
    kafka: KafkaMetadata, offers: Mapping[int, Offer], static: Mapping[str, str], metadata_id: UUID
) -> Plan:
    """`static` has the planning node's settings, and `metadata_id` is random. Raises TakeoverError."""
    logs: dict[tuple[str, int], dict[int, OfferedLog]] = {}
    for offer in offers.values():
        for log in offer.logs:
            logs.setdefault((log.topic, log.partition), {})[offer.node_id] = log
    records: list[MetadataRecord] = [
        MetadataIdRecord(metadata_id),
        FeatureLevelRecord(CLUSTER_VERSION, NEWEST_LEVEL),
    ]
    for offer in offers.values():
        if offer.endpoints:
            records.append(_registration(offer, len(records), metadata_id))
    damaged: set[tuple[int, str, int]] = set()
    for topic in kafka.topics:
        topic_id = topic.topic_id or uuid5(metadata_id, topic.name)
        records += _topic_records(topic, topic_id, logs, offers, damaged)
    image = replay(EMPTY_IMAGE, records, 0)
    view = View(ControllerConfig.from_settings(kafka.cluster_id, static), image)
    settings = SettingsFilter(view, needed_nodes(MetadataCopy(kafka), offers))
    settings.add_configs(kafka.configs)
    settings.add_quotas(kafka.quotas)
    records = [*settings.records, *kafka.users, *map(AccessControlEntryRecord, dict.fromkeys(kafka.acls))]
    records += kept_retention([offer.retention for offer in offers.values() if offer.retention])
    if kafka.next_producer_id:
        records.append(ProducerIdsRecord(-1, -1, kafka.next_producer_id + _PRODUCER_ID_MARGIN))
    return Plan(
        encode_snapshot(replay(image, records, image.next_offset)),
        {node_id: offer.fingerprint for node_id, offer in offers.items()},
        frozenset(damaged),
        (*kafka.dropped, *settings.dropped),
    )


def _registration(offer: Offer, epoch: int, metadata_id: UUID) -> RegisterBrokerRecord:
    """Stands for Kafka's broker. Elections wait only for registered brokers, and trust their clean stops."""
    incarnation = uuid5(metadata_id, f"broker {offer.node_id}")
    record = RegisterBrokerRecord(offer.node_id, incarnation, epoch, offer.endpoints, offer.node_endpoint)
    return replace(record, rack=offer.rack, features=BROKER_FEATURES)


def _topic_records(
    topic: KafkaTopic,
    topic_id: UUID,
    logs: _LogsByName,
    offers: Mapping[int, Offer],
    damaged: set[tuple[int, str, int]],
) -> Iterator[MetadataRecord]:
    if sorted(topic.partitions) != list(range(len(topic.partitions) or 1)):
        raise TakeoverError(
            f"the topic {topic.name} lacks partitions in Kafka's metadata. Start Kafka, and delete the topic."
        )
    yield TopicRecord(topic.name, topic_id, TopicOrigin.NAMED, default_min_isr=1)  # as under Kafka
    for number, partition in sorted(topic.partitions.items()):
        copies = {
            node_id: log
            for node_id, log in logs.get((topic.name, number), {}).items()
            if node_id in partition.replicas and log.topic_id in (None, topic_id)
        }
        absent = [node_id for node_id in partition.replicas if node_id not in offers]
        check_copies(f"{topic.name}-{number}", partition, copies, absent)
        damaged.update((node_id, topic.name, number) for node_id in with_lost_segments(partition, copies))
        yield first_state(topic_id, number, partition, copies, absent)
