"""A producer adds partitions to its transaction before the coordinator knows them."""

import asyncio
from types import SimpleNamespace
from typing import Any
from uuid import UUID

import pytest

from coordinator.transaction.commands import AddPartitions
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.messages import request_class
from kraft.server.broker.handlers.transactions import add_partitions_to_txn
from kraft.server.broker.handlers.transactions.add_partitions_to_txn import AddPartitionsToTxnHandler
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.stepping.later import Later
from metadata.image import EMPTY_IMAGE, MetadataImage, PartitionImage, TopicImage, TopicsImage

NEW = TopicImage("new", UUID(int=1), (PartitionImage((1,), (1,), 1, 1, 1),))
TOPICS = TopicsImage.of([NEW])


class Coordinator:
    """Adds everything."""

    def add_partitions(self, command: AddPartitions) -> Later[None]:
        assert command.partitions == {("new", 0)}
        return Later.of(None)


def begin(metadata: MetadataCache, replicas: Any) -> asyncio.Future[Any]:
    make = request_class(ApiKey.ADD_PARTITIONS_TO_TXN)
    topic = make.AddPartitionsToTxnTopic(name="new", partitions=[0])
    message = make(
        v3_and_below_transactional_id="copier",
        v3_and_below_producer_id=7,
        v3_and_below_producer_epoch=0,
        v3_and_below_topics=[topic],
    )
    transactions = SimpleNamespace(coordinator=Coordinator())
    context: Any = SimpleNamespace(metadata=metadata, replicas=replicas, transactions=transactions)
    request: Any = SimpleNamespace(version=3)
    return asyncio.ensure_future(AddPartitionsToTxnHandler(context)(request, message))


def code_of(response: Any) -> int:
    code: int = response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    return code


async def test_the_metadata_of_a_new_partition_are_waited_for() -> None:
    metadata = MetadataCache()
    replicas = SimpleNamespace(topics=EMPTY_IMAGE.topics)
    response = begin(metadata, replicas)
    await asyncio.sleep(0)
    replicas.topics = TOPICS
    metadata.publish(MetadataImage(topics=TOPICS))
    assert code_of(await response) == ErrorCode.NONE


async def test_a_partition_whose_log_is_not_open_here_exists() -> None:
    response = begin(MetadataCache(), SimpleNamespace(topics=TOPICS))
    assert code_of(await response) == ErrorCode.NONE


async def test_a_partition_whose_metadata_never_arrive_is_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(add_partitions_to_txn, "METADATA_TIMEOUT", 0.01)
    response = begin(MetadataCache(), SimpleNamespace(topics=EMPTY_IMAGE.topics))
    assert code_of(await response) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
