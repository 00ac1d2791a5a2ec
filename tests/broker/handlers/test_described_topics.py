"""An unchanged topic is encoded once for all Metadata responses."""

from typing import Any
from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.apis import APIS, ApiKey
from kafkawire.encoded_topics import with_operations
from kafkawire.errors import ErrorCode
from kafkawire.messages import encode_response
from kafkawire.protocol.cluster.metadata import MetadataResponse
from kafkawire.steps import Steps, advance
from kraft.client.admin import Admin
from kraft.server.broker.handlers.cluster import described_topics
from kraft.server.broker.handlers.cluster.described_topics import BrokerStates, DescribedTopics
from metadata.image import PartitionImage, TopicImage, TopicsImage
from tests.broker.handlers.test_fetch_coalescing import TOPIC, Scene
from tests.broker.handlers.test_fetch_coalescing import scene as scene  # noqa: PLC0414 - a fixture

Topic = MetadataResponse.MetadataResponseTopic
WIDE = TopicImage("wide", UUID(int=7), (PartitionImage((1, 2), (2,), 2, 5, 9),) * 300)
HEALTHY = BrokerStates(frozenset({1, 2}))


def finished(steps: Steps[Any]) -> Any:
    while (done := advance(steps)) is None:
        pass
    return done.result


@pytest.fixture
def built(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The index of each partition that is described."""
    indexes = []
    describe = described_topics._describe

    def counted(index: int, *others: Any) -> Any:
        indexes.append(index)
        return describe(index, *others)

    monkeypatch.setattr(described_topics, "_describe", counted)
    return indexes


@pytest.mark.parametrize("version", range(APIS[ApiKey.METADATA].max_version + 1))
def test_a_shared_topic_has_the_bytes_of_a_plain_one(version: int) -> None:
    def frame(topic: Topic) -> bytes:
        return encode_response(ApiKey.METADATA, version, 1, MetadataResponse(topics=[topic, Topic(3, "no")]))

    partitions = [Topic.MetadataResponsePartition(0, index, 2, 5, [1, 2], [2]) for index in range(300)]
    plain = Topic(0, WIDE.name, WIDE.topic_id, False, partitions)
    shared = finished(DescribedTopics(HEALTHY).of(WIDE).encode(version))
    if version >= 8:
        expected = frame(replace(plain, authorized_operations={3, 8}))
        assert frame(with_operations(shared, version, {3, 8})) == expected
    assert frame(shared) == frame(plain)


@pytest.mark.parametrize(
    ("version", "error"), [(5, ErrorCode.LEADER_NOT_AVAILABLE), (6, ErrorCode.LISTENER_NOT_FOUND)]
)
def test_a_leader_without_the_clients_listener_is_not_named(version: int, error: ErrorCode) -> None:
    partitions = [Topic.MetadataResponsePartition(error, n, -1, 5, [1, 2], [2], [2]) for n in range(300)]
    expected = Topic(0, WIDE.name, WIDE.topic_id, False, partitions)
    topics = DescribedTopics(HEALTHY).under(HEALTHY._replace(without_listener=frozenset({2})))
    frames = [
        encode_response(ApiKey.METADATA, version, 1, MetadataResponse(topics=[topic]))
        for topic in (expected, finished(topics.of(WIDE).encode(version)))
    ]
    assert frames[0] == frames[1]


def test_concurrent_requests_share_the_work_of_one_that_is_abandoned(built: list[int]) -> None:
    topics = DescribedTopics(HEALTHY)
    first, *others = [topics.of(WIDE).encode(12) for _ in range(3)]
    for each in (first, *others):
        assert advance(each) is None
    first.close()
    assert finished(others[0]) is finished(others[1])
    assert built == list(range(300))


def test_changed_and_deleted_topics_are_forgotten() -> None:
    topics = DescribedTopics(HEALTHY)
    moved = replace(WIDE, partitions=(PartitionImage((1,), (1,), 1, 6, 9),))
    assert [topics.of(each).leaders for each in (WIDE, moved)] == [(2,), (1,)]
    before = topics.of(moved)
    topics.trim(TopicsImage())
    assert topics.of(moved) is not before


async def test_a_broker_describes_only_the_topic_that_changed(scene: Scene, built: list[int]) -> None:
    await Admin(scene.client).create_topic("other", partitions=3, replication_factor=1)
    for _ in range(5):
        await scene.client.refresh([TOPIC, "other"])
    assert built == [0, 1, 2]
