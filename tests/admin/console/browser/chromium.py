"""Opens the console in a headless Chromium, and fails on a script error or a request to another host."""

import contextlib
import shutil
from collections.abc import AsyncIterator

from playwright.async_api import ConsoleMessage, Page, async_playwright, expect

from kraft.admin.console.app import create_console, serving
from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.target import Target

PATIENCE_MS = 60_000
DESKTOP = {"width": 1440, "height": 900}
PHONE = {"width": 375, "height": 740}
FLAGS = (
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
)


def find_chromium() -> str:
    """Prefer the headless shell, as Playwright does: the shell starts faster than the whole browser."""
    programs = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome")
    found = next(filter(None, map(shutil.which, programs)), None)
    assert found, "Chromium is not on PATH. Install the package `chromium`."
    return found


def is_fault(message: ConsoleMessage) -> bool:
    """Chromium logs each failed request. The page handles a failure of the API, but status 500 is a bug."""
    is_handled = message.text.startswith("Failed to load resource") and "/api/" in message.location["url"]
    return message.type == "error" and (not is_handled or "status of 500" in message.text)


@contextlib.asynccontextmanager
async def browsing(url: str, **context_options: object) -> AsyncIterator[Page]:
    """A blank page whose relative addresses, such as `#/topics`, begin at `url`."""
    faults: list[str] = []
    expect.set_options(timeout=PATIENCE_MS)
    options = {
        "base_url": url,
        "viewport": DESKTOP,
        "locale": "en-GB",
        "timezone_id": "UTC",
    } | context_options
    async with (
        async_playwright() as playwright,
        await playwright.chromium.launch(executable_path=find_chromium(), args=FLAGS) as browser,
    ):
        page = await browser.new_page(**options)
        page.set_default_timeout(PATIENCE_MS)
        page.on("pageerror", lambda error: faults.append(error.stack or error.message))
        page.on("console", lambda message: is_fault(message) and faults.append(message.text))
        page.on("request", lambda request: request.url.startswith(url) or faults.append(request.url))
        try:
            yield page
        finally:
            assert not faults, "\n".join(faults)


@contextlib.asynccontextmanager
async def console_page(
    target: Target, options: ConsoleOptions, **context_options: object
) -> AsyncIterator[Page]:
    """Serve a console in this process, and open a blank page for that console."""
    async with (
        serving(create_console(target, options), "127.0.0.1", 0) as url,
        browsing(url, **context_options) as page,
    ):
        yield page


async def visit(page: Page, link: str) -> None:
    """Open a view, and wait until nothing in the view is loading."""
    await page.goto(link)
    await expect(page.locator("main:not(:has(.loading, [aria-busy=true]))")).to_be_visible()
