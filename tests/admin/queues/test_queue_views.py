"""A queue in the metrics of nodes and console, in the console's API and pages, and in `kraft top`."""

import aiohttp
import pytest

from kraft.admin.console.state import ConsoleOptions
from kraft.launch.local_cluster import HOST
from kraft.server.metrics.catalogue import QueueMetrics, metrics_of
from tests.admin.console.calling import console_of
from tests.admin.console.test_permissions import Security
from tests.admin.queues.scenes import busy_queue, figures
from tests.admin.support import only_kraft
from tests.metrics.scraping import Samples
from tests.waiting import until

BUSY = {
    "kraft_queue_workers": 1,
    "kraft_queue_start_offset": 2,
    "kraft_queue_depth": 4,
    "kraft_queue_oldest_task_age_seconds": 4,
    "kraft_queue_in_flight": 2,
    "kraft_queue_backing_off": 0,
    "kraft_queue_awaiting_dead_letter": 0,
    "kraft_queue_redeliveries_total": 1,
    "kraft_queue_failed_total": 1,
    "kraft_queue_dead_lettered_total": 1,
    "kraft_queue_dead_letters": 1,
    "kraft_queue_deleted_tasks": 0,
    "kraft_queue_waiting": 2,
    "kraft_queue_running": 2,
}
"""The series of `busy_queue`, with the age in whole hours."""
OF_THE_CONSOLE = [
    ("kraft_queue_backlog", {"queue", "topic"}, 4),
    ("kraft_queue_scheduled", {"queue", "topic"}, 0),
]
"""A node reads no delay topic."""


async def text_of(url: str) -> str:
    async with aiohttp.request("GET", url, raise_for_status=True) as response:
        return await response.text()


@only_kraft
async def test_nodes_and_console_serve_the_same_series_once(target, kraft_plan, queue):
    async def series(*urls: str) -> list[tuple[str, set[str], float]]:
        samples = Samples(*[await text_of(url) for url in urls]).all
        return sorted(
            (each.name, set(each.labels), each.value // 3600 if each.name.endswith("seconds") else each.value)
            for each in samples
            if each.labels.get("queue") == queue
        )

    names = [each.strimzi for each in metrics_of(QueueMetrics).values()]
    expected = sorted((each.name, set(each.labels), BUSY[each.name]) for each in names)
    nodes = [f"http://{HOST}:{node.node_port}/metrics?scope=groups" for node in kraft_plan.nodes]
    async with busy_queue(target, queue), console_of(target) as api:
        for urls, more in ((nodes, []), ([f"{api.url}metrics"], OF_THE_CONSOLE)):

            async def is_served(urls: list[str] = urls, more: list = more) -> bool:
                return await series(*urls) == sorted(expected + more)

            await until(is_served)


@only_kraft
async def test_the_api_shows_and_replays_only_what_the_user_may(target, queue):
    security = Security()
    dead_letter_topic = f"dlq.{queue}"
    async with (
        busy_queue(target, queue),
        console_of(target, writable=True, authenticator=security, authorizer=security) as api,
    ):
        api.http.headers["Authorization"] = "alice"

        async def is_listed() -> bool:
            (line,) = (each for each in (await api.get("queues"))["queues"] if each["name"] == queue)
            return (line["depth"], line["dead_letters"]["count"]) == (4, 1)

        async def has_grown() -> bool:
            return (await api.get(f"queues/{queue}"))["queue"]["depth"] == 6  # a task, and its marker

        await until(is_listed)
        for denied in (f"DESCRIBE on TOPIC {dead_letter_topic}", f"DESCRIBE_CONFIGS on GROUP {queue}"):
            security.denied = {denied}
            assert dead_letter_topic not in f"{await api.get('queues')} {await api.get(f'queues/{queue}')}"
        security.denied = {f"DESCRIBE on TOPIC {queue}", "DESCRIBE on TOPIC *"}
        assert queue not in str(await api.get("queues"))
        await api.get(f"queues/{queue}", 403)
        for denied in (
            f"WRITE on TOPIC {queue}",
            f"READ on TOPIC {dead_letter_topic}",
            f"DELETE on TOPIC {dead_letter_topic}",
        ):
            security.denied = {denied, "DELETE on CLUSTER kafka-cluster"}
            await api.post(f"queues/{queue}/replay", 403)
        security.denied = set()
        first, second = [await api.post(f"queues/{queue}/replay") for _ in range(2)]
        assert (await api.apply(first))["removed"] == 1
        await api.apply(second, 409)
        await until(has_grown)


@only_kraft
@pytest.mark.tools
async def test_top_shows_a_queue_and_replays_its_dead_letters(cli, target, bootstrap, queue):
    from tests.admin.top.seat import top

    async with busy_queue(target, queue), top(bootstrap) as seat:
        await seat.press("7", "/")
        await seat.enter(queue)
        await seat.sees(rf"{queue} +1 +4 +4h\w* +2 +1 +1 ", r"7 queues \? help")
        await seat.press("enter")
        await seat.sees("depth 4", "in flight 2", rf"{queue} +0 +2 +4 +4h")
        await seat.press("d")
        await seat.sees("key-1 +KeyError: 7 +task-1")
        await seat.press("escape", "r")
        await seat.sees("would send 1 task", "x ")
        await seat.press("x")
        await seat.sees("removed 1 dead letter")


@only_kraft
@pytest.mark.tools
async def test_the_console_shows_a_queue_and_replays_its_dead_letters(target, queue):
    from playwright.async_api import expect

    from tests.admin.console.browser import gestures
    from tests.admin.console.browser.chromium import PHONE, console_page, visit
    from tests.admin.console.browser.test_accessibility import violations

    async with busy_queue(target, queue), console_page(target, ConsoleOptions(writable=True)) as page:
        await visit(page, f"#/queues?filter={queue}")
        cells = gestures.rows(page, "Queues").get_by_role("cell")
        await expect(cells).to_contain_text([queue, "1", "4", "4 h", "2", "1", "1"])
        assert not await violations(page)
        await gestures.link(page, queue).click()
        await gestures.figure(page, "Dead letters").get_by_role("link").click()
        await expect(gestures.record_keys(page)).to_have_text(["key-1"])
        await expect(page.locator("td.record-header")).to_have_text("KeyError: 7")
        await page.go_back()
        await expect(gestures.figure(page, "In flight")).to_have_text("2")
        await page.set_viewport_size(PHONE)
        assert not await violations(page)
        dialog = await gestures.open_dialog(page, "Replay dead letters")
        await gestures.preview(dialog)
        await gestures.confirm(dialog, "Replay")
        await expect(gestures.figure(page, "Dead letters")).to_have_text("0")
        await figures(target, queue, lambda each: each.depth == 6)  # a task, and its marker


@only_kraft
@pytest.mark.tools
async def test_a_narrow_top_keeps_the_name_and_the_dead_letters(target, bootstrap, queue) -> None:
    from tests.admin.top.seat import top

    async with busy_queue(target, queue), top(bootstrap, "queues", size=(60, 24)) as seat:
        await seat.press("/")
        await seat.enter(queue)
        await seat.sees("DEAD", rf"{queue[:12]}\S* +1 +4 +4h")
