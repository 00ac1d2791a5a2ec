"""The plan of a takeover: whose metadata count, which replicas may lead, and which settings stay."""

from uuid import UUID

import pytest
from msgspec.structs import replace

from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.takeover.kept_retention import BrokerRetention
from kraft.server.takeover.metadata_log import MetadataCopy
from kraft.server.takeover.model import KafkaMetadata, KafkaPartition, KafkaTopic, TakeoverError
from kraft.server.takeover.offers import Offer, OfferedLog
from kraft.server.takeover.planning import Plan, best_copy, check_voters, make_plan, needed_nodes
from metadata.image import MetadataImage
from metadata.invariants import image_violations
from metadata.records import (
    ClientQuotaRecord,
    ConfigRecord,
    ConfigResourceType,
    Endpoint,
    PeerEndpoint,
    QuotaEntityPart,
)
from metadata.snapshot import decode_snapshot

TOPIC_ID = UUID(int=77)
PARTITION = KafkaPartition(replicas=(1, 2, 3), isr=(1, 2, 3), leader=2, leader_epoch=5)
LOG = OfferedLog("t", 0, TOPIC_ID, start=0, end=100, last_epoch=5, is_compacted=False, first_gap=None)
ALL_LOGS = {1: LOG, 2: LOG, 3: LOG}


def offer(node_id: int, log: OfferedLog | None = None, copy: MetadataCopy | None = None) -> Offer:
    endpoints = (Endpoint("PLAINTEXT", "host", 9092),)
    return Offer(node_id, "", (log,) if log else (), copy, PeerEndpoint("host", 9093), endpoints)


def kafka(partition: KafkaPartition = PARTITION) -> KafkaMetadata:
    return KafkaMetadata("cluster", (KafkaTopic("t", TOPIC_ID, {0: partition}),))


def planned(metadata: KafkaMetadata, logs: dict = ALL_LOGS) -> tuple[Plan, MetadataImage]:
    plan = make_plan(metadata, {each: offer(each, log) for each, log in logs.items()}, {}, UUID(int=9))
    image = decode_snapshot(plan.snapshot)
    assert not image_violations(image)
    return plan, image


def with_settings(settings: dict[str, str], kind=ConfigResourceType.TOPIC, name="t") -> KafkaMetadata:
    return replace(kafka(), configs=tuple(ConfigRecord(kind, name, *each) for each in settings.items()))


def test_the_metadata_are_those_of_the_voter_that_raft_would_elect() -> None:
    positions = {1: (3, 900), 2: (4, 500), 3: (4, 400), 4: (5, 999)}
    offers = {each: offer(each, copy=MetadataCopy(kafka(), at, (1, 2, 3))) for each, at in positions.items()}
    assert best_copy(offers) is offers[2].copy


def test_a_takeover_needs_all_voters_and_all_brokers_with_replicas() -> None:
    assert needed_nodes(MetadataCopy(kafka(), voters=(7, 8)), [7, 9]) == {1, 2, 3, 7, 8, 9}


@pytest.mark.parametrize(
    ("voters", "without", "refusal"),
    [([1], [], "List all of them"), ([1, 2, 3], [2, 3], "no majority"), ([1, 2], [3], None)],
)
def test_a_majority_of_kafkas_voters_must_take_part(voters, without, refusal) -> None:
    copy = MetadataCopy(kafka(), voters=(1, 2, 3))
    if refusal is None:
        check_voters(copy, voters, without)
    else:
        with pytest.raises(TakeoverError, match=refusal):
            check_voters(copy, voters, without)


@pytest.mark.parametrize(
    ("partition", "logs", "eligible"),
    [
        (PARTITION, ALL_LOGS, (1, 2, 3)),
        (PARTITION, {**ALL_LOGS, 1: replace(LOG, end=99)}, (2, 3)),
        (replace(PARTITION, isr=(2,)), {**ALL_LOGS, 3: replace(LOG, end=200, last_epoch=4)}, (2,)),
        (replace(PARTITION, isr=(), leader=-1, eligible=(3,)), ALL_LOGS, (3,)),
        (replace(PARTITION, isr=(), leader=-1, last_known_eligible=(1,)), ALL_LOGS, (1,)),
        (PARTITION, {1: LOG, 3: LOG}, (1, 3)),
        (replace(PARTITION, isr=(2, 3)), {1: LOG, 2: None}, (3,)),
        (replace(PARTITION, isr=(2,)), {1: LOG, 3: LOG}, (2,)),
        (PARTITION, {**ALL_LOGS, 2: replace(LOG, topic_id=UUID(int=1), end=900, last_epoch=9)}, (1, 3)),
    ],
)
def test_the_longest_of_the_complete_logs_are_eligible(partition, logs, eligible) -> None:
    (first,) = planned(kafka(partition), logs)[1].topics.by_name["t"].partitions
    assert (first.elr, first.isr, first.leader_epoch) == (eligible, (), 6)
    assert first.former_isr[0].broker_id in eligible


@pytest.mark.parametrize(
    ("logs", "refusal"),
    [
        ({**ALL_LOGS, 3: replace(LOG, last_epoch=6)}, "on node 3 has the leader epoch 6"),
        (dict.fromkeys(ALL_LOGS), "log is missing on node 2"),
        ({**ALL_LOGS, 2: None}, "log is missing on node 2"),
    ],
)
def test_logs_must_fit_the_metadata(logs, refusal) -> None:
    with pytest.raises(TakeoverError, match=refusal):
        planned(kafka(replace(PARTITION, isr=(2,))), logs)


def test_a_gap_is_damage_only_if_another_replica_has_its_records() -> None:
    gap = replace(LOG, first_gap=40)
    assert planned(kafka(), {**ALL_LOGS, 1: gap})[0].with_lost_segments == {(1, "t", 0)}
    for other in (gap, replace(LOG, is_compacted=True), replace(LOG, start=50)):
        assert not planned(kafka(), {1: gap, 2: other, 3: other})[0].with_lost_segments


@pytest.mark.parametrize(
    ("settings", "kept"),
    [
        ({"retention.ms": "5", "message.format.version": "2.8-IV1"}, {"retention.ms": "5"}),
        ({"segment.bytes": "1000"}, {"segment.bytes": "1048576"}),
        ({"retention.ms": "-7"}, {"cleanup.policy": ""}),
        ({"cleanup.policy": "archive", "retention.ms": "5"}, {"cleanup.policy": "", "retention.ms": "5"}),
        ({"vendor.retention.hold": "true", "cleanup.policy": "delete"}, {"cleanup.policy": ""}),
    ],
)
def test_a_setting_that_is_dropped_is_named_and_deletes_nothing(settings, kept) -> None:
    plan, image = planned(with_settings(settings))
    assert dict(image.configs.topic("t")) == kept
    assert any(name in plan.dropped[0] for name in settings)


@pytest.mark.parametrize(
    ("metadata", "refusal"),
    [
        (with_settings({"remote.storage.enable": "true"}), "is tiered"),
        (with_settings({"message.format.version": "0.10.2-IV0"}), "before Kafka 0.11"),
        (with_settings({"log.retention.ms": "x"}, ConfigResourceType.BROKER, ""), "might be deleted"),
    ],
)
def test_some_settings_prevent_the_takeover(metadata, refusal) -> None:
    with pytest.raises(TakeoverError, match=refusal):
        planned(metadata)


def test_an_unknown_quota_is_dropped() -> None:
    user = (QuotaEntityPart("user", "ann"),)
    quotas = ClientQuotaRecord(user, "producer_byte_rate", 9), ClientQuotaRecord(user, "vendor_rate", 1)
    plan, image = planned(replace(kafka(), quotas=quotas))
    assert dict(image.client_quotas[user]) == {"producer_byte_rate": 9}
    assert "vendor_rate of user ann" in plan.dropped[0]


HOUR_MS = 3_600_000
WEEK_MS = 168 * HOUR_MS
FOR_GOOD = {"log.retention.ms": "-1"}
COMPACT = {"log.cleanup.policy": "compact"}


@pytest.mark.parametrize(
    ("at_takeover", "later", "expected"),
    [
        ([FOR_GOOD] * 3, {}, (-1, "delete")),
        ([{"log.retention.hours": "200"}, {"log.retention.hours": "300"}, {}], {}, (300 * HOUR_MS, "delete")),
        ([{"log.retention.hours": "200"}, FOR_GOOD, {}], {}, (-1, "delete")),
        ([{"log.retention.hours": "1", "log.cleanup.policy": "compact,delete"}] * 3, {}, (WEEK_MS, "delete")),
        ([COMPACT] * 3, {}, (WEEK_MS, "compact")),
        ([COMPACT, {}, {}], {}, (WEEK_MS, "")),
        ([FOR_GOOD | COMPACT] * 3, {"log.retention.hours": "1"}, (HOUR_MS, "compact")),
        ([FOR_GOOD | COMPACT] * 3, {"log.cleanup.policy": "delete"}, (-1, "delete")),
    ],
)
def test_the_retention_of_the_takeover_holds_where_nothing_else_is_set(at_takeover, later, expected) -> None:
    offers = {
        node_id: replace(offer(node_id, LOG), retention=BrokerRetention.of(static))
        for node_id, static in enumerate(at_takeover, 1)
    }
    image = decode_snapshot(make_plan(kafka(), offers, {}, UUID(int=9)).snapshot)
    config = BrokerConfiguration(4, later).log_config(image, "t")
    assert (config.retention_ms, config.cleanup_policy) == expected
