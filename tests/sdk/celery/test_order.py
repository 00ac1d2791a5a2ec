"""The order in which a worker begins its tasks, and the tasks that it takes before their time."""

import json
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

import kraft.sync
from kraft.sdk.flows.delay_format import delay_topic
from tests.sdk.celery.sites import Site
from tests.waiting import PATIENCE, equal_to, eventually

pytestmark = pytest.mark.cluster

STORED_BY_0_5 = json.loads((Path(__file__).parent / "stored_by_0_5.json").read_text())


@pytest.fixture
def site(kraft_bootstrap: str, tmp_path: Path) -> Iterator[Site]:
    with Site(kraft_bootstrap, tmp_path, queue_order_strategy="priority") as site:
        yield site


def test_priorities_come_first_and_then_the_order_of_queues(site: Site) -> None:
    for queue in "ab":  # the worker finds these priority topics at its start
        site.send("note", "warm", queue=queue, priority=9)
    worker = site.worker("-Pthreads", "-c1", "--prefetch-multiplier=8", "-Qb,a")
    site.await_journal("warm", "warm")
    with site.closed_gate():
        site.send("hold", "long", queue="a")
        site.await_journal("long began")
        for number, (queue, priority) in enumerate([("a", 9), ("b", 9), ("a", 0), ("b", 0)], 4):
            site.send("note", f"{queue}{priority}", queue=queue, priority=priority)
            eventually(lambda: site.log(worker).count(" received"), equal_to(number))
        site.ask("ping")  # the worker has passed on the last task
    site.await_journal("a9")
    assert list(site.journal)[3:] == ["b0", "a0", "b9", "a9"]


@pytest.mark.parametrize("acks_late", [False, pytest.param(True, marks=pytest.mark.long)])
def test_without_prefetch_an_urgent_task_gets_the_next_slot(site: Site, acks_late: bool) -> None:
    site.settings |= {"worker_disable_prefetch": True, "task_acks_late": acks_late}
    with site.closed_gate():
        site.send("hold", "long", priority=9)
        for _ in range(5):
            site.send("note", "backlog", priority=9)
        worker = site.worker("-c1")
        site.await_journal("long began")
        site.send("note", "urgent")
        eventually(lambda: site.depth() == 6 + acks_late)
        assert site.ask("reserved") == []
    site.await_journal(*["backlog"] * 5)
    assert list(site.journal) == ["long began", "long ended", "urgent", "backlog"]
    assert "Ignoring" not in site.log(worker)


def test_tasks_of_0_5_run_and_wait_for_their_eta_in_the_delay_topic(site: Site) -> None:
    topic = f"{site.namespace}.celery"
    soon = datetime.now(UTC).replace(tzinfo=None) + timedelta(seconds=5)
    with kraft.sync.connect(site.bootstrap) as k:
        queue = k.topic(topic)
        delayed = k.topic(delay_topic(topic), key=bytes, value=kraft.optional(bytes))
        queue.create()
        delayed.create(partitions=1, config={"cleanup.policy": "compact"})
        for each in STORED_BY_0_5["queue"]:
            queue.send(each.replace("2100-01-01T00:00:00", soon.isoformat()).encode())
        for each in STORED_BY_0_5["delayed"]:
            headers = [(name, value and value.encode()) for name, value in each["headers"]]
            delayed.send(each["value"].encode(), key=bytes.fromhex(each["key"]), headers=headers)
        worker = site.worker("-Pthreads", "-c1", "--prefetch-multiplier=1")
        site.await_journal("plain", "priority", "countdown", "naive soon")
        assert datetime.now(UTC).replace(tzinfo=None) >= soon
        eventually(lambda: sum(b"2200-01-01" in (each or b"") for each in delayed.values()) == 2)
    assert site.ask("scheduled") == []

    site.app.control.revoke(["naive", "protocol 1"])
    eventually(lambda: site.log(worker).count("Discarding revoked task") == 2)
    assert set(site.journal.values()) == {1}
    assert site.send("note", "last").get(PATIENCE)
