"""confluent-kafka's ShareConsumer on one node with default settings, and through a failover."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import AcknowledgeType, Producer, ShareConsumer

from kafkawire.apis import ApiKey
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from tests.forked_nodes import forked_cluster
from tests.node.protocol.conftest import Wire
from tests.node.shares.share_members import Queue, await_share_groups, create_topic, eventually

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

            def letters() -> list[Any]:
                assert {value for value, _ in settle(consumer, {})} <= {b"later"}
                return Wire.records_of(wires[other].fetch_one("dlq.a", 0))

            assert eventually(letters)[0].value == b"rejected"
