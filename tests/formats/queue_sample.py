"""The part of a sample that format 6 has added: a node of two processes with a half-finished queue.

The node has stopped cleanly, so each process has a checkpoint of its closed logs. Since format 8, the queue's
topic keeps its unfinished tasks. Since format 12, a dead letter of a second queue waits, with its error.
"""

import json
from pathlib import Path

import kraft
from metadata.configs.topic_keys import KEEPS_UNFINISHED_TASKS
from tests.joining.nodes import ask, machines
from tests.waiting import PATIENCE

FOLDER = "queueing"
FLAGS = ("--init", "--processes", "2")
TASKS = range(6)
ACCEPTED = (0, 3)
REJECTED = 2
RELEASED = (1, 4, 5)
ERROR = "KeyError: 'waiting'"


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
            await _leave_a_waiting_dead_letter(client, node.bootstrap)
        await node.stop()


async def _leave_a_waiting_dead_letter(client: kraft.Client, bootstrap: str) -> None:
    stuck = client.topic("stuck", value=int)
    await stuck.create(partitions=1, config={"retention.ms": "-1"})
    await stuck.send(7)
    async with stuck.queue("waiting") as queue:
        (task,) = await queue.poll(PATIENCE, 1)
        await _take_dead_letters(bootstrap, "false")
        task.reject(ERROR)
        await queue.flush()


async def _take_dead_letters(bootstrap: str, value: str) -> None:
    setting = f"errors.deadletterqueue.group.enable={value}"
    assert await ask("configs", "set", "--topic", "dlq.waiting", setting, "--execute", "-b", bootstrap)


async def _check_waiting_dead_letter(client: kraft.Client, bootstrap: str) -> None:
    async with client.topic("dlq.waiting", value=int).read(until_end=True) as letters:
        assert [letter async for letter in letters] == []
    await _take_dead_letters(bootstrap, "true")
    async with client.topic("stuck", value=int).queue("waiting", configure=False) as queue:
        assert await queue.poll(1, 1) == []  # a fetch resumes the dead letters
        async with client.topic("dlq.waiting", value=int).read() as letters:
            assert (await anext(letters)).dead_letter_error == ERROR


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
            if number >= 12:
                await _check_waiting_dead_letter(client, node.bootstrap)
