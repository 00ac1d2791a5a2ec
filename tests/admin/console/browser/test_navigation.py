"""Links, the keyboard, and refreshes that leave the user alone."""

import pytest
from playwright.async_api import Page, expect

from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from tests.admin.console.browser.chromium import visit
from tests.admin.console.browser.gestures import (
    button,
    figure,
    fill,
    link,
    open_dialog,
    record_keys,
    rows,
    set_hidden,
)
from tests.admin.support import only_kraft

pytestmark = pytest.mark.tools


@only_kraft
async def test_a_link_holds_the_view_and_back_returns(page: Page, target: Target, orders: str) -> None:
    wide = f"{orders}-wide"
    await create_topic(target, wide, partitions=53, replication_factor=1)
    await visit(page, "#/topics")
    await fill(page, {"Filter topics": orders})
    await button(page, "Partitions").click()
    await link(page, wide).click()
    await expect(rows(page, "Partitions")).to_have_count(50)
    await button(page, "Next").click()
    await page.reload()
    await expect(rows(page, "Partitions").get_by_role("link")).to_have_text(["50", "51", "52"])
    await page.go_back()
    await expect(rows(page, "Topics").get_by_role("link")).to_have_text([wide, "Search", orders, "Search"])
    await expect(page.get_by_label("Filter topics")).to_have_value(orders)

    await visit(page, f"#/messages?filter={orders}")
    await link(page, f"Search {orders}").click()
    await fill(page, {"Key": "order-7"})
    await page.keyboard.press("Enter")
    await record_keys(page).click()
    await page.reload()
    record = page.get_by_role("region", name="Record")
    await expect(record).to_contain_text('"total": 7')
    await page.go_back()
    await expect(record).to_be_hidden()
    await page.go_back()
    await expect(page.get_by_label("Key", exact=True)).to_have_value("")
    await expect(record_keys(page)).to_have_count(50)

    await visit(page, f"#/topics?topic={orders}x")
    await expect(page.get_by_role("alert")).to_contain_text(f"Did you mean '{orders}'")
    await visit(page, "#/%zz")
    await expect(page.get_by_role("heading", level=1)).to_have_text("Not found")


@only_kraft
async def test_the_keyboard_alone_finds_a_record(page: Page, orders: str) -> None:
    press = page.keyboard.press
    await visit(page, "#/groups")
    await press("2")
    await expect(page.get_by_role("heading", name="Topics")).to_be_focused()
    await press("Control+k")
    await page.keyboard.type(orders)
    await expect(page.get_by_role("option")).to_have_count(2)
    for key in ("ArrowDown", "Enter", "/", *"order-*1", "Enter"):
        await press(key)
    await expect(record_keys(page)).to_have_count(6)
    for key in ("Escape", "j", "Enter", "j"):
        await press(key)
    await expect(page.get_by_role("region", name="Record")).to_contain_text("order-41")
    await press("Escape")
    await expect(page.get_by_role("region", name="Record")).to_be_hidden()

    for key in ("?", "Space", "Escape", "1"):  # switches single keys off
        await press(key)
    await expect(rows(page, "Records").nth(1).get_by_role("link")).to_be_focused()


@only_kraft
async def test_a_refresh_keeps_focus_selection_and_scroll(page: Page, target: Target, orders: str) -> None:
    await page.set_viewport_size({"width": 1200, "height": 400})
    await visit(page, f"#/topics?topic={orders}&sort=-end")
    partitions = rows(page, "Partitions").get_by_role("link")
    await expect(partitions).to_have_text(["0", "1"])
    await partitions.last.evaluate(
        "link => { link.focus(); getSelection().selectAllChildren(link); scrollTo(0, 40) }"
    )
    await produce_records(target, orders, [RecordDraft(b"v", partition=1)])
    await expect(partitions).to_have_text(["1", "0"])
    assert await page.evaluate("[document.activeElement.text, String(getSelection()), scrollY]") == [
        "1",
        "1",
        40,
    ]

    dialog = await open_dialog(page, "Alter", {"Configs": "half a li"})
    await produce_records(target, orders, [RecordDraft(b"v")])
    await expect(figure(page, "Records")).to_have_text("62 by offsets")
    await expect(dialog.locator(":focus")).to_have_value("half a li")
    assert await page.evaluate("document.getAnimations().length") == 0


@only_kraft
async def test_a_hidden_tab_asks_nothing_and_old_data_is_marked(page: Page, orders: str) -> None:
    await page.clock.install()
    await visit(page, f"#/topics?topic={orders}")
    await set_hidden(page, hidden=True)
    await page.evaluate(
        "() => { const real = fetch; window.asked = 0; fetch = (...all) => (asked++, real(...all)) }"
    )
    await page.clock.fast_forward("30:00")
    assert await page.evaluate("asked") == 0

    await page.context.set_offline(True)
    await set_hidden(page, hidden=False)
    await expect(page.get_by_role("alert")).to_contain_text("may be out of date")
    await expect(figure(page, "Records")).to_have_text("60 by offsets")
    await page.context.set_offline(False)
    await page.clock.fast_forward("00:10")
    await expect(page.get_by_role("alert")).to_be_hidden()


@only_kraft
async def test_a_page_whose_script_is_broken_says_so(page: Page) -> None:
    await visit(page, "#/topics")
    await expect(page.get_by_text("has not started")).to_have_count(0)
    await page.route("**/main.js", lambda route: route.fulfill(content_type="text/javascript", body=""))
    await page.reload()
    await expect(page.get_by_role("alert")).to_contain_text("Reload the page.")
