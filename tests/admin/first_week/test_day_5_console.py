"""Friday: the console. Each task begins on the start page, and follows only the words on the screen."""

import pytest
from playwright.async_api import Page, expect

from kraft.admin.operations.groups.listing import describe_group
from kraft.admin.operations.topics.listing import describe_topic
from tests.admin.console.browser.chromium import visit
from tests.admin.console.browser.gestures import (
    confirm,
    figure,
    fill,
    link,
    open_dialog,
    preview,
    record_keys,
    rows,
    tab,
)

pytestmark = pytest.mark.tools


async def look_up(page: Page, screen: str, name: str) -> None:
    """Open a topic or a group. A test asks for `page` last, so that the console's first sample has both."""
    await visit(page, "")
    await link(page.get_by_role("navigation", name="Screens"), screen).click()
    await page.get_by_role("searchbox", name="Filter").fill(name)
    await link(page, name).click()


async def test_25_see_whether_the_cluster_is_well(page):
    await visit(page, "")
    await expect(figure(page, "Brokers up")).to_have_text("3 of 3")
    await expect(figure(page, "Offline")).to_have_text("0")


async def test_26_find_the_order_of_a_customer_by_its_key(orders, page):
    await look_up(page, "Topics", orders)
    await tab(page, "Messages").click()
    await fill(page, {"Key": "order-7"})
    await page.keyboard.press("Enter")
    await expect(record_keys(page)).to_have_text(["order-7"])


async def test_27_learn_which_groups_read_a_topic_and_how_far_they_lag(orders, billing, page):
    await look_up(page, "Topics", orders)
    await link(rows(page, "Groups"), billing).click()
    await expect(figure(page, "Lag")).to_have_text("40")


async def test_28_see_the_message_at_which_a_group_is_stuck(billing, page):
    await look_up(page, "Groups", billing)
    await link(rows(page, "Offsets").first, "10").click()
    await expect(record_keys(page).first).to_have_text("order-20")


async def test_29_let_a_group_read_everything_again(target, billing, page):
    await look_up(page, "Groups", billing)
    dialog = await open_dialog(page, "Reset offsets")
    await preview(dialog)
    await expect(figure(dialog, "Read again")).to_have_text("20")
    await confirm(dialog, "Reset offsets")
    assert [each.committed for each in (await describe_group(target, billing)).offsets] == [0, 0]


async def test_30_allow_larger_messages_in_a_topic(target, orders, page):
    await look_up(page, "Topics", orders)
    await link(page, "All settings").click()
    dialog = await open_dialog(page, "Edit max.message.bytes")
    await dialog.get_by_role("textbox").fill("5MB")
    await preview(dialog)
    await confirm(dialog, "Apply")
    configs = (await describe_topic(target, orders, measured=False)).configs
    assert configs == {"max.message.bytes": "5000000", "retention.ms": "-1"}
