"""Each screen and dialog passes axe in both themes, and fits a phone."""

import re

import pytest
from axe_playwright_python.async_playwright import Axe
from playwright.async_api import Page

from tests.admin.console.browser.chromium import DESKTOP, PHONE, visit
from tests.admin.console.browser.gestures import (
    button,
    open_dialog,
    preview,
)
from tests.admin.support import only_kraft

pytestmark = pytest.mark.tools


async def violations(page: Page) -> list[str]:
    found = (await Axe().run(page)).response["violations"]
    faults = [
        f"{rule['id']}: {node['html']} {node['failureSummary']}"
        for rule in found
        for node in rule["nodes"][:2]
    ]
    if await page.evaluate("document.documentElement.scrollWidth > innerWidth"):
        faults.append("the page scrolls sideways")
    return [f"{page.url}: {fault}" for fault in faults]


@only_kraft
@pytest.mark.parametrize(
    ("theme", "viewport"),
    [("light", DESKTOP), ("dark", DESKTOP), ("light", PHONE)],
    ids=["light", "dark", "phone"],
)
async def test_screens_and_dialogs(page: Page, orders: str, billing: str, theme: str, viewport: dict) -> None:
    await page.emulate_media(color_scheme=theme)
    await page.set_viewport_size(viewport)
    views = {
        "cluster": "Go to a topic or group",
        f"cluster?broker=1&filter={orders}": None,
        f"topics?filter={orders}": "Create topic",
        f"topics?topic={orders}": "Truncate",
        f"topics?topic={orders}x": None,
        f"messages?topic={orders}&value=failed&partition=0": "Produce",
        f"messages?topic={orders}&value=failed&record=0-0": "Replay",
        "configuration?filter=listener": None,
        f"configuration?topic={orders}&filter=retention": None,
        f"groups?filter={orders}": None,
        f"groups?group={billing}": None,
    }
    faults = []
    for view, opener in views.items():
        await visit(page, f"#/{view}")
        faults += await violations(page)
        if opener:
            await open_dialog(page, opener)
            faults += await violations(page)
            await page.keyboard.press("Escape")
    await preview(await open_dialog(page, "Reset offsets"))
    faults += await violations(page)
    assert not faults, "\n".join(faults)


@only_kraft
async def test_the_theme_follows_the_system_until_it_is_switched(page: Page) -> None:
    async def is_dark() -> bool:
        colour = await page.evaluate("getComputedStyle(document.body).backgroundColor")
        return int(re.findall(r"\d+", colour)[0]) < 128

    await page.emulate_media(color_scheme="dark")
    await visit(page, "#/groups")
    assert await is_dark()
    await button(page, "Switch between light and dark").click()
    await page.reload()
    assert not await is_dark()
