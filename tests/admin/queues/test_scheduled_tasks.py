"""Scheduled tasks and the depth of each topic, in the commands, the metrics and the console."""

import pytest

from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.queues import scheduled
from kraft.admin.operations.queues.delay_topics import DelayTopics
from kraft.admin.operations.queues.scheduled import (
    TaskChoice,
    apply_cancellation,
    find_delay_topics,
    list_scheduled,
    plan_cancellation,
)
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.celery.envelopes import Envelope
from kraft.client.sharing.priorities import priority_topic
from kraft.client.transactions import TransactionalProducer, TransactionOptions
from kraft.launch.local_cluster import HOST
from kraft.sdk.flows.delay_format import delay_topic
from tests.admin.console.calling import console_of
from tests.admin.console.test_permissions import Security
from tests.admin.queues.scenes import create_queue, fill_tasks, schedule, worker
from tests.admin.queues.test_queue_views import text_of
from tests.admin.support import only_kraft
from tests.metrics.scraping import Samples
from tests.waiting import until

RANDOM_KEY = bytes(range(240, 256))
IDS = ["late", "old", "new", "new", "django", RANDOM_KEY.hex()]
"""The tasks of `busy`, the earliest first."""


def celery_task(task_id: str, name: str) -> bytes:
    return Envelope(b"[]", "application/json", "utf-8", {"id": task_id, "task": name}, {}).encode("", "q")


@pytest.fixture
async def busy(target, queue) -> str:
    """A queue with 6 tasks, 2 more tasks of a priority that no worker has opened, and 6 scheduled tasks."""
    urgent = priority_topic(queue, 3)
    await fill_tasks(target, queue)
    await fill_tasks(target, urgent, 2)
    await create_queue(target, queue, queue)
    await schedule(target, queue, {b"late/1": celery_task("late", "shop.bill")}, -1)
    await schedule(target, queue, {RANDOM_KEY[::-1]: celery_task("old", "mail.send")}, 1)
    await schedule(target, queue, {b"new/1": celery_task("new", "mail.send")}, 2)
    await schedule(target, urgent, {b"new/2": celery_task("new", "mail.send")}, 3)
    await schedule(target, queue, {b"django": b"{}"}, 4, [("id", b"django"), ("task", b"app.clean")])
    await schedule(target, queue, {RANDOM_KEY: b"[" * 100_000, b"done": b"delivered"}, 5)
    await produce_records(
        target, delay_topic(queue), [RecordDraft(None, b"done"), RecordDraft(b"?", b"foreign")]
    )
    return queue


async def test_scheduled_tasks_are_listed_and_cancelled(cli, busy):
    async def ids(*words: str) -> list[str]:
        return (await cli.run("queues scheduled -o name", busy, *words)).rows

    listed = await cli.run("queues scheduled --limit 4", busy)
    rows = listed.rows
    assert rows[1].split()[2:] == ["due", busy, "-", "shop.bill"]
    assert rows[4].split()[3:] == [busy, "3", "mail.send"]
    assert (len(rows), "and 2 later tasks" in listed.stderr) == (5, True)
    assert await ids("--task", "app.*") == ["django"]

    cancel = f"queues cancel --queue {busy}"
    assert (await cli.run(cancel, "new")).rows[-1] == "would cancel 2 scheduled tasks"
    assert await ids() == IDS
    done = await cli.run(cancel, "new", RANDOM_KEY.hex(), "typo", "--execute")
    assert (done.rows[-1], "'typo'" in done.stderr) == ("cancelled 3 scheduled tasks", True)
    assert "stores no result" in (await cli.run(cancel, "--task", "mail.*", "--execute")).stderr
    assert await ids() == ["late", "django"]
    for words, reason in {
        f"{cancel} new": "no scheduled task has the id 'new'",
        cancel: "no task was specified",
        f"{cancel} late --all": "cannot be combined",
        "queues cancel --all": "needs --queue or --topic",
        f"{cancel} --topic {busy}x --all": "has no topic",
        f"queues scheduled {busy} --limit 0": "the limit is 0",
    }.items():
        result = await cli.run(words, status=None)
        assert (result.status in (1, 2), reason in result.stderr) == (True, True), words
    assert "1 task had become due" in (await cli.run("queues cancel --all --execute --topic", busy)).stderr
    assert await ids() == []


@only_kraft
async def test_a_relay_delivers_no_cancelled_task(cli, target, queue):
    await schedule(target, queue, {b"first": b"cancelled", b"second": b"kept"}, -1)
    await cli.run("queues cancel first --execute --topic", queue)
    async with target.client.topic(queue).read(auto_offset_reset="earliest") as reader:
        assert (await anext(aiter(reader))).value == b"kept"


@only_kraft
async def test_a_cancellation_spares_a_task_that_has_changed_and_the_reader_has_limits(target, busy):
    reader = DelayTopics(target)
    topics = await find_delay_topics(target, None, [busy])
    assert "not been read to the end" in (await list_scheduled(reader, topics, TaskChoice(), 9, -1)).gaps[0]
    plan = await plan_cancellation(reader, topics, TaskChoice(frozenset({"django", "old"})))
    await schedule(target, busy, {b"django": b"scheduled anew"})
    done = await apply_cancellation(reader, target, plan)
    assert ([each.id for each in done.tasks], len(done.notes)) == (["old"], 1)
    assert (await list_scheduled(reader, topics, TaskChoice(), 9)).count == 5
    assert (
        "more than 3 tasks" in (await list_scheduled(DelayTopics(target, 3), topics, TaskChoice(), 9)).gaps[0]
    )


@only_kraft
async def test_a_cancellation_names_an_open_transaction_that_hides_it(cli, target, queue, monkeypatch):
    await schedule(target, queue, {b"task": b"runs"})
    monkeypatch.setattr(scheduled, "STABLE_SECONDS", 0.0)
    producer = TransactionalProducer(target.cluster, queue, None, TransactionOptions(600))
    await producer.init()
    producer.begin()
    try:
        await (await producer.send(delay_topic(queue), b"undecided", key=b"other", partition=0))
        assert "an open transaction" in (await cli.run("queues cancel task --execute --topic", queue)).stderr
    finally:
        await producer.abort()
        await producer.close()


@only_kraft
async def test_only_the_chosen_tasks_count_against_the_limit(cli, busy, monkeypatch):
    monkeypatch.setattr(DelayTopics.__init__, "__defaults__", (2,))
    assert "more than 2 tasks" in (await cli.run("queues cancel --all --queue", busy, status=1)).stderr
    assert (await cli.run("queues scheduled -o name --task shop.*", busy)).rows == ["late"]
    assert (await cli.run("queues cancel old --execute --queue", busy)).rows[-1].startswith("cancelled 1")


@only_kraft
async def test_the_depth_names_a_topic_that_awaits_its_first_worker(cli, target, queue):
    await fill_tasks(target, f"{queue}.default")
    await create_queue(target, queue, f"{queue}.default")
    assert "not counted" not in (await cli.run("queues depth", queue)).stderr
    await fill_tasks(target, priority_topic(f"{queue}.mail", 3))
    assert f"{queue}.mail are not counted" in (await cli.run("queues depth", queue)).stderr


@only_kraft
async def test_a_topics_depth_covers_its_priorities_and_scheduled_tasks(cli, target, kraft_plan, busy):
    figures_of = ("topic", "waiting", "running", "scheduled", "due", "backlog")

    async def depths() -> list[list[object]]:
        return [
            [it[name] for name in figures_of] for it in (await cli.run_json("queues depth", busy))["topics"]
        ]

    async def series(*urls: str) -> dict[str, float]:
        samples = Samples(*[await text_of(url) for url in urls]).all
        return {it.name[12:]: it.value for it in samples if it.labels == {"queue": busy, "topic": busy}}

    async def findings() -> set[str]:
        report = await cli.run_json("doctor --observe 0", status=None)
        return {it["rule"] for it in report["findings"] if f"{busy} (2 tasks" in " ".join(it["subjects"])}

    nodes = [f"http://{HOST}:{node.node_port}/metrics?scope=groups" for node in kraft_plan.nodes]
    await until(depths, lambda rows: rows == [[busy, 8, 0, 6, 1, 9]])
    await until(findings, lambda rules: rules == {"queue-priority-unread"})
    assert (await cli.run("queues purge", busy)).rows == [f"would discard at most 8 tasks of queue {busy}"]
    async with worker(target, busy, busy) as working, console_of(target) as api:
        await working.take(1)
        await until(depths, lambda rows: rows == [[busy, 7, 1, 6, 1, 9]])
        expected = {"waiting": 7, "running": 1}
        await until(lambda: series(*nodes), lambda found: found == expected)
        await until(
            lambda: series(f"{api.url}metrics"), lambda it: it == expected | {"scheduled": 6, "backlog": 9}
        )
        await until(lambda: api.get(f"queues/{busy}/depth?topic={busy}"), lambda it: it["backlog"] == 9)
        await api.get(f"queues/{busy}/depth?topic=other", 404)


@only_kraft
async def test_the_api_deletes_a_topic_with_its_tasks(target, busy):
    urgent = priority_topic(busy, 3)
    sides = {urgent, delay_topic(busy), delay_topic(urgent)}
    security = Security()
    async with console_of(target, writable=True, authenticator=security, authorizer=security) as api:
        api.http.headers["Authorization"] = "alice"
        security.denied = {f"DELETE on TOPIC {urgent}", "DELETE on CLUSTER kafka-cluster"}
        await api.post(f"topics/{busy}/delete", 403)
        security.denied = set()
        preview = await api.post(f"topics/{busy}/delete")
        assert {side["name"] for side in preview["plan"]["side_topics"]} == sides
        await api.apply(preview)
    assert not await fetch_topics(target, {busy, *sides})


async def test_the_depth_has_the_priorities_that_no_worker_has_opened(cli, busy):
    assert (await cli.run_json("queues list", busy))["queues"][0]["depth"] == 8
    assert (await cli.run_json("queues describe", busy))["depth"] == 8
    assert "at most 8 tasks" in (await cli.run(f"queues create {busy}-2 --topic {busy} --dry-run")).stdout


async def test_the_api_shows_and_cancels_only_what_the_user_may(target, busy):
    security = Security()
    path = f"queues/{busy}"
    async with console_of(target, writable=True, authenticator=security, authorizer=security) as api:
        api.http.headers["Authorization"] = "alice"
        await until(lambda: api.get(f"{path}/scheduled?search=MAIL"), lambda it: it["count"] == 3)
        for denied in (f"DESCRIBE on TOPIC {busy}", f"READ on TOPIC {delay_topic(busy)}"):
            security.denied = {denied}
            await api.get(f"{path}/scheduled", 403)
            await api.post(f"{path}/cancel", 403, ids=["old"])
        for topic in (delay_topic(busy), busy):
            security.denied = {f"WRITE on TOPIC {topic}"}
            await api.post(f"{path}/cancel", 403, ids=["old"])
            await api.post(f"topics/{delay_topic(busy)}/records", 403, key="key", value="smuggled")
        security.denied = set()
        assert (await api.post(f"{path}/cancel"))["plan"]["tasks"] == []
        assert len((await api.apply(await api.post(f"{path}/cancel", ids=["old"])))["tasks"]) == 1
        await api.post(f"{path}/cancel", 404, ids=["old"])


@only_kraft
@pytest.mark.tools
async def test_the_console_lists_and_cancels_scheduled_tasks(target, busy):
    from playwright.async_api import expect

    from tests.admin.console.browser import gestures
    from tests.admin.console.browser.chromium import PHONE, console_page, visit
    from tests.admin.console.browser.test_accessibility import violations

    async with console_page(target, ConsoleOptions(writable=True)) as page:
        await visit(page, f"#/queues?queue={busy}")
        await expect(gestures.rows(page, "Topics").get_by_role("cell")).to_contain_text(
            [busy, "8", "0", "6", "1"]
        )
        await expect(gestures.rows(page, "Scheduled tasks")).to_have_count(6)
        assert not await violations(page)
        await page.get_by_label("Find by id or task").press_sequentially("mail")
        await expect(gestures.rows(page, "Scheduled tasks")).to_have_count(3)
        await page.set_viewport_size(PHONE)
        assert not await violations(page)
        dialog = await gestures.open_dialog(page, "Remove: old")
        await expect(dialog).to_contain_text("mail.send")
        await gestures.confirm(dialog, "Remove the task")
        await expect(gestures.rows(page, "Scheduled tasks")).to_have_count(2)


async def test_a_deleted_topic_takes_its_urgent_and_scheduled_tasks_along(cli, target, busy):
    urgent = priority_topic(busy, 3)
    names = {busy, urgent, delay_topic(busy), delay_topic(urgent)}
    assert set((await cli.run("topics delete --dry-run -o name", busy)).rows) == names
    await cli.run("topics delete", busy)
    assert not await fetch_topics(target, names)


async def test_a_queue_skips_the_urgent_tasks_too(cli, busy):
    await cli.run(f"groups reset {busy} --to end --execute")
    await cli.run(f"queues create {busy}-2 --topic {busy} --from end")
    for queue in (busy, f"{busy}-2"):
        offsets = (await cli.run_json("groups describe", queue))["offsets"]
        assert {row["topic"]: row["committed"] for row in offsets} == {busy: 6, priority_topic(busy, 3): 2}
