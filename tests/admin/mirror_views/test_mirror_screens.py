"""A mirror in the metrics of nodes, in the console's API and pages, and in `kraft top`."""

import pytest

from kraft.admin.console.state import ConsoleOptions
from kraft.server.metrics.catalogue import MirrorMetrics, metrics_of
from tests.admin.console.calling import console_of
from tests.admin.mirror_views.scenes import send


async def test_the_metrics_follow_a_mirror(troubled):
    scraped = troubled.copy.scraped
    await scraped.shows("kraft_mirror_lag_seconds", [0])
    samples = await scraped.shows("kraft_mirror_lag", [0])
    assert {sample.name: set(sample.labels) for sample in samples.all if "mirror" in sample.name} == {
        metric.strimzi.name: set(metric.strimzi.labels) for metric in metrics_of(MirrorMetrics).values()
    }
    assert samples("kraft_mirror_problems", mirror="old", kind="topic-exists") == [1]
    assert samples("kraft_mirror_copied_bytes_total")[0] > 0
    await troubled.put(is_paused=True)
    await send(troubled.source, "orders", "d")
    await scraped.shows("kraft_mirror_paused", [1])
    await scraped.until(lambda seen: any(seen("kraft_mirror_lag_seconds", topic="orders", partition=0)))
    await troubled.promote("orders")
    await scraped.shows("kraft_mirror_lag_seconds", [])


async def test_the_api_shows_and_pauses_a_mirror(troubled):
    async with console_of(troubled.copy, writable=True) as api:
        (mirror,) = (await api.get("mirrors"))["mirrors"]
        assert [(topic["name"], topic["partitions"]) for topic in mirror["topics"]] == [("orders", [])]
        assert [(await api.get(f"topics/{name}"))["mirror"] for name in ("orders", "taken")] == ["old", None]
        for is_paused, state in ((True, "paused"), (False, "mirroring")):
            await api.post("mirrors/old/pause", is_paused=is_paused)
            assert (await api.get("mirrors/old"))["state"] == state
        await api.post("mirrors/new/pause", 404, is_paused=True)


@pytest.mark.tools
async def test_top_shows_and_pauses_a_mirror(troubled):
    from tests.admin.top.seat import top

    async with top(troubled.copy.address) as seat:
        await seat.press("8")
        await seat.sees(r"old +mirroring +1 +0 +\w+ +topic-exists", "8 mirrors", "Delete this cluster's")
        await seat.press("enter")
        await seat.sees("groups 1 synced", r"orders +mirroring +1 +0", "taken: ")
        await seat.press("enter")
        await seat.sees(r"mirror old \(read-only\)")
        await seat.press("escape")
        await seat.sees("p pause")
        await seat.press("p", "enter")
        await troubled.copy.scraped.shows("kraft_mirror_paused", [1])


@pytest.mark.tools
async def test_the_console_shows_and_pauses_a_mirror(troubled):
    from playwright.async_api import expect

    from tests.admin.console.browser import gestures
    from tests.admin.console.browser.chromium import PHONE, console_page, visit
    from tests.admin.console.browser.test_accessibility import violations

    async with console_page(troubled.copy, ConsoleOptions(writable=True)) as page:
        await visit(page, "#/topics?filter=orders")
        await expect(gestures.rows(page, "Topics")).to_contain_text("mirror old")
        await visit(page, "#/mirrors")
        await expect(gestures.rows(page, "Mirrors").get_by_role("cell")).to_contain_text(
            ["old", "topic-exists"]
        )
        await gestures.link(page, "old").click()
        await gestures.link(page, "orders").click()
        await gestures.link(page, "mirror old").click()
        await expect(page.get_by_role("alert")).to_contain_text("--exclude taken")
        await expect(gestures.rows(page, "Groups").get_by_role("cell")).to_contain_text(["billing", "synced"])
        await page.set_viewport_size(PHONE)
        assert not await violations(page)
        for verb, paused in (("Pause", 1), ("Resume", 0)):
            await gestures.confirm(await gestures.open_dialog(page, verb), verb)
            await troubled.copy.scraped.shows("kraft_mirror_paused", [paused])
