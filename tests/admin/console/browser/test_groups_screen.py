"""The groups screen shows lag, and resets offsets only after a preview."""

import re

import pytest
from playwright.async_api import Page, expect

import kraft
from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.groups.listing import describe_group
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.target import Target
from kraft.launch.local_cluster import HOST, ClusterPlan
from tests.admin.console.browser.chromium import browsing, console_page, visit
from tests.admin.console.browser.gestures import (
    button,
    confirm,
    figure,
    fill,
    link,
    open_dialog,
    preview,
    record_keys,
    rows,
)
from tests.admin.support import only_kraft

pytestmark = pytest.mark.tools


async def test_lag_is_charted_and_a_reset_is_previewed(page: Page, target: Target, orders: str) -> None:
    group = f"<b>{orders}/a?b#c&d 100%"
    await commit_offsets(target, group, {(orders, 0): 10, (orders, 1): 10})
    await visit(page, f"#/groups?filter={orders}&lagging=true")
    async with page.expect_response("**/*fresh=true"):
        await button(page, "Measure again").click()
    await link(page, group).click()
    await expect(page.get_by_role("img", name=re.compile("Lag since .* latest 40"))).to_be_visible()

    dialog = await open_dialog(page, "Reset offsets")
    await preview(dialog)
    await expect(figure(dialog, "Read again")).to_have_text("20")
    await page.keyboard.press("Enter")
    await dialog.get_by_label("Move").select_option("To a time")
    await expect(button(dialog, "Reset offsets")).to_be_hidden()
    await fill(dialog, {"Time": "2025-01-01 12:56"})
    await preview(dialog)
    await expect(figure(dialog, "Skipped")).to_have_text("36")
    assert (await describe_group(target, group)).lag == 40
    await confirm(dialog, "Reset offsets")
    await expect(figure(page, "Lag")).to_have_text("4")

    await link(page, "28").first.click()
    await expect(record_keys(page)).to_have_text(["order-56", "order-58"])


@only_kraft
async def test_a_reset_covers_all_partitions_and_shows_its_time(
    page: Page, target: Target, orders: str
) -> None:
    await commit_offsets(target, orders, {(orders, 0): 10})
    await visit(page, f"#/groups?group={orders}")
    await expect(figure(page, "Lag")).to_have_text("50")
    await expect(page.get_by_text("The group has no offset in 1 partition")).to_be_visible()

    dialog = await open_dialog(page, "Reset offsets")
    await dialog.get_by_label("Move").select_option("To a time")
    for typed in ("0400", "4:00 am"):
        await fill(dialog, {"Time": typed})
        await button(dialog, "Preview").click()
        await expect(dialog).to_contain_text(re.compile(f"{typed}. is not a time"))
    await fill(dialog, {"Time": "2025-01-01 21:56:00 UTC+9"})
    await preview(dialog)
    await expect(dialog).to_contain_text("at or after 2025-01-01 12:56:00 UTC")
    await expect(figure(dialog, "Lag after")).to_have_text("4")

    await dialog.get_by_label("Topic").select_option(orders)
    await fill(dialog, {"Partitions": "1 0"})
    await preview(dialog)
    await expect(figure(dialog, "Partitions")).to_have_text("2")
    await confirm(dialog, "Reset offsets")
    await expect(figure(page, "Lag")).to_have_text("4")


@only_kraft
async def test_a_group_with_members_cannot_be_reset(
    page: Page, bootstrap: str, orders: str, billing: str
) -> None:
    async with (
        kraft.connect(bootstrap, client_id="till") as client,
        client.topic(orders).read(group=billing) as records,
    ):
        await records.assigned()
        await visit(page, f"#/groups?group={billing}")
        await expect(rows(page, "Members")).to_have_text([re.compile(f"till.*{orders}: 0, 1")])
        dialog = await open_dialog(page, "Reset offsets")
        await preview(dialog)
        await expect(dialog).to_contain_text("Stop its consumers")
        await expect(button(dialog, "Reset offsets")).to_be_disabled()
    await button(dialog, "Preview again").click()
    await expect(button(dialog, "Reset offsets")).to_be_enabled()


@only_kraft
async def test_a_node_serves_a_read_only_console(kraft_plan: ClusterPlan, orders: str, billing: str) -> None:
    async with browsing(f"http://{HOST}:{kraft_plan.nodes[-1].node_port}/") as page:
        for view in (
            "topics",
            f"topics?topic={orders}",
            f"messages?topic={orders}",
            f"configuration?topic={orders}",
        ):
            await visit(page, f"#/{view}")
            await expect(button(page, "Read-only")).to_be_visible()
            await expect(
                page.get_by_role("button", name=re.compile("Create|Alter|Delete|Produce|Edit"))
            ).to_have_count(0)
        await visit(page, f"#/groups?group={billing}")
        dialog = await open_dialog(page, "Reset offsets")
        await preview(dialog)
        await expect(dialog).to_contain_text("console.writes.enable")
        await expect(button(dialog, "Reset offsets")).to_be_disabled()


@only_kraft
async def test_a_protected_cluster_asks_for_its_name(target: Target, orders: str, billing: str) -> None:
    async with console_page(
        target, ConsoleOptions(name="prod", colour="red", protected=True, writable=True)
    ) as page:
        await visit(page, f"#/groups?group={billing}")
        dialog = await open_dialog(page, "Reset offsets")
        await preview(dialog)
        await dialog.get_by_label("Type its name").fill("test")
        await button(dialog, "Reset offsets").click()
        await expect(dialog.locator("input:invalid")).to_be_focused()
        await dialog.get_by_label("Type its name").fill("prod")
        await confirm(dialog, "Reset offsets")
        await expect(figure(page, "Lag")).to_have_text("60")

        await visit(page, f"#/messages?topic={orders}")
        await open_dialog(page, "Produce", {"Key": "gone"})
        await dialog.get_by_label("Tombstone").check()
        await dialog.get_by_label("Type its name").fill("prod")
        await confirm(dialog, "Produce")
