"""Dead letters and retention do not wait for each other on a full disk."""

import asyncio
import contextlib
from collections.abc import Iterator

import pytest

from coordinator.share.acknowledgements import ACCEPT, REJECT
from kafkawire.errors import ErrorCode
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster
from tests.node.protocol.conftest import Wire
from tests.node.shares.share_members import TOPIC, Member, Queue, batch_of, configure, create_topic
from tests.small_disks import SmallDisk, small_disk
from tests.waiting import eventually

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("letters on full disks")]

MIB = 1 << 20
TASK = bytes(MIB // 2)
SETTINGS = {
    "log.dir.reserve.bytes": str(8 * MIB),  # takes one dead letter with a TASK, and not two
    "share.coordinator.state.topic.num.partitions": "1",
    "offsets.topic.num.partitions": "1",
}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Wire, SmallDisk]]:
    plan = plan_cluster(1, 1, directory := tmp_path_factory.mktemp("letters"))
    with asyncio.Runner() as runner, small_disk(directory / plan.nodes[0].name) as disk:
        cluster = forked_cluster(plan, SETTINGS)
        (process,) = cluster.processes.values()
        try:
            address = runner.run(cluster.start(60))[1].kafka
            assert address is not None
            with contextlib.closing(Wire(address)) as wire:
                yield wire, disk
            assert "Traceback" not in process.log_path.read_text()
        finally:
            process.kill_now()


@pytest.mark.parametrize(("rejected", "keeps_tasks"), [(1, False), (3, False), (3, True)])
def test_writes_resume_although_tasks_were_rejected(
    node: tuple[Wire, SmallDisk], rejected: int, keeps_tasks: bool
) -> None:
    (wire, disk) = node
    dead_letter_topic = f"dlq.{rejected}.{keeps_tasks}"
    create_topic(wire, dead_letter_topic, errors_deadletterqueue_group_enable="true")
    keys = {
        "errors_deadletterqueue_topic_name": dead_letter_topic,
        "errors_deadletterqueue_copy_record_enable": "true",
    }
    queue = Queue(wire, **keys).start_at(0)
    for _ in range(16):
        queue.send(TASK)
    member = Member(wire, queue)
    assert member.acquire(max_records=rejected, max_bytes=8 * MIB) == [(0, rejected - 1, 1)]

    def produce() -> int:
        return int(wire.produce(queue.topic, batch_of(b"probe")).error_code)

    disk.fill(room=6 * MIB)
    try:
        eventually(lambda: produce() == ErrorCode.KAFKA_STORAGE_ERROR)
        if keeps_tasks:  # the worker finishes all other tasks, and the stored probes
            configure(wire, queue.topic, TOPIC, retention_keep_unfinished_tasks="true")
            ((first_offset, last_offset, _),) = member.acquire(max_records=2000, max_bytes=8 * MIB)
            assert member.acknowledge((first_offset, last_offset, ACCEPT)) is ErrorCode.NONE
        assert member.acknowledge((0, rejected - 1, REJECT)) is ErrorCode.NONE
        eventually(lambda: wire.read(dead_letter_topic, max_wait_ms=100))
        configure(wire, queue.topic, TOPIC, retention_ms="1")
        eventually(lambda: produce() == ErrorCode.NONE)
        eventually(lambda: len(wire.read(dead_letter_topic, max_wait_ms=100)) == rejected)
    finally:
        disk.unfill()
    first, *others = wire.read(dead_letter_topic, max_wait_ms=100)
    assert first.value == TASK
    assert all(("__dlq.errors.record.missing", b"true") in each.headers for each in others)
