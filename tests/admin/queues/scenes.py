"""Queues, and workers that take and settle tasks when a test says so."""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence

from kraft.admin.operations.groups.reset_goals import ToTime
from kraft.admin.operations.queues.changes import apply_queue_plan, plan_queue
from kraft.admin.operations.queues.figures import QueueDetails
from kraft.admin.operations.queues.listing import QueueReader, share_group
from kraft.admin.operations.queues.settings import BACKOFF, DEAD_LETTER_TOPIC, LOCK_DURATION
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.topics.offsets import EARLIEST
from kraft.client.sharing.deliveries import Delivery, Outcome
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.sdk.flows.delay_format import delay_topic, wrapped
from kraft.sdk.outgoing import EncodedRecord
from tests.waiting import PATIENCE, until

HOUR_MS = 3_600_000


async def fill_tasks(target: Target, topic: str, count: int = 6, replicas: int = 1) -> None:
    """Create a topic of one partition. Task 0 is `count` hours old, and each later task is an hour newer."""
    await create_topic(target, topic, partitions=1, replication_factor=replicas)
    now_ms = time.time_ns() // 10**6
    drafts = (
        RecordDraft(
            b"task-%d" % n, b"key-%d" % n, (("trace", b"t%d" % n),), 0, now_ms - (count - n) * HOUR_MS
        )
        for n in range(count)
    )
    for each in drafts:  # a broker takes a task's age from its batch
        await produce_records(target, topic, [each])


async def create_queue(
    target: Target, name: str, topic: str, dead_letter_topic: str | None = None, *, has_backoff: bool = True
) -> None:
    """Create a queue that starts at the topic's beginning."""
    settings = {LOCK_DURATION: "60000", DEAD_LETTER_TOPIC: dead_letter_topic or ""}
    if not has_backoff:
        settings[BACKOFF] = "0"
    await apply_queue_plan(target, await plan_queue(target, name, [topic], ToTime(EARLIEST), settings))


async def schedule(
    target: Target,
    topic: str,
    values: Mapping[bytes, bytes],
    hours: float = 24,
    headers: Sequence[tuple[str, bytes]] = (),
) -> None:
    """Store delayed records under the given keys, as the SDK does. No relay runs."""
    runtime = target.client.runtime
    due_ms = time.time_ns() // 10**6 + round(hours * HOUR_MS)
    for name, policy in ((topic, "delete"), (delay_topic(topic), "compact")):
        if not await fetch_topics(target, [name]):
            await create_topic(target, name, partitions=1, configs={"cleanup.policy": policy})
    for key, value in values.items():
        await runtime.sender.send(wrapped(EncodedRecord(topic, value, None, headers), key, due_ms))


async def figures(target: Target, name: str, condition: Callable[[QueueDetails], object]) -> QueueDetails:
    """Wait until a queue meets the condition, and return the queue."""

    async def met() -> QueueDetails | None:
        (queue,) = await QueueReader(target).read([await share_group(target, name)])
        return queue if condition(queue) else None

    return await until(met)


class Worker:
    """Holds its tasks, and renews their locks, until the test settles them."""

    def __init__(self, target: Target, queue: str) -> None:
        self._arrived: asyncio.Queue[Delivery] = asyncio.Queue()
        self.failures: list[object] = []
        self.member = ShareMember(
            target.cluster, ShareOptions(queue), self._take, lambda *_: None, self.failures.append
        )

    def _take(self, deliveries: list[Delivery]) -> None:
        for each in deliveries:
            self._arrived.put_nowait(each)

    async def take(self, count: int) -> list[Delivery]:
        """Acquire the next tasks."""
        self.member.limit = self.member.unsettled + count
        async with asyncio.timeout(PATIENCE):
            tasks = [await self._arrived.get() for _ in range(count)]
        self.member.limit = 0
        return tasks

    async def settle(self, outcome: Outcome, *tasks: Delivery) -> None:
        for each in tasks:
            self.member.settle(each, outcome)
        await self.member.flush()
        assert all(each.is_confirmed for each in tasks)


@contextlib.asynccontextmanager
async def worker(target: Target, queue: str, topic: str) -> AsyncIterator[Worker]:
    """A member of the queue, which releases its tasks and leaves at the end."""
    running = Worker(target, queue)
    running.member.subscribe([topic])
    try:
        await running.member.start()
        yield running
    finally:
        await running.member.close(PATIENCE)
    assert not running.failures


async def fail_one_task(target: Target, queue: str, topic: str) -> None:
    """Reject a task, and wait for its dead letter."""
    before = (
        await figures(target, queue, lambda each: each.dead_letters.count is not None)
    ).dead_letters.count
    async with worker(target, queue, topic) as working:
        await working.settle(Outcome.REJECT, *await working.take(1))
        await figures(
            target,
            queue,
            lambda each: (each.dead_letters.count or 0) > before and each.awaiting_dead_letter == 0,
        )
    await figures(target, queue, lambda each: each.workers == 0)


@contextlib.asynccontextmanager
async def busy_queue(target: Target, name: str) -> AsyncIterator[Worker]:
    """The queue `name` on the topic `name`, with its worker.

    Task 0 is accepted, and task 1 is a dead letter. Task 2 is in flight for the second time, beside task 3.
    So the depth is 4, and the oldest task is 4 hours old.
    """
    await fill_tasks(target, name)
    await create_queue(target, name, name, f"dlq.{name}", has_backoff=False)
    async with worker(target, name, name) as working:
        done, failed, retried, _ = await working.take(4)
        await working.settle(Outcome.ACCEPT, done)
        failed.error = "KeyError: 7\nin resize"
        await working.settle(Outcome.REJECT, failed)
        await working.settle(Outcome.RELEASE, retried)
        await working.take(1)
        await figures(target, name, lambda each: (each.depth, each.dead_letters.count) == (4, 1))
        yield working
