"""Fills topics, and reads them back with the SDK's plain consumer."""

import asyncio
from collections.abc import Iterable

from kafkawire.apis import ApiKey
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest
from kafkawire.records import DecodedRecord
from kraft.admin.operations.groups.listing import describe_group
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.admin.operations.topics.lookup import require_topic, wait_for_topic
from kraft.admin.operations.topics.offsets import list_offsets
from kraft.client.consumer import EARLIEST, LATEST, Consumer, ConsumerOptions, TopicPartition
from tests.waiting import PATIENCE, until

EPOCH = 1_700_000_000_000
"""The timestamp of the first numbered record."""
AWKWARD = (
    *(
        None,
        b"",
        b" ",
        b"null",
        b'"text"',
        b"42",
        b"=1+1",
        b"<script>",
        b"a\r\nb",
        b"\xef\xbb\xbf{}",
        b"\xff\0",
    ),
    *(b'{"a": 1.10,\t"a":1e999}', b" {}", b"{\n}", rb'["\ud800"]', b'["\xff"]', b'{"a":', b"\x81\xa1n\x01"),
    *(b"\x1b]0;title\x07", '["\x9b\u202e"]'.encode(), b'["\x7f"]', b"[" * 20_000 + b"]" * 20_000),
)
"""Values that a careless export would change, or that would act on a terminal."""


async def fill(
    target: Target, name: str, drafts: Iterable[RecordDraft] = (), partitions: int = 1, **configs: str
) -> None:
    """Create a topic that keeps old records. A config's dots are written as underscores."""
    settings = {"retention.ms": "-1"} | {key.replace("_", "."): value for key, value in configs.items()}
    await create_topic(target, name, partitions=partitions, replication_factor=1, configs=settings)
    await produce_records(target, name, drafts)


def numbered(numbers: Iterable[int], partitions: int = 1) -> list[RecordDraft]:
    """Records like `k7`: `{"n":7,"odd":1}`, a second apart."""
    return [
        RecordDraft(b'{"n":%d,"odd":%d}' % (n, n % 2), b"k%d" % n, (), n % partitions, EPOCH + 1000 * n)
        for n in numbers
    ]


def dead_letter(origin: str, number: int, partition: int = 0) -> RecordDraft:
    """A reader's dead letter with the key `k7` and the value `7`."""
    reason = {"error": "KeyError", "topic": origin, "partition": partition, "offset": number}
    headers = ((f"kraft.failure.{name}", str(text).encode()) for name, text in reason.items())
    return RecordDraft(b"%d" % number, b"k%d" % number, (("trace", b"t"), *headers))


async def fill_with_dead_letters(target: Target, origin: str, count: int) -> None:
    """Create the topic ORIGIN.failed."""
    await fill(target, f"{origin}.failed", [dead_letter(origin, number) for number in range(count)])


async def transactions_ended(target: Target, name: str) -> None:
    topics = [await require_topic(target, name)]

    async def is_stable() -> bool:
        return await list_offsets(target, topics, LATEST, committed_only=True) == await list_offsets(
            target, topics, LATEST
        )

    await until(is_stable)


async def stored(target: Target, name: str) -> list[list[DecodedRecord]]:
    """The committed records of each partition."""
    places = [TopicPartition(name, each.index) for each in (await require_topic(target, name)).partitions]
    records: list[list[DecodedRecord]] = [[] for _ in places]
    async with (
        asyncio.timeout(PATIENCE),
        Consumer(target.cluster, ConsumerOptions(committed_only=True, max_wait=0.01)) as consumer,
    ):
        ends = await consumer.offsets(places, LATEST)
        consumer.assign(await consumer.offsets(places, EARLIEST))
        while any(consumer.positions[each] < ends[each] for each in places):
            for fetched in await consumer.poll():
                records[fetched.partition.partition] += fetched.records
    return records


async def contents(target: Target, name: str) -> list[list[tuple]]:
    """Like `stored`, without the offsets."""
    return [[record[1:] for record in records] for records in await stored(target, name)]


async def has_records(target: Target, name: str, count: int) -> bool:
    return sum(map(len, await stored(target, name))) == count


async def unread_keys(target, group: str, topic: str) -> list[bytes]:
    records = await stored(target, topic)
    offsets = (await describe_group(target, group)).offsets
    return [
        record.key
        for each in offsets
        if each.topic == topic and each.committed is not None
        for record in records[each.partition]
        if record.offset >= each.committed
    ]


async def create_placed(target, name: str, brokers: list[int]) -> None:
    topic = CreateTopicsRequest.CreatableTopic
    replicas = topic.CreatableReplicaAssignment(partition_index=0, broker_ids=brokers)
    placed = topic(name=name, num_partitions=-1, replication_factor=-1, assignments=[replicas])
    await target.cluster.call_any(ApiKey.CREATE_TOPICS, CreateTopicsRequest(topics=[placed]))
    await wait_for_topic(target, name, bool)
