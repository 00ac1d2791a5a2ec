"""In a browser, what is unknown or has failed does not look good, and each failure has a way on."""

import shutil
from contextlib import AsyncExitStack

import pytest
from playwright.async_api import expect

from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.configs.reading import ConfigScope, describe_configs
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.launch.local_cluster import HOST, plan_cluster
from tests.admin.console.browser.chromium import browsing, console_page, visit
from tests.admin.console.browser.gestures import (
    button,
    confirm,
    figure,
    link,
    open_dialog,
    preview,
    record_keys,
)
from tests.admin.mirror_views.scenes import send
from tests.admin.unknowns.conftest import bare, folder, own, site, sites
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE

__all__ = ["bare", "folder", "own", "site", "sites"]

pytestmark = pytest.mark.tools
WRITABLE = ConsoleOptions(writable=True)


async def test_a_mirror_without_its_source_is_not_green(sites):
    await sites.put()
    await sites.copied(orders=3)
    async with console_page(sites.copy, WRITABLE) as page:
        await visit(page, "#/mirrors?mirror=old")
        await expect(page.locator("main .badge.good").first).to_have_text("mirroring")
        await sites.source.nodes.stop(sites.source.nodes.plan.nodes[0])
        await expect(figure(page, "Last known lag")).to_have_text("≥ 0")
        await expect(page.locator("main .badge.good")).to_have_count(0)


async def test_a_bucket_that_fails_shows_in_the_open_page_and_in_a_restore_point(site, folder):
    async with console_page(site, WRITABLE) as page:
        await visit(page, "#/backups")
        shutil.rmtree(folder)
        await send(site, "orders", "d")
        dialog = await open_dialog(page, "Create restore point")
        await button(dialog, "Create").click()
        await expect(dialog.get_by_role("alert")).to_contain_text("No restore point was created")
        await page.keyboard.press("Escape")
        await visit(page, "#/cluster")
        await expect(page.get_by_text("healthy, but the backup is not")).to_be_visible()
        await expect(page.get_by_role("list", name="Findings")).to_contain_text("bucket")


async def test_live_and_downloads_follow_a_partition_that_goes_and_returns(own, offline_cli):
    await own.start({1: {}, 2: {}})
    async with Target(own.address, timeout=PATIENCE) as target, console_page(target, WRITABLE) as page:
        await create_topic(target, "orders", partitions=2, replication_factor=1)
        (topic,) = await fetch_topics(target, ["orders"])
        kept, lost = sorted(topic.partitions, key=lambda partition: partition.leader)
        await produce_records(target, "orders", [RecordDraft(b"v", b"old", partition=kept.index)])
        await visit(page, "#/messages?topic=orders")
        await own.stop(2)
        await link(page, "CSV").click()
        await expect(page.get_by_text("Nothing was downloaded")).to_be_visible()

        await button(page, "Live").click()
        await expect(page.get_by_role("alert")).to_contain_text(f"no leader serves orders-{lost.index}")
        await expect(record_keys(page)).to_have_text(["old"])
        await own.start({2: {}})
        await expect(page.locator(".badge.good")).to_have_text("live")
        await produce_records(target, "orders", [RecordDraft(b"v", b"back", partition=lost.index)])
        await expect(record_keys(page)).to_have_text(["back", "old"])

        await own.stop(2)
        await expect(page.locator(".badge.good")).to_have_count(0)
        await offline_cli.run("topics delete orders --yes")
        await create_topic(target, "orders", partitions=2, replication_factor=1)
        await expect(record_keys(page)).to_have_count(0)
        await produce_records(target, "orders", [RecordDraft(b"v", b"new")])
        await expect(record_keys(page)).to_have_text(["new"])


async def test_a_setting_of_all_brokers_is_changed_and_removed(own):
    await own.start({1: {}})
    async with Target(own.address, timeout=PATIENCE) as target, console_page(target, WRITABLE) as page:

        async def stored() -> dict[str, str]:
            return (await describe_configs(target, ConfigScope.CLUSTER)).resources[0].values("cluster")

        await visit(page, "#/configuration")
        dialog = await open_dialog(
            page, "Change a setting", {"Setting": "log.retention.byte", "Value": "9GB"}
        )
        await button(dialog, "Preview").click()
        await expect(dialog.get_by_role("alert")).to_contain_text("log.retention.bytes")
        await dialog.get_by_label("Setting", exact=True).fill("log.retention.bytes")
        await preview(dialog)
        assert "log.retention.bytes" not in await stored()
        await confirm(dialog, "Apply")
        assert (await stored())["log.retention.bytes"] == "9000000000"

        dialog = await open_dialog(page, "Change a setting", {"Setting": "log.retention.bytes"})
        await dialog.get_by_label("Remove the value").check()
        await preview(dialog)
        await confirm(dialog, "Apply")
        assert "log.retention.bytes" not in await stored()


async def test_the_page_of_a_dead_node_links_the_other_consoles(tmp_path):
    plan = plan_cluster(1, 2, tmp_path)
    _, survivor, victim = plan.nodes
    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan, stack, tmp_path)
        await nodes.start(plan.nodes)
        page = await stack.enter_async_context(browsing(f"http://{HOST}:{victim.node_port}/"))
        await visit(page, "#/topics")
        await nodes.stop(victim)
        await expect(page.get_by_role("alert")).to_contain_text(f"Node {victim.node_id}, which serves")
        await expect(link(page, f"Node {survivor.node_id}")).to_have_attribute(
            "href", f"http://{HOST}:{survivor.node_port}/#/topics"
        )
