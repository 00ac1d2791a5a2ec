"""A reader logs each move of its position past records that it has not handed out."""

import asyncio
import logging

import pytest

import kraft
from kafkawire.apis import ApiKey
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest
from kraft.sdk.reading.whole_topic import read_whole
from tests.sdk.reading.steps import Numbers, take
from tests.waiting import PATIENCE


async def delete_before(topic: Numbers, offset: int) -> None:
    kind = DeleteRecordsRequest.DeleteRecordsTopic
    wanted = kind(name=topic.name, partitions=[kind.DeleteRecordsPartition(partition_index=0, offset=offset)])
    request = DeleteRecordsRequest(topics=[wanted], timeout_ms=30_000)
    response = await topic.runtime.cluster.call_any(ApiKey.DELETE_RECORDS, request)
    assert response.topics[0].partitions[0].low_watermark == offset


@pytest.mark.parametrize(("reset", "offset"), [("earliest", 7), ("latest", 10)])
async def test_deleted_records_are_skipped_with_a_warning(numbers: Numbers, reset, offset, caplog) -> None:
    async with numbers.read(group=numbers.name) as records:
        await take(records, 1)
    await delete_before(numbers, 7)
    async with (
        numbers.read(group=numbers.name, auto_offset_reset=reset) as records,
        asyncio.timeout(PATIENCE),
    ):
        while records.positions.get(kraft.TopicPartition(numbers.name, 0), 0) < offset:
            await records.poll(0.01, 0)
    warnings = [each.message for each in caplog.records if each.levelno == logging.WARNING]
    assert warnings == [
        f"{numbers.name}-0 jumps from offset 1 to {offset}: the records in between are skipped"
    ]


async def test_a_group_without_an_offset_logs_its_start(numbers: Numbers, caplog) -> None:
    caplog.set_level(logging.INFO, "kraft")
    async with numbers.read(group=numbers.name, auto_offset_reset="latest") as records:
        await records.assigned()
    assert f"no offset for {numbers.name}-0, so reading starts at offset 10" in caplog.text


async def test_a_deleted_topic_is_logged(numbers: Numbers, caplog) -> None:
    async with numbers.read(wait_for_topics=True) as records, asyncio.timeout(PATIENCE):
        await take(records, 1)
        await numbers.delete()
        while records.assignment:
            await records.poll(0.05)
    assert f"topic {numbers.name} was deleted: its unread records are gone" in caplog.text


async def test_a_whole_topic_has_no_hole(bootstrap: str, name: str) -> None:
    def take_and_delete(_batch: object) -> None:
        with kraft.sync.connect(bootstrap) as other:
            other._loop.call(delete_before, other.topic(name).twin, 19)

    async with kraft.connect(bootstrap, max_partition_fetch_bytes=1, fetch_max_bytes=1) as k:
        topic = k.topic(name, value=int)
        await topic.create(partitions=1)
        for number in range(20):
            await topic.send(number)
        with pytest.raises(kraft.KafkaError, match=f"{name}-0 has lost records during the read"):
            await read_whole(topic, take_and_delete, stable_only=False)
