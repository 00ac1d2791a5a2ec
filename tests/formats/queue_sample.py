"""The part of a sample that format 6 has added: a node of two processes with a half-finished queue.

The node has stopped cleanly, so each process has a checkpoint of its closed logs. Since format 8, the queue's
topic keeps its unfinished tasks.
"""

from __future__ import annotations

import json
from pathlib import Path

import kraft
from metadata.configs.topic_keys import KEEPS_UNFINISHED_TASKS
from tests.joining.nodes import ask, machines
from tests.waiting import PATIENCE

FOLDER = "queueing"
FLAGS = ("--init", "--processes", "2")
TASKS = range(6)
ACCEPTED, REJECTED, RELEASED = (0, 3), 2, (1, 4, 5)


async def make(directory: Path) -> None:
    """Write the folder."""
    async with machines(directory, (FOLDER,)) as (node,):
        await node.start(
            *FLAGS,
            "--set",
            "share.coordinator.state.topic.num.partitions=2",
            "--set",
            "offsets.topic.num.partitions=2",
        )
        async with kraft.connect(node.bootstrap) as client:
            jobs = client.topic("jobs", value=int)
            await jobs.create(partitions=2, config={"retention.ms": "-1", KEEPS_UNFINISHED_TASKS: "true"})
            for number in TASKS:
                await jobs.send(number, partition=number % 2)
            async with jobs.queue("work", backoff=0.1) as queue:
                tasks = []
                while len(tasks) < len(TASKS):
                    tasks += await queue.poll(PATIENCE, len(TASKS) - len(tasks))
                for task in tasks:
                    if task.value in ACCEPTED:
                        task.accept()
                    elif task.value == REJECTED:
                        task.reject()
                await queue.flush()
            assert await _dead_letter(client) == REJECTED
        await node.stop()


async def _dead_letter(client: kraft.Client) -> int:
    async with client.topic("dlq.work", value=int).read() as letters:
        return (await anext(letters)).value


async def check(directory: Path, number: int) -> None:
    """Start a node of format `number`. Only the released tasks return, and their first delivery counts."""
    assert len(list((directory / FOLDER).rglob("closed-logs"))) == 2
    async with machines(directory, (FOLDER,)) as (node,):
        await node.start(*FLAGS)
        brokers = await ask("brokers", "list", "-b", node.bootstrap)
        assert {each["node_id"]: each["machine"] for each in brokers["brokers"]} == {1: 1, 1001: 1}
        configs = json.dumps(await ask("configs", "get", "--topic", "jobs", "-b", node.bootstrap))
        assert (KEEPS_UNFINISHED_TASKS in configs) == (number >= 8), configs
        delivered = []

        async def note(task: kraft.Task) -> None:
            delivered.append((task.value, task.delivery_count))

        async with kraft.connect(node.bootstrap) as client:
            async with client.topic("jobs", value=int).queue("work", configure=False) as queue:
                await queue.handle(note, until_end=True)
            assert sorted(delivered) == [(number, 2) for number in RELEASED]
            assert await _dead_letter(client) == REJECTED
