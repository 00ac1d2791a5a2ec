"""The finished tasks of queues between two clusters, and the things that a login cannot see."""

import asyncio

import pytest

import kraft
from kafkawire.private.queues import FINISHED_TASKS, FinishedTasks
from tests.mirrors.sides import MIRROR, running_side
from tests.waiting import FAILED_REQUESTS, PATIENCE, equal_to, until

pytestmark = pytest.mark.cluster

EXECUTE = f"--execute --wait {PATIENCE:g}s"


async def has_finished(side, start, *ranges):
    expected = [FinishedTasks("jobs", 0, start, ranges)]
    await until(lambda: side.call(FINISHED_TASKS, "mail"), equal_to(expected), despite=FAILED_REQUESTS)


async def drain(side):
    """Returns the tasks that ran."""
    ran = []

    async def note(task):
        ran.append(task.value)

    async with (
        kraft.connect(side.bootstrap) as client,
        client.topic("jobs", value=str).queue("mail") as queue,
    ):
        await queue.handle(note, until_end=True)
    return ran


async def test_finished_tasks_stay_finished_and_follow_the_active_site(tmp_path):
    long_task_ends = asyncio.Event()

    async def work(task):
        if task.value == "long":
            await long_task_ends.wait()

    async with running_side(tmp_path / "a") as a, running_side(tmp_path / "b") as b:
        await a.kraft("topics create jobs -p 1")
        await a.append("jobs", b"first", b"long", b"x", b"y")
        await b.mirror(a)
        async with (
            kraft.connect(a.bootstrap) as client,
            client.topic("jobs", value=str).queue("mail") as queue,
        ):
            working = asyncio.create_task(queue.handle(work, concurrency=4, until_end=True))
            await has_finished(b, 1, (2, 4))
            await b.kraft(f"mirrors promote {MIRROR} --force --execute")
            long_task_ends.set()
            await working
        assert await drain(b) == ["long"]

        # Site a works on alone. Other records take the offsets that it finishes.
        await a.append("jobs", *[b"alone"] * 5)
        assert await drain(a) == ["alone"] * 5
        await a.kraft("queues create gone --topic jobs --no-dead-letters")
        for group in ("gone", "reader"):
            await a.kraft(f"groups reset {group} --topic jobs --to end --execute")
        await b.append("jobs", b"new")
        await b.kraft(f"mirrors reverse {MIRROR} --to {a.bootstrap} {EXECUTE}")
        await until(lambda: a.kraft("groups list -o name"), lambda found: found.rows == ["mail"])
        await a.kraft(f"mirrors reverse {MIRROR} --to {b.bootstrap} {EXECUTE}")
        assert await drain(a) == ["new"]


async def test_a_moved_queue_without_new_tasks_outlives_its_deletion_at_the_source(tmp_path):
    async with running_side(tmp_path / "a") as a, running_side(tmp_path / "b") as b:
        await a.kraft("topics create jobs -p 1")
        await a.append("jobs", b"old")
        assert await drain(a) == ["old"]
        await b.mirror(a)
        await has_finished(b, 1)
        assert await drain(b) == []
        await b.refresh()
        await a.kraft("groups delete mail --execute")
        await a.append("jobs", b"new")
        await b.has("jobs", {0: b"old", 1: b"new"})
        for _ in range(2):  # a deletion follows in the second round
            await b.refresh()
        assert await drain(b) == ["new"]


async def test_a_login_that_cannot_see_everything_is_a_named_blind_spot(tmp_path):
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    async with running_side(tmp_path / "a", settings=settings) as a, running_side(tmp_path / "b") as b:
        await a.kraft("topics create jobs -p 1")
        await a.kraft("acls create --principal other --operation read --topic secret --group billing")
        await b.mirror(a, topics=("jobs", "secret"), groups=("billing", "mail*"))
        await b.refresh()
        for verb in ("describe", "promote", "verify"):
            warnings = " ".join((await b.kraft(f"mirrors {verb} {MIRROR}")).stderr.split())
            assert "topics that match 'secret' at the source" in warnings
            assert "groups that match 'billing' at the source" in warnings
