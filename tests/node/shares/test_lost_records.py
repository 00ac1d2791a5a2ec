"""A log loses records that a share group has finished, and other records take their offsets."""

import asyncio
import os
from contextlib import closing
from pathlib import Path

import pytest

from coordinator.share.acknowledgements import ACCEPT
from kafkawire.errors import ErrorCode
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster
from tests.node.protocol.conftest import Wire
from tests.node.shares.share_members import Member, Queue, batch_of
from tests.waiting import eventually

pytestmark = pytest.mark.cluster

SETTINGS = {"share.coordinator.state.topic.num.partitions": "1", "offsets.topic.num.partitions": "1"}


def finish_two_tasks(address: tuple[str, int]) -> tuple[Queue, Queue]:
    """Returns the queue of these tasks, and an unused queue."""
    with closing(Wire(address)) as wire:
        queue = Queue(wire).start_at(0)
        queue.send(b"kept")
        queue.send(b"lost")
        member = Member(wire, queue)
        assert member.acquire() == [(0, 1, 1)]
        assert member.acknowledge((0, 1, ACCEPT)) is ErrorCode.NONE
        return queue, Queue(wire).start_at(0)


def send_two_tasks(wire: Wire, queue: Queue) -> None:
    queue.admin = wire
    eventually(lambda: wire.produce(queue.topic, batch_of(b"new", b"newer")).error_code == 0)


def test_tasks_at_lost_offsets_are_delivered_and_a_reset_is_not_undone(tmp_path: Path) -> None:
    with asyncio.Runner() as runner:
        cluster = forked_cluster(plan_cluster(1, 1, tmp_path), SETTINGS)
        (process,) = cluster.processes.values()
        try:
            address = runner.run(cluster.start(60))[1].kafka
            assert address is not None
            damaged, whole = finish_two_tasks(address)
            process.kill_now()
            runner.run(process.wait())
            (segment,) = tmp_path.rglob(f"{damaged.topic}-0/*.log")
            os.truncate(segment, len(batch_of(b"kept")))

            runner.run(cluster.start(60))
            with closing(Wire(address)) as wire:
                send_two_tasks(wire, damaged)
                assert Member(wire, damaged).acquire() == [(1, 2, 1)]
                send_two_tasks(wire, whole)
                assert Member(wire, whole.start_at(1)).acquire() == [(1, 1, 1)]
            assert runner.run(process.terminate()) == 0
            assert process.log_path.read_text().count("share.rewound") == 1
        finally:
            process.kill_now()


def test_a_queue_whose_state_is_lost_goes_on_at_the_log_start(tmp_path: Path) -> None:
    with asyncio.Runner() as runner:
        cluster = forked_cluster(plan_cluster(1, 1, tmp_path), SETTINGS)
        (process,) = cluster.processes.values()
        try:
            address = runner.run(cluster.start(60))[1].kafka
            assert address is not None
            queue, _ = finish_two_tasks(address)
            process.kill_now()
            runner.run(process.wait())
            (segment,) = tmp_path.rglob("__share_group_state-0/*.log")
            os.truncate(segment, 0)

            runner.run(cluster.start(60))
            with closing(Wire(address)) as wire:
                send_two_tasks(wire, queue)
                assert Member(wire, queue).acquire() == [(0, 3, 1)]
            assert runner.run(process.terminate()) == 0
            assert process.log_path.read_text().count("share_state.lost") == 1
        finally:
            process.kill_now()
