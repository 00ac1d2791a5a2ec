"""Tuesday: requests for topics."""

import pytest

from kraft.admin.operations.topics.listing import describe_topic
from kraft.admin.operations.topics.lookup import fetch_topics, require_topic
from tests.admin.records.stored import stored
from tests.waiting import until

pytestmark = pytest.mark.long


async def wait_for_replicas(target, topic: str, brokers: set[int]) -> None:
    async def have_moved() -> bool:
        partitions = (await describe_topic(target, topic, measured=False)).partitions
        return all(set(each.replicas) == set(each.isr) == brokers for each in partitions)

    await until(have_moved)


async def test_07_create_a_topic_that_survives_the_loss_of_a_broker(newcomer, target, name):
    await newcomer.types(
        "manage topics > create",
        f"topics create {name} --partitions 2 --replication-factor 3 --config min.insync.replicas=2 "
        "--config retention.bytes=1GB",
    )
    topic = await describe_topic(target, name, measured=False)
    assert [len(each.replicas) for each in topic.partitions] == [3, 3]
    assert topic.configs == {"min.insync.replicas": "2", "retention.bytes": "1000000000"}


async def test_08_add_partitions_and_keep_records_for_three_days(newcomer, target, orders):
    altered = await newcomer.types(
        "manage topics > retention", f"topics alter {orders} --partitions 3 --config retention.ms=3d"
    )
    assert "a key may go to another partition" in altered.stderr
    topic = await describe_topic(target, orders, measured=False)
    assert (len(topic.partitions), topic.configs) == (3, {"retention.ms": "259200000"})


async def test_09_give_a_topic_a_third_replica(newcomer, target, orders):
    await newcomer.types(
        "replication factor > replication factor",
        f"reassign plan --topic {orders} --replication-factor 3 --execute",
    )
    await wait_for_replicas(target, orders, {1, 2, 3})


async def test_10_move_a_topic_off_a_broker_without_losing_records(newcomer, target, orders):
    records = await stored(target, orders)
    broker = (await require_topic(target, orders)).partitions[0].leader
    await newcomer.types(
        "move replicas > drain", f"reassign plan --topic {orders} --drain {broker} --execute"
    )
    await wait_for_replicas(target, orders, {1, 2, 3} - {broker})
    assert await stored(target, orders) == records


async def test_11_purge_old_records(newcomer, target, orders):
    trail = "truncate > oldest records"
    line = f"topics truncate {orders} --before 2025-01-01T12:58Z"
    assert "--execute to delete at most 58 records" in (await newcomer.types(trail, line)).stderr
    assert sum(map(len, await stored(target, orders))) == 60
    await newcomer.types(trail, f"{line} --execute")
    assert [each.key for records in await stored(target, orders) for each in records] == [
        b"order-58",
        b"order-59",
    ]


async def test_12_retire_an_application_with_its_group_and_its_topic(newcomer, target, orders, billing):
    readers = "consumer groups > list", f"groups list --topic {orders} --output name"
    assert (await newcomer.types(*readers)).rows == [billing]
    await newcomer.types("consumer groups > delete groups", f"groups delete {billing}")
    assert (await newcomer.types(*readers)).rows == []
    await newcomer.types("manage topics > delete topics", f"topics delete {orders}")
    assert not await fetch_topics(target, [orders])
