"""Each link finds exactly what it names, whatever the bytes."""

import pytest
from playwright.async_api import Page, expect

from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.groups.listing import list_groups
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.target import Target
from tests.admin.commands.clients.scenes import fill_topic
from tests.admin.console.browser.chromium import console_page, visit
from tests.admin.console.browser.gestures import confirm, figure, link, open_dialog, rows
from tests.admin.support import only_kraft

pytestmark = pytest.mark.tools


@only_kraft
async def test_same_key_finds_the_records_of_that_key_alone(page: Page, target: Target, topic: str) -> None:
    keys = [b"a*", b"\xff\x00", b"", b"a" * 5000]
    alike = [b"ab", b"ff00", b"0xff00", None]
    await produce_records(target, topic, [RecordDraft(b"v", key) for key in (*keys, *keys, *alike)])
    for offset in range(len(keys)):
        await visit(page, f"#/messages?topic={topic}&record=0-{offset}")
        await link(page, "Same key").click()
        offsets = rows(page, "Records").locator("td:nth-child(3)")
        await expect(offsets).to_have_text([f"{offset + len(keys)}", f"{offset}"])


async def test_a_group_of_any_name_is_opened_and_deleted(own_target: Target) -> None:
    shown = {"": '""', ".": ".", "..": "..", "-": "-", "a ": '"a "', "a": "a", "a" * 1500: "a" * 1500}
    await fill_topic(own_target, "orders", 1)
    for lag, group in enumerate(shown):
        await commit_offsets(own_target, group, {("orders", 0): 10 - lag})
    async with console_page(own_target, ConsoleOptions(writable=True)) as page:
        for lag, name in enumerate(shown.values()):
            await visit(page, "#/groups")
            await link(page, name).click()
            await expect(page.get_by_role("heading", level=1)).to_have_text(name)
            await expect(figure(page, "Lag")).to_have_text(f"{lag}")
        await visit(page, "#/groups?group=..")
        await confirm(await open_dialog(page, "Delete"), "Delete group")
        await expect(rows(page, "Groups")).to_have_count(len(shown) - 1)
    assert shown.keys() - {each.group_id for each in (await list_groups(own_target)).groups} == {".."}
