"""Rebalances in both protocols, static members, and groups that librdkafka or Java shares."""

import asyncio
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest

import kraft
from interop import apache_kafka
from interop.jvm import SHORT_LIVED, java, serving
from kafkawire import messages
from kafkawire.apis import ApiKey
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import _add_partitions
from kraft.admin.operations.topics.lookup import wait_for_topic
from kraft.client.consuming.membership import Joining, Member
from tests.sdk.reading.steps import Numbers, serve, share, take
from tests.sdk.servers.apache import CACHE
from tests.waiting import PATIENCE


def noting(events: list[tuple[str, int]]) -> Any:
    """Callbacks that note their kind and the number of partitions."""
    return {
        f"on_{kind}": lambda partitions, kind=kind: events.append((kind, len(partitions)))
        for kind in ("assigned", "revoked", "lost")
    }


async def test_default_protocol_is_the_newest(numbers: Numbers, has_consumer_protocol: bool) -> None:
    async with numbers.read(group=numbers.name) as records:
        await records.assigned()
        request = messages.request_class(ApiKey.LIST_GROUPS)()
        listed = await numbers.runtime.cluster.call_any(ApiKey.LIST_GROUPS, request, PATIENCE)
    (kind,) = (each.group_type for each in listed.groups if each.group_id == numbers.name)
    assert (kind.lower() == "consumer") == has_consumer_protocol


async def test_rebalance_moves_one_partition_with_its_progress(
    numbers: Numbers, member: kraft.ReadOptions
) -> None:
    await numbers.send_many(range(10, 20), partition=1)
    events: list[tuple[str, int]] = []
    async with numbers.read(**member, **noting(events)) as first:
        values = await take(first, 3)
        first.pause(values[0] // 10)
        values += await take(first, 3)
        first.resume()
        async with numbers.read(**member) as second:
            await share(first, second)
            values += await take(second, 2) + await take(first, 7)
        values += await take(first, 5)
    assert sorted(values) == list(range(20))
    assert events == [("assigned", 2), ("revoked", 1), ("assigned", 1), ("revoked", 2)]


async def test_member_reads_and_commits_while_a_rebalance_waits(numbers: Numbers) -> None:
    await numbers.send_many(range(10), partition=1)
    first, slow, new = (numbers.read(group=numbers.name, group_protocol="classic") for _ in range(3))
    async with first, slow, new:
        await share(first, slow)
        membership = first._feed.consumer._membership
        await serve(first, slow, until=lambda: isinstance(membership.standing, Member))
        await serve(new, first, until=lambda: isinstance(membership.standing, Joining))
        membership.was_blocked.clear()  # a busy machine may have delayed a heartbeat
        assert await take(first, 3) == [0, 1, 2]
        await first.commit()
        assert list((await first.committed()).values()) == [3]


async def test_callback_may_seek(numbers: Numbers) -> None:
    async with numbers.read(group=numbers.name, on_assigned=lambda _: records.seek(8, 0)) as records:
        assert await take(records, 2) == [8, 9]


async def test_static_member_returns_without_a_rebalance(numbers: Numbers, member: kraft.ReadOptions) -> None:
    events: list[tuple[str, int]] = []
    async with numbers.read(**member, **noting(events)) as other:
        async with numbers.read(group_instance_id="a", **member) as static:
            await share(other, static)
            held = static.assignment
            events.clear()
        async with numbers.read(group_instance_id="a", **member) as static:
            await share(other, static)
            assert (static.assignment, events) == (held, [])


async def test_instance_id_is_exclusive(numbers: Numbers, member: kraft.ReadOptions) -> None:
    first, second = (numbers.read(group_instance_id="a", **member) for _ in range(2))
    async with first, second:
        await first.assigned()
        with pytest.raises(kraft.KafkaError, match="Another reader has this group_instance_id"):
            await serve(first, second, until=lambda: False)


@pytest.mark.parametrize("leader", ["ours", "theirs"])
@pytest.mark.long
async def test_cooperative_group_with_librdkafka(numbers: Numbers, bootstrap: str, leader: str) -> None:
    await share_with_librdkafka(numbers, bootstrap, "cooperative-sticky", leader, group_protocol="classic")


@pytest.mark.parametrize("options", [{}, {"group_protocol": "classic"}])
@pytest.mark.long
async def test_joins_an_eager_group_of_librdkafka(numbers: Numbers, bootstrap: str, options: Any) -> None:
    await share_with_librdkafka(numbers, bootstrap, "range,roundrobin", "theirs", **options)


async def share_with_librdkafka(
    numbers: Numbers, bootstrap: str, strategy: str, leader: str, **options: Any
) -> None:
    config = {"bootstrap.servers": bootstrap, "group.id": numbers.name, "heartbeat.interval.ms": 50}
    theirs = confluent_kafka.Consumer(config | {"partition.assignment.strategy": strategy})

    def counts() -> tuple[int, int]:
        theirs.poll(0.01)
        held = {each.partition for each in theirs.assignment()}
        assert held.isdisjoint(each.partition for each in ours.assignment)
        return len(ours.assignment), len(held)

    async with numbers.read(group=numbers.name, **options) as ours:
        try:
            if leader == "ours":
                await ours.assigned()
            theirs.subscribe([numbers.name])
            await serve(until=lambda: sum(counts()) == 2)
            await serve(ours, until=lambda: counts() == (1, 1))
        finally:
            await asyncio.to_thread(theirs.close)
        await serve(ours, until=lambda: len(ours.assignment) == 2)


@pytest.mark.apache
@pytest.mark.cluster
async def test_cooperative_group_with_java(apache_bootstrap: str, name: str, tmp_path: Path) -> None:
    """Our member leads first. After that member has left, Java's member leads."""
    command = java(
        await asyncio.to_thread(apache_kafka.download, CACHE),
        "org.apache.kafka.tools.VerifiableConsumer",
        *("--bootstrap-server", apache_bootstrap, "--topic", name, "--group-id", name),
        *("--assignment-strategy", "org.apache.kafka.clients.consumer.CooperativeStickyAssignor"),
        options=SHORT_LIVED,
    )
    async with kraft.connect(apache_bootstrap, group_protocol="classic", heartbeat_interval_ms=100) as k:
        topic = k.topic(name)
        events = []
        await topic.create(partitions=2)
        async with topic.read(group=name, **noting(events)) as leader:
            await leader.assigned()
            async with serving(command, tmp_path / "java.log", b"startup_complete"):
                await share(leader)
                assert events == [("assigned", 2), ("revoked", 1)]
                await leader.close()
                async with topic.read(group=name) as follower:
                    await share(follower)


async def test_a_partition_that_is_added_later_is_read_from_its_start(bootstrap, numbers, member) -> None:
    async with (
        kraft.connect(bootstrap, metadata_max_age_ms=50, heartbeat_interval_ms=50) as k,
        k.topic(numbers.name, value=int).read(auto_offset_reset="latest", **member) as records,
        Target(bootstrap) as target,
    ):
        await records.assigned()
        await _add_partitions(target, numbers.name, 3, validate_only=False)
        await wait_for_topic(target, numbers.name, lambda topic: len(topic.partitions) == 3)
        await numbers.send(77, partition=2)
        assert await take(records, 1) == [77]
