"""Finds and uses the parts of a page by their roles and labels, as a person would."""

from playwright.async_api import Locator, Page, expect


def button(scope: Page | Locator, name: str) -> Locator:
    return scope.get_by_role("button", name=name, exact=True)


def link(scope: Page | Locator, name: str) -> Locator:
    return scope.get_by_role("link", name=name, exact=True)


def tab(page: Page, name: str) -> Locator:
    return link(page.get_by_role("navigation", name="Sections"), name)


def rows(page: Page, table: str) -> Locator:
    return page.get_by_role("table", name=table, exact=True).locator("tbody tr")


def figure(scope: Page | Locator, label: str) -> Locator:
    return scope.locator(f".figures dt:text-is('{label}') + dd")


def record_keys(page: Page) -> Locator:
    return rows(page, "Records").locator(".record-key")


async def fill(scope: Page | Locator, values: dict[str, str]) -> None:
    for label, value in values.items():
        await scope.get_by_label(label, exact=True).fill(value)


async def open_dialog(page: Page, opener: str, values: dict[str, str] | None = None) -> Locator:
    await button(page, opener).click()
    dialog = page.get_by_role("dialog")
    await fill(dialog, values or {})
    return dialog


async def preview(dialog: Locator) -> None:
    await button(dialog, "Preview").click()
    await expect(dialog.get_by_role("region", name="Preview")).to_be_focused()


async def confirm(dialog: Locator, verb: str) -> None:
    await button(dialog, verb).click()
    await expect(dialog).to_be_hidden()


async def set_hidden(page: Page, *, hidden: bool) -> None:
    """Tell the page that its tab is hidden or shown. A headless tab is always visible."""
    script = """value => {
        Object.defineProperty(document, "hidden", { value, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
    }"""
    await page.evaluate(script, hidden)
