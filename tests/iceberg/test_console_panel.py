"""The console shows a topic's table."""

import asyncio

import pytest

from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.target import Target
from tests.iceberg.lakes import running_lake
from tests.waiting import PATIENCE

pytestmark = [pytest.mark.tools, pytest.mark.cluster]


async def test_the_topics_page_has_the_rows_the_lag_and_the_problem(tmp_path):
    from playwright.async_api import expect

    from tests.admin.console.browser.chromium import console_page, visit

    def fill(lake):
        lake.produce(lake.topic("iceberg.commit.interval.ms=500", name="orders"), {"n": 1}, b"bad")
        lake.flush("orders")
        lake.folder.rename(tmp_path / "away")
        lake.produce("orders", {"n": 2})

    with running_lake(tmp_path) as lake:
        await asyncio.to_thread(fill, lake)
        async with (
            Target(lake.bootstrap, timeout=PATIENCE) as target,
            console_page(target, ConsoleOptions()) as page,
        ):
            await visit(page, "#/topics?topic=orders")
            panel = page.locator(".panel", has_text="Iceberg table")
            await expect(panel).to_contain_text("failing")
            await expect(panel.locator("dd")).to_contain_text(["each record", "2", "1 offset", "1"])
