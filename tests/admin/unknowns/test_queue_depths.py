"""A queue's depth covers all of its tasks, and says when it may count more."""

import pytest

from kraft.admin.operations.queues.dead_letters import apply_dead_letter_replay, plan_dead_letter_replay
from tests.admin.console.calling import console_of
from tests.admin.queues.scenes import create_queue, fail_one_task, figures, fill_tasks, schedule
from tests.admin.support import only_kraft

pytestmark = [pytest.mark.cluster, only_kraft]


async def test_the_console_counts_a_priority_that_no_worker_has_opened(target, queue):
    await fill_tasks(target, queue, count=0)
    await create_queue(target, queue, queue)
    for _ in range(3):
        await target.client.topic(queue).send(b"task", priority=1)
    async with console_of(target) as api:
        (listed,) = [row for row in (await api.get("queues", fresh="true"))["queues"] if row["name"] == queue]
        for shown in (listed, (await api.get(f"queues/{queue}"))["queue"]):
            assert (shown["depth"], shown["note"]) == (3, "no workers")


async def test_a_depth_that_may_count_a_marker_is_a_maximum(target, cli, queue):
    await fill_tasks(target, queue, count=1)
    await create_queue(target, queue, queue, f"dlq.{queue}")
    assert not (await figures(target, queue, lambda seen: seen.depth == 1)).depth_is_maximum
    await fail_one_task(target, queue, queue)
    await apply_dead_letter_replay(target, await plan_dead_letter_replay(target, queue))
    assert (await figures(target, queue, lambda seen: seen.depth == 2)).depth_is_maximum
    assert "<=2" in (await cli.run(f"queues list {queue} --observe 0s")).stdout


async def test_a_scheduled_task_without_a_name_shows_its_value(target, queue):
    await schedule(target, queue, {b"text": b'{"order":\n 7}', b"binary": b"\0\xff"})
    await create_queue(target, queue, queue)
    async with console_of(target) as api:
        tasks = (await api.get(f"queues/{queue}/scheduled"))["tasks"]
        assert {task["id"]: task["excerpt"] for task in tasks} == {"text": '{"order": 7}', "binary": None}
        assert (await api.get(f"queues/{queue}/scheduled", search="order"))["count"] == 1
