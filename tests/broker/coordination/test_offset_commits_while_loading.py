"""Errors returned to transactional producers of each version while a coordinator loads."""

from types import SimpleNamespace
from typing import Any, cast
from uuid import UUID

import pytest

from kafkawire.apis import APIS, ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.messages import request_class
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.transactions.txn_offset_commit import TxnOffsetCommitHandler
from kraft.server.broker.network.dispatch import Request
from kraft.server.stepping.turns import Turns

_API = APIS[ApiKey.TXN_OFFSET_COMMIT]


class Loading:
    """A broker that leads the group's partition and is still reading it."""

    def __init__(self) -> None:
        topic = SimpleNamespace(name="t", partition=lambda index: index)
        self.topics = SimpleNamespace(get={"t": topic}.get, by_id={UUID(int=1): topic})
        self.turns = Turns(lambda: 0.0)
        self.replicas = self
        self.groups = self
        self.transactions = SimpleNamespace(verification=self)

    def get(self, topic: str, index: int) -> object:
        return (topic, index)

    def partition_of(self, group_id: str) -> int:
        return len(group_id)

    def begin(self, partition: object, producer: object) -> None:
        """The producer's transaction is open."""

    async def submit(self, group_id: str, decide: object) -> None:
        del group_id, decide
        raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)


@pytest.mark.parametrize("version", range(_API.min_version, _API.max_version + 1))
async def test_only_versions_that_know_the_loading_error_get_it(version: int) -> None:
    make = request_class(ApiKey.TXN_OFFSET_COMMIT)
    topic = make.TxnOffsetCommitRequestTopic
    part = topic.TxnOffsetCommitRequestPartition(
        partition_index=0, committed_offset=1, committed_leader_epoch=-1, committed_metadata=None
    )
    message = make(
        transactional_id="pay",
        group_id="g",
        producer_id=1,
        producer_epoch=0,
        generation_id_or_member_epoch=-1,
        member_id="",
        group_instance_id=None,
        topics=[topic(name="t", topic_id=UUID(int=1), partitions=[part])],
    )
    handler = TxnOffsetCommitHandler(cast("BrokerContext", Loading()))
    request = cast("Request", SimpleNamespace(version=version))
    response: Any = await handler(request, message)
    expected = ErrorCode.COORDINATOR_NOT_AVAILABLE if version < 2 else ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert response.topics[0].partitions[0].error_code == expected
