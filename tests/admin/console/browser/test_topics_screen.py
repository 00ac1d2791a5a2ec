"""The topics screen and the configuration screen."""

import re

import pytest
from playwright.async_api import Page, expect

from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from tests.admin.console.browser.chromium import visit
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
    tab,
)

pytestmark = pytest.mark.tools


async def test_a_topic_is_created_altered_filled_and_deleted(page: Page, name: str) -> None:
    await visit(page, "#/topics")
    dialog = await open_dialog(
        page,
        "Create topic",
        {"Name": name, "Partitions": "2", "Replication factor": "9", "Configs": "retention.ms"},
    )
    await button(dialog, "Create").click()
    await expect(dialog.get_by_role("alert")).to_contain_text("has no value")
    await fill(dialog, {"Configs": "retention.ms=86400000"})
    await button(dialog, "Create").click()
    await expect(dialog.get_by_role("alert")).to_contain_text(re.compile("replication.factor", re.IGNORECASE))
    await fill(dialog, {"Replication factor": "2"})
    await confirm(dialog, "Create")
    await expect(rows(page, "Partitions")).to_have_count(2)
    await expect(page.get_by_text("86400000 (1 d)")).to_be_visible()

    await preview(await open_dialog(page, "Alter", {"Partitions": "3", "Configs": "max.message.bytes=2048"}))
    await expect(rows(page, "Changes")).to_have_count(3)
    await confirm(dialog, "Apply")
    await expect(rows(page, "Partitions")).to_have_count(3)
    await expect(page.locator(".facts dt")).to_have_text(["max.message.bytes"])

    await tab(page, "Messages").click()
    await expect(page.get_by_text("The topic is empty")).to_be_visible()
    await confirm(await open_dialog(page, "Produce", {"Key": "k", "Value": "v", "Partition": "0"}), "Produce")
    await expect(record_keys(page)).to_have_text(["k"])

    await tab(page, "Configs").click()
    await preview(await open_dialog(page, "Edit max.message.bytes", {"max.message.bytes": "700"}))
    await expect(rows(page, "Changes")).to_contain_text("700 (700 B)")
    await page.keyboard.press("Escape")

    await tab(page, "Overview").click()
    await open_dialog(page, "Delete")
    await expect(figure(dialog, "Records")).to_have_text("at most 1")
    await confirm(dialog, "Delete topic")
    await fill(page, {"Filter topics": name})
    await expect(page.get_by_text("0 topics, 0 partitions", exact=True)).to_be_visible()


async def test_configs_that_differ_are_shown_and_edited(page: Page, target: Target, name: str) -> None:
    unique = str(10**15 + int(name[1:], 16))
    await create_topic(target, name, partitions=1, replication_factor=1, configs={"flush.ms": unique})
    await create_topic(target, f"{name}-plain", partitions=1, replication_factor=1)
    await visit(page, "#/configuration?filter=node.id")
    await expect(rows(page, "Differences").get_by_role("link")).to_have_text(
        ["broker 1", "broker 2", "broker 3"]
    )
    await page.get_by_label("Only differences between brokers").check()
    await expect(page.get_by_text("No setting matches")).to_be_visible()

    await link(page.get_by_role("main"), "Topics").click()
    await fill(page, {"Filter settings and values": unique})
    await expect(rows(page, "Differences")).to_have_text([re.compile(rf"flush\.ms.*differs.*{unique}")])
    await expect(rows(page, "Differences")).to_contain_text([" (the default)"])
    await link(page, name).click()
    dialog = await open_dialog(page, "Edit flush.ms")
    await dialog.get_by_label("Use the brokers' value").check()
    await preview(dialog)
    await confirm(dialog, "Apply")
    await expect(rows(page, "Settings").filter(has=button(page, "Edit flush.ms"))).to_contain_text(
        "(unlimited)"
    )
