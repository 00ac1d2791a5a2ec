"""confluent-kafka's ShareConsumer on one node with default settings, and through a failover."""

import asyncio
import contextlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from msgspec.structs import replace

from chaos.harness.nemeses.directories import put_back, take_away
from coordinator.share.acknowledgements import ACCEPT
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.task_errors import ERROR_HEADER
from kraft.launch.local_cluster import HOST, LocalCluster, plan_cluster
from tests.applied_metadata import applied_everywhere
from tests.forked_nodes import forked_cluster
from tests.node.protocol.conftest import Wire
from tests.node.shares.share_members import (
    TOPIC,
    Member,
    Queue,
    await_share_groups,
    batch_of,
    configure,
    create_topic,
)
from tests.waiting import eventually

pytestmark = pytest.mark.cluster


@contextlib.contextmanager
def running(cluster: LocalCluster) -> Iterator[dict[int, Wire]]:
    """Start the cluster, and give a connection to each broker."""
    with asyncio.Runner() as runner, contextlib.ExitStack() as stack:
        stack.callback(lambda: runner.run(cluster.stop()))
        started = runner.run(cluster.start(60))
        addresses = {number: each.kafka for number, each in started.items() if each.kafka}
        yield {number: stack.enter_context(contextlib.closing(Wire(at))) for number, at in addresses.items()}
    assert not any("Traceback" in each.log_path.read_text() for each in cluster.processes.values())


def consumer_of(cluster: LocalCluster, queue: Queue) -> ShareConsumer:
    settings = {"group.id": queue.group, "share.acknowledgement.mode": "explicit"}
    consumer = ShareConsumer({"bootstrap.servers": cluster.plan.bootstrap, **settings})
    consumer.subscribe([queue.topic])
    return consumer


def settle(consumer: ShareConsumer, outcomes: dict[bytes, AcknowledgeType]) -> list[tuple[Any, int]]:
    """Poll once, and accept all records without another outcome. Returns the confirmed deliveries."""
    messages = [each for each in consumer.poll(0.2) if not each.error()]
    for each in messages:
        consumer.acknowledge(each, outcomes.pop(each.value() or b"", AcknowledgeType.ACCEPT))
    is_confirmed = bool(messages) and not any(consumer.commit_sync(30).values())
    return [(each.value(), each.delivery_count()) for each in messages if is_confirmed]


def test_a_node_with_default_settings_serves_a_queue(tmp_path: Path) -> None:
    cluster = forked_cluster(plan_cluster(1, 1, tmp_path))
    with running(cluster) as wires:
        queue = Queue(wires[1])
        queue.send(b"before the group")
        with consumer_of(cluster, queue) as consumer:

            def has_started() -> bool:
                assert not settle(consumer, {})
                with contextlib.suppress(IndexError):  # the group does not exist yet
                    return queue.stored()[0] == 1
                return False

            eventually(has_started)
            queue.send(b"accepted", b"released", b"rejected")
            outcomes = {b"released": AcknowledgeType.RELEASE, b"rejected": AcknowledgeType.REJECT}
            deliveries = eventually(lambda: settle(consumer, outcomes))
            deliveries += eventually(lambda: settle(consumer, outcomes))
        assert deliveries == [(b"accepted", 1), (b"released", 1), (b"rejected", 1), (b"released", 2)]
        assert queue.stored() == (4, 0)


def test_a_failover_loses_no_task_no_acceptance_and_no_dead_letter(tmp_path: Path) -> None:
    small = {"share.coordinator.state.topic.num.partitions": "3", "offsets.topic.num.partitions": "3"}
    cluster = forked_cluster(plan_cluster(3, 3, tmp_path), small)
    with running(cluster) as wires:
        for wire in wires.values():
            await_share_groups(wire)
        keys = {
            "errors_deadletterqueue_topic_name": "dlq.a",
            "errors_deadletterqueue_copy_record_enable": "true",
        }
        queue = Queue(wires[1], [1, 2, 3], share_auto_offset_reset="earliest", **keys)
        queue.send(b"rejected", b"accepted")
        outcomes = {b"rejected": AcknowledgeType.REJECT}
        with consumer_of(cluster, queue) as consumer:
            assert [value for value, _ in eventually(lambda: settle(consumer, outcomes))] == [
                b"rejected",
                b"accepted",
            ]
            cluster.processes[1].kill_now()
            producer = Producer({"bootstrap.servers": cluster.plan.bootstrap, "enable.idempotence": True})
            producer.produce(queue.topic, b"later")
            assert producer.flush(60) == 0
            assert [value for value, _ in eventually(lambda: settle(consumer, {}))] == [b"later"]
            (topic,) = wires[2].call(ApiKey.METADATA, 13, topics=[{"name": queue.topic}]).topics
            other = 3 if topic.partitions[0].leader_id == 2 else 2
            create_topic(
                wires[other], "dlq.a", [other, 5 - other], errors_deadletterqueue_group_enable="true"
            )

            def dead_letters() -> list[Any]:
                assert {value for value, _ in settle(consumer, {})} <= {b"later"}
                return Wire.records_of(wires[other].fetch_one("dlq.a", 0))

            assert eventually(dead_letters)[0].value == b"rejected"


def await_retention(wire: Wire, broker: int, witness: str) -> None:
    """Wait until the broker's retention has emptied a new topic."""
    create_topic(wire, witness, [broker], retention_ms="1")
    eventually(lambda: not wire.produce(witness, batch_of(b"old")).error_code)
    eventually(lambda: wire.fetch_one(witness, 1, max_wait_ms=20).log_start_offset == 1)


def test_a_follower_spares_a_dead_record_and_writes_its_dead_letter_without_any_worker(
    tmp_path: Path,
) -> None:
    settings = {
        "share.coordinator.state.topic.num.partitions": "3",
        "offsets.topic.num.partitions": "1",
        "log.retention.check.interval.ms": "200",
    }
    cluster = forked_cluster(plan_cluster(3, 3, tmp_path), settings)
    with running(cluster) as wires:
        for wire in wires.values():
            await_share_groups(wire)
        keys = {
            "errors_deadletterqueue_topic_name": "dlq.a",
            "errors_deadletterqueue_copy_record_enable": "true",
        }
        queue = Queue(wires[3], [3, 2, 1], **keys)
        asyncio.run(applied_everywhere(cluster.plan.nodes))
        queue.send(b"rejected")

        def coordinator() -> Wire | None:
            (found,) = wires[3].call(ApiKey.FIND_COORDINATOR, 4, coordinator_keys=[queue.group]).coordinators
            return wires.get(found.node_id)

        queue.admin = eventually(coordinator)
        member = Member(wires[3], queue.start_at(0))
        member.acquire()
        eventually(lambda: not member.reject(0, 0, "KeyError: 7"))
        await_retention(wires[2], 2, "after-the-rejection")
        configure(wires[3], queue.topic, TOPIC, retention_ms="1")
        await_retention(wires[2], 2, "after-the-key")
        cluster.processes[3].kill_now()
        create_topic(wires[2], "dlq.a", [2], errors_deadletterqueue_group_enable="true")
        dead_letters = eventually(lambda: Wire.records_of(wires[2].fetch_one("dlq.a", 0, max_wait_ms=100)))
        assert dead_letters[0].value == b"rejected"
        assert dict(dead_letters[0].headers)[ERROR_HEADER] == b"KeyError: 7"


def test_a_failed_directory_ends_a_waiting_fetch_and_loses_no_task(tmp_path: Path) -> None:
    plan = replace(plan_cluster(1, 1, tmp_path), has_second_disks=True)
    _, second = plan.log_dirs(plan.nodes[0])
    settings = {
        "replica.high.watermark.checkpoint.interval.ms": "20",
        "share.coordinator.state.topic.num.partitions": "1",
        "offsets.topic.num.partitions": "1",
    }
    cluster = forked_cluster(plan, settings)
    with running(cluster) as wires:
        queue = Queue(wires[1]).start_at(0)
        places = [{"path": str(second), "topics": [{"name": queue.topic, "partitions": [0]}]}]
        wires[1].call(ApiKey.ALTER_REPLICA_LOG_DIRS, 2, dirs=places)
        eventually(
            lambda: (
                wires[1].fetch_one(queue.topic, 0, max_wait_ms=20) and (second / f"{queue.topic}-0").exists()
            )
        )
        queue.send(b"accepted", b"held")
        member = Member(wires[1], queue)
        member.acquire()
        assert member.acknowledge((0, 0, ACCEPT)) is ErrorCode.NONE
        with urlopen(f"http://{HOST}:{plan.nodes[0].node_port}/metrics", timeout=60) as response:
            (sent,) = re.findall(rf'bytesout_total\{{topic="{queue.topic}"\}} (.*)', response.read().decode())
        assert float(sent) == len(batch_of(b"accepted", b"held"))
        number = member.send(ApiKey.SHARE_FETCH, max_wait_ms=120_000, min_bytes=10_000)
        take_away(second)
        with contextlib.closing(Wire((HOST, plan.nodes[0].kafka_port))) as producer:
            producer.produce(queue.topic, batch_of(b"makes a checkpoint due"))
        retried = ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert member.fetched(number).error_code in retried
        assert member.acknowledge((1, 1, ACCEPT)) in retried
    put_back(second)
    with running(cluster) as wires:
        await_share_groups(wires[1])
        assert Member(wires[1], queue).acquire(max_records=1) == [(1, 1, 1)]
