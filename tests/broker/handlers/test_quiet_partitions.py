"""A wide fetch session reads only the partitions that changed, and misses no change."""

import random
from collections.abc import Sequence
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition
from kafkawire.frequent.fetch_client import FetchResponse
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest
from kafkawire.protocol.security.create_acls import CreateAclsRequest
from kafkawire.protocol.topics.create_partitions import CreatePartitionsRequest
from kraft.server.broker.handlers.records.fetch import MANY_PARTITIONS
from replication.partition import LocalReplica
from tests.broker.handlers.test_fetch_coalescing import OTHER_HOST, TOPIC, Reader, Scene, offsets, request
from tests.broker.handlers.test_fetch_coalescing import scene as scene  # noqa: PLC0414 - a fixture
from tests.waiting import until

ALL = range(MANY_PARTITIONS + 20)


class Consumer:
    """The client of a session of all partitions."""

    def __init__(self, reader: Reader, session_id: int) -> None:
        self.reader = reader
        self.session_id = session_id
        self._epoch = 0

    def next(self, offset: int = 0, partitions: Sequence[int] = (), **fields: Any) -> Any:
        self._epoch += 1
        return request(offset, partitions, session_id=self.session_id, session_epoch=self._epoch, **fields)

    async def look(self, offset: int = 0, partitions: Sequence[int] = (), **fields: Any) -> FetchResponse:
        return await self.reader.fetch(self.next(offset, partitions, max_wait_ms=0, **fields))


def errors(response: FetchResponse) -> list[int]:
    return [each.error_code for each in response.results if each.error_code]


@pytest.fixture
async def consumer(scene: Scene) -> Consumer:
    grown = CreatePartitionsRequest.CreatePartitionsTopic(TOPIC, len(ALL), None)
    await scene.client.call_any(ApiKey.CREATE_PARTITIONS, CreatePartitionsRequest([grown], 30_000))
    reader = await scene.reader()
    await until(lambda: reader.fetch(request(0, ALL, max_wait_ms=0)), lambda response: not errors(response))
    return Consumer(reader, (await reader.fetch(request(0, ALL, max_wait_ms=0, session_epoch=0))).session_id)


async def test_a_record_costs_the_reads_of_one_partition(scene: Scene, consumer: Consumer) -> None:
    reads = []
    for index in range(1, 10):
        scene.calls.clear()
        await consumer.reader.start(consumer.next(1, [index - 1] if index > 1 else []))
        await scene.append(index)
        assert [each.partition for each in (await consumer.reader.response()).results] == [index]
        reads.append(scene.calls["read"])
    assert sorted(reads)[-3] <= 3, "only new metadata make a fetch read all partitions"


async def test_no_record_is_missed_or_repeated(scene: Scene, consumer: Consumer) -> None:
    """Appends come before and during fetches, responses are too small, and partitions leave and return."""
    chance = random.Random(1)
    ends = [0] * len(ALL)
    positions = [0] * len(ALL)
    moved: set[int] = set()

    def following() -> Any:
        parts = [FetchPartition(TOPIC, each, -1, positions[each], -1, -1, 1000) for each in moved]
        moved.clear()
        return consumer.next(max_bytes=chance.choice([1, 1000, 1 << 20]))._replace(partitions=parts)

    for _ in range(40):
        if chance.random() < 0.3:
            paused = chance.sample(ALL, chance.choice([1, len(ALL) - 2]))
            await consumer.look(forgotten=[(TOPIC, each) for each in paused])
            moved.update(paused)
        if is_waiting := chance.random() < 0.6:
            await consumer.reader.start(following())
        written = chance.sample(ALL, chance.choice([1, 1, 5, len(ALL)]))
        await scene.append(*written)
        for each in written:
            ends[each] += 1
        while positions != ends:
            response = await (
                consumer.reader.response() if is_waiting else consumer.reader.fetch(following())
            )
            is_waiting = False
            for result in response.results:
                for offset in offsets(response._replace(results=[result])):
                    assert offset == positions[result.partition]
                    positions[result.partition] += 1
                    moved.add(result.partition)


async def test_a_new_log_start_and_a_wrong_offset_are_reported(scene: Scene, consumer: Consumer) -> None:
    await scene.append(7)
    await consumer.look(1, [7])
    assert not (await consumer.look()).results
    topic = DeleteRecordsRequest.DeleteRecordsTopic
    deletion = DeleteRecordsRequest([topic(TOPIC, [topic.DeleteRecordsPartition(7, 1)])], 30_000)
    await scene.client.call_any(ApiKey.DELETE_RECORDS, deletion)
    assert [(each.partition, each.log_start_offset) for each in (await consumer.look()).results] == [(7, 1)]
    assert errors(await consumer.look(5, [8])) == [ErrorCode.OFFSET_OUT_OF_RANGE]
    assert errors(await consumer.look()) == [ErrorCode.OFFSET_OUT_OF_RANGE]


async def test_rights_follow_the_acls_and_the_address(scene: Scene, consumer: Consumer) -> None:
    allowed = consumer.reader
    denied = await scene.reader(host=OTHER_HOST)
    consumer.reader = denied
    assert not (await consumer.look()).results
    topic = 2
    literal = 3
    everything = 2
    read = 3
    deny = 2
    allow = 3
    acls = [
        CreateAclsRequest.AclCreation(topic, TOPIC, literal, "User:*", *rule)
        for rule in (("*", everything, allow), (OTHER_HOST, read, deny))
    ]
    await scene.client.call_any(ApiKey.CREATE_ACLS, CreateAclsRequest(acls))
    await until(lambda: denied.fetch(request(max_wait_ms=0)), errors)
    for consumer.reader in (denied, allowed, allowed, denied):
        refused = [ErrorCode.TOPIC_AUTHORIZATION_FAILED] * len(ALL) if consumer.reader is denied else []
        assert errors(await consumer.look()) == refused


async def test_a_lost_leadership_or_session_ends_the_wait(
    scene: Scene, consumer: Consumer, monkeypatch: pytest.MonkeyPatch
) -> None:
    watched = {}
    read = LocalReplica.read

    def noting(replica: LocalReplica, *arguments: Any, **keywords: Any) -> Any:
        watched[replica.index] = replica
        return read(replica, *arguments, **keywords)

    monkeypatch.setattr(LocalReplica, "read", noting)
    await consumer.look(0, ALL)
    await consumer.reader.start(consumer.next())
    watched[3].close()
    assert errors(await consumer.reader.response()) == [ErrorCode.NOT_LEADER_OR_FOLLOWER]
    await consumer.reader.start(consumer.next(forgotten=[(TOPIC, 3)]))
    await (await scene.reader()).fetch(request(0, (), session_id=consumer.session_id))
    assert not (await consumer.reader.response()).results
    await until(lambda: not any(each.watchers for each in watched.values()))
