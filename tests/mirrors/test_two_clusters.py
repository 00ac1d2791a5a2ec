"""Mirrors between two clusters of processes."""

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import (
    ATTACH_MIRROR_TOPICS,
    COMPARE_MIRROR,
    DELETE_MIRROR,
    TRUNCATE_MIRROR_TOPIC,
    ComparedRange,
    MirrorTopics,
    RangeComparison,
    TopicTruncation,
)
from kafkawire.protocol.groups.offset_fetch import OffsetFetchRequest
from kafkawire.protocol.records.offset_for_leader_epoch import OffsetForLeaderEpochRequest
from kraft.client.admin import Admin
from kraft.client.producer import IdempotentProducer
from tests.mirrors.sides import MIRROR, running_side
from tests.waiting import FAILED_REQUESTS, PATIENCE, equal_to, until

pytestmark = pytest.mark.cluster

ACLS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
FIRST_BATCH = {"producer_id": 0, "producer_epoch": 0, "base_sequence": 0}


@pytest.fixture
async def source(tmp_path):
    async with running_side(tmp_path / "source", settings=ACLS | {"log.retention.ms": "999000000"}) as side:
        await side.kraft("topics create orders -p 1")
        await side.append("orders", b"a", b"b", b"c", **FIRST_BATCH)
        yield side


@pytest.fixture
async def copy(tmp_path):
    async with running_side(tmp_path / "copy", settings=ACLS) as side:
        yield side


async def first_batch_of_a_new_producer(side):
    async with IdempotentProducer(side.client) as producer:
        return FIRST_BATCH | {"producer_id": (await producer.identity()).producer_id}


async def test_records_keep_their_offsets_through_a_failover_and_a_promotion(source, tmp_path):
    await source.append("orders", b"d", b"e")
    await source.kraft("topics truncate orders --partition 0 --before-offset 4 --execute")
    async with running_side(tmp_path / "copy", brokers=3) as copy:
        await copy.mirror(source, replication_factor=3)
        await copy.has("orders", {4: b"e"})
        await until(
            lambda: copy.fetch("orders", 4),
            lambda found: found.log_start_offset == 4,
            despite=FAILED_REQUESTS,
        )
        assert (await copy.append("orders", b"x")).error_code == ErrorCode.POLICY_VIOLATION

        await copy.nodes.processes[(await copy.client.leader("orders", 0)).node_id].kill()
        await source.append("orders", b"f", **await first_batch_of_a_new_producer(source))
        await copy.has("orders", {4: b"e", 5: b"f"})
        assert await copy.promote() == {"orders": {0: 6}}

        await copy.append("orders", b"new", **await first_batch_of_a_new_producer(copy))
        await copy.has("orders", {4: b"e", 5: b"f", 6: b"new"})


async def test_a_consumer_may_bring_the_sources_epoch_along(source, copy):
    await copy.mirror(source)
    await copy.has("orders", {0: b"a", 1: b"b", 2: b"c"})
    epoch = (await source.client.leader("orders", 0)).epoch
    assert (await copy.client.leader("orders", 0)).epoch > epoch
    assert (await copy.fetch("orders", 2, last_epoch=epoch)).diverging_epoch is None
    topic = OffsetForLeaderEpochRequest.OffsetForLeaderTopic
    request = OffsetForLeaderEpochRequest(
        topics=[topic("orders", [topic.OffsetForLeaderPartition(0, -1, epoch)])]
    )
    (end,) = (await copy.at_leader("orders", 0, ApiKey.OFFSET_FOR_LEADER_EPOCH, request)).topics[0].partitions
    assert (end.leader_epoch, end.end_offset) == (epoch, 3)


async def test_topics_partitions_and_configs_follow(source, copy):
    await copy.kraft("topics create orders -p 1")  # an empty topic is taken over
    await copy.mirror(source, excluded=("scratch*",))
    await source.kraft("topics create scratch later -p 1 --config cleanup.policy=compact")
    await source.kraft("topics alter orders --partitions 2 --config max.message.bytes=5000")
    await source.append("orders", b"d", index=1)
    await copy.has("orders", {0: b"d"}, index=1)
    await copy.refresh()
    admin = Admin(copy.client, PATIENCE)
    assert [topic.name for topic in await admin.topics()] == ["later", "orders"]
    assert await admin.topic_configs("orders") == {"max.message.bytes": "5000", "retention.ms": "999000000"}

    await source.kraft("configs unset --topic orders max.message.bytes")
    await until(lambda: admin.topic_configs("orders"), equal_to({"retention.ms": "999000000"}))
    for change in (
        "alter orders --partitions 3",
        "truncate orders --partition 1 --before-offset 1 --execute",
    ):
        assert (await copy.kraft(f"topics {change}", status=None)).status
    with pytest.raises(KafkaError, match="still mirrored"):
        await copy.call(DELETE_MIRROR, MIRROR)


async def test_groups_follow_until_they_move_and_queues_follow(source, copy):
    async def reset(side, group, offset):
        await side.kraft(f"groups reset {group} --topic orders --to beginning --execute")
        await side.kraft(f"groups reset {group} --topic orders --shift-by {offset} --execute")

    async def committed(**expected):
        await until(
            copy.refresh,
            lambda found: {group.group_id: group.state.value for group in found[0].groups} == expected,
        )
        request = OffsetFetchRequest(
            groups=[OffsetFetchRequest.OffsetFetchRequestGroup("billing", topics=None)]
        )
        (found,) = (await copy.client.call_any(ApiKey.OFFSET_FETCH, request)).groups[0].topics[0].partitions
        return found.committed_offset, found.committed_leader_epoch

    await reset(source, "billing", 2)
    await copy.mirror(source)
    assert await committed(billing="synced") == (2, -1)
    await reset(source, "billing", 1)
    assert await committed(billing="synced") == (1, -1)
    await reset(copy, "billing", 2)
    await reset(source, "billing", 3)
    await source.kraft("queues create mail --topic orders --no-dead-letters")
    await reset(source, "mail", 2)
    assert await committed(billing="behind", mail="synced") == (2, -1)
    assert [
        partition["start_offset"] for partition in (await copy.json("queues describe mail"))["partitions"]
    ] == [2]
    refused = await copy.kraft(f"mirrors promote {MIRROR} --execute --wait 0", status=1)
    assert (
        "billing has continued to consume at the source: orders-0 at 2 here and at 3 there" in refused.stderr
    )
    await reset(copy, "billing", 3)
    await reset(source, "mail", 1)
    assert await committed(billing="moved", mail="synced") == (3, -1)
    assert [
        partition["start_offset"] for partition in (await copy.json("queues describe mail"))["partitions"]
    ] == [1]

    await reset(source, "audit", 1)
    await committed(audit="synced", billing="moved", mail="synced")
    await source.kraft("groups delete audit billing mail --execute")
    await until(lambda: copy.kraft("groups list -o name"), lambda found: found.rows == ["billing"])


async def test_a_group_without_a_coordinator_at_the_source_is_not_taken_for_deleted(copy, tmp_path):
    async def shown():
        (progress,) = await copy.refresh()
        return [group.group_id for group in progress.groups], [
            problem.detail for problem in progress.problems
        ]

    settings = {"offsets.topic.num.partitions": "1", "offsets.topic.replication.factor": "1"}
    async with running_side(tmp_path / "source", brokers=2, settings=settings) as source:
        await source.kraft("topics create orders -p 1 --replication-factor 2")
        await source.kraft("groups reset billing --topic orders --to beginning --execute")
        await copy.mirror(source)
        await until(shown, equal_to((["billing"], [])))

        coordinator = source.nodes.processes[(await source.client.leader("__consumer_offsets", 0)).node_id]
        await coordinator.kill()
        await until(shown, lambda found: "coordinator of group 'billing'" in " ".join(found[1]))

        await coordinator.start(PATIENCE)
        await until(shown, equal_to((["billing"], [])))
        await source.kraft("groups delete billing --execute")
        await until(shown, equal_to(([], [])))


async def test_acls_and_quotas_follow_and_spare_the_clusters_own(source, copy):
    async def shown():
        await copy.refresh()
        acls = str(await copy.json("acls list"))
        quotas = str(await copy.json("quotas list"))
        return [name in text for text in (acls, quotas) for name in ("theirs", "ours")]

    await copy.kraft("acls create --principal both --operation read --topic orders")
    await copy.kraft("quotas set --user both producer_byte_rate=2MiB")
    for side, user in ((source, "theirs"), (source, "both"), (copy, "ours")):
        await side.kraft(f"acls create --principal {user} --operation read --topic orders")
        await side.kraft(f"quotas set --user {user} producer_byte_rate=1MiB")
    await copy.mirror(source)
    assert await shown() == [False, True] * 2
    await copy.mirror(source, acls=True, quotas=True)
    await until(shown, all)
    for user in ("both", "theirs"):
        await source.kraft(f"acls delete --principal {user} --execute")
        await source.kraft(f"quotas delete --user {user} producer_byte_rate")
    await until(shown, equal_to([False, True] * 2))
    assert "both" not in str((await copy.json("acls list"), await copy.json("quotas list")))


async def test_a_problem_stops_only_its_topic(source, copy):
    await source.kraft("topics create deleted recreated passed taken -p 1")
    await copy.kraft("topics create taken -p 1")
    await copy.append("taken", b"own")
    await copy.mirror(source)
    for name in ("deleted", "recreated", "passed"):
        await source.append(name, b"first")
        await copy.has(name, {0: b"first"})
    await copy.mirror(source, is_paused=True)
    await source.kraft("topics delete deleted recreated --execute")
    await Admin(source.client, PATIENCE).create_topic("recreated", partitions=1)
    for name in ("recreated", "passed", "orders"):
        await source.append(name, b"x", b"y")
    await source.kraft("topics truncate passed --partition 0 --before-offset 2 --execute")
    await copy.mirror(source)

    expected = {"deleted": "deleted", "recreated": "recreated", "taken": "topic-exists"}
    await until(copy.problems, equal_to(expected))
    await copy.has("orders", {3: b"x", 4: b"y"})
    assert [await copy.values(name) for name in expected] == [{0: b"first"}] * 2 + [{0: b"own"}]
    await copy.has("passed", {2: b"y"})

    verified = await copy.kraft(f"mirrors verify {MIRROR} deleted orders", status=1)
    assert "orders 5 0 0" in verified.rows
    assert "the source has deleted them: deleted" in verified.stdout

    await copy.kraft("topics delete recreated taken --execute")
    await copy.promote("deleted")
    await copy.has("recreated", {0: b"x", 1: b"y"})
    await until(copy.problems, equal_to({}))


async def test_a_cluster_mirrors_neither_itself_nor_its_own_mirror(source, copy):
    with pytest.raises(KafkaError, match="this cluster's own id"):
        await copy.mirror(copy)
    await copy.mirror(source)
    await copy.has("orders", {2: b"c"})
    await source.mirror(copy)
    await until(source.problems, equal_to({"orders": "circle"}))
    assert not (await source.append("orders", b"d")).error_code


async def test_a_reversal_truncates_the_old_sides_own_records(source, copy):
    await copy.mirror(source)
    await copy.has("orders", {2: b"c"})
    await copy.promote()
    await source.append("orders", b"late")
    await copy.append("orders", b"new")

    await source.mirror(copy)
    await source.call(ATTACH_MIRROR_TOPICS, MirrorTopics(MIRROR, ("orders",)))
    assert (await source.append("orders", b"later")).error_code == ErrorCode.POLICY_VIOLATION
    compared = await source.call(COMPARE_MIRROR, ComparedRange(MIRROR, "orders", 0, 0, 4))
    assert compared == RangeComparison(3, equal=3, differs=True)
    await source.call(TRUNCATE_MIRROR_TOPIC, TopicTruncation(MIRROR, "orders"))
    await until(source.problems, equal_to({"orders": "diverged"}))
    await source.call(TRUNCATE_MIRROR_TOPIC, TopicTruncation(MIRROR, "orders", {0: 3}))
    await source.has("orders", {2: b"c", 3: b"new"})
    (kept,) = source.nodes.plan.directory.rglob("*.cut-stray/*.log")
    assert b"late" in kept.read_bytes()
    assert "records-cut" not in (await source.kraft("doctor -o json", status=None)).stdout
