"""Writes docs/pictures/console*.png: the console on the showcase, with the fonts Inter and JetBrains Mono."""

import asyncio
from pathlib import Path

from playwright.async_api import Page, expect

from benchmarks.admin.showcase import showcase
from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.target import Target
from tests.admin.console.browser.chromium import console_page, visit
from tests.admin.console.browser.gestures import button, fill, open_dialog, preview, record_keys, rows

PICTURES = Path(__file__).parents[4] / "docs" / "pictures"
CALM_REFRESHES = 9
OUTAGE_REFRESHES = 3


async def watch(page: Page, refreshes: int) -> None:
    for _ in range(refreshes):
        await page.wait_for_event("response", lambda response: response.url.endswith("/api/cluster"))


async def photograph(page: Page, name: str) -> None:
    await page.mouse.move(0, 0)
    await page.screenshot(path=PICTURES / f"{name}.png")


async def main() -> None:
    async with (
        showcase() as shop,
        Target(shop.bootstrap) as target,
        console_page(target, ConsoleOptions(name="shop", writable=True), device_scale_factor=1.5) as page,
    ):
        await visit(page, "#/messages?topic=orders&field=cents>=15000&value=grace")
        await page.emulate_media(color_scheme="dark")
        await record_keys(page).nth(3).click()
        await expect(page.get_by_role("heading", name="Headers")).to_be_visible()
        await photograph(page, "console-messages")

        await page.emulate_media(color_scheme="light")
        await visit(page, "#/cluster")
        await watch(page, CALM_REFRESHES)
        await shop.kill_broker()
        await expect(rows(page, "Replicas out of sync").first).to_be_visible()
        await watch(page, OUTAGE_REFRESHES)
        await expect(button(page, "Examine again")).to_be_visible()
        await photograph(page, "console")

        await shop.heal()
        await visit(page, "#/groups?group=warehouse-export")
        dialog = await open_dialog(page, "Reset offsets")
        await dialog.get_by_label("Move").select_option("To a time")
        await fill(dialog, {"Time": "1h ago"})
        await preview(dialog)
        await photograph(page, "console-reset")


if __name__ == "__main__":
    asyncio.run(main())
