"""Charts show their gaps and a chosen period, and each time names its zone."""

import re

import pytest
from playwright.async_api import Route, expect

from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.target import Target
from tests.admin.console.browser.chromium import console_page, visit
from tests.admin.console.browser.conftest import NOON_MS
from tests.admin.console.browser.gestures import fill, record_keys, rows
from tests.admin.support import only_kraft

pytestmark = pytest.mark.tools

RATES = {0: 9000, 10: 20, 20: 20, 400: 30, 410: 30, 420: 40}
"""Records a second, by the seconds after NOON_MS. The chart ends at second 450."""


async def with_old_samples(route: Route) -> None:
    page = await (await route.fetch()).json()
    page["times"] = {"now_ms": NOON_MS + 450_000, "gap_ms": 20_000}
    page["rates"] = [
        {"time_ms": NOON_MS + 1000 * second, "records_per_second": rate, "bytes_per_second": rate}
        for second, rate in RATES.items()
    ]
    await route.fulfill(json=page)


@only_kraft
async def test_gaps_periods_and_zones(target: Target, orders: str) -> None:
    async with console_page(target, ConsoleOptions(), timezone_id="Asia/Kolkata") as page:
        await page.route(re.compile(r"/api/topics/-\?"), with_old_samples)
        await visit(page, f"#/topics?topic={orders}")
        chart = page.get_by_role("img", name="Records a second")
        await expect(chart).to_have_accessible_name(re.compile("highest 40;"))
        await page.get_by_label("Period of the chart").select_option("All")
        await expect(chart).to_have_accessible_name(
            "Records a second since 2025-01-01 17:30:00 UTC+5:30: latest 40, highest 9K; "
            "not measured from 17:30:20 to 17:36:40; not measured from 17:37:00 to 17:37:30"
        )
        await expect(chart.locator(".line")).to_have_count(2)
        await expect(chart.locator(".x-axis span").last).to_have_text("17:37:30 UTC+5:30")

        await page.get_by_role("button", name="Switch to UTC").click()
        await expect(chart.locator(".x-axis span").last).to_have_text("12:07:30 UTC")
        await page.unroute_all(behavior="ignoreErrors")
        await visit(page, f"#/messages?topic={orders}")
        await fill(page, {"From": "2025-01-01 12:59"})
        await page.keyboard.press("Enter")
        await expect(record_keys(page)).to_have_text(["order-59"])
        await expect(page.get_by_role("columnheader").first).to_have_text("Time (UTC)")
        await expect(rows(page, "Records")).to_contain_text("2025-01-01 12:59:00.000")
