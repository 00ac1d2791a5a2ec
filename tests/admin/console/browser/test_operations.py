"""Truncation and the numbers that follow, and the pages of a broker, of moves and of transactions."""

import re
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from playwright.async_api import Page, expect

from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.reassignment.moving import start_moves
from kraft.admin.operations.reassignment.status import PartitionMove
from kraft.admin.operations.reassignment.throttling import describe_throttles
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import require_topic
from kraft.admin.operations.topics.removal import apply_topic_deletion, plan_topic_deletion
from kraft.launch.local_cluster import plan_cluster
from tests.admin.commands.clients.scenes import fill_topic, join_classic, open_transaction
from tests.admin.commands.clients.test_transactions import (
    ACCEPTS_LOST_LOGS,
    erase_transaction_log,
    wait_for_stable_offset,
)
from tests.admin.console.browser.chromium import console_page, visit
from tests.admin.console.browser.gestures import (
    confirm,
    figure,
    fill,
    link,
    open_dialog,
    preview,
    rows,
    tab,
)
from tests.admin.console.browser.test_accessibility import violations
from tests.admin.support import only_kraft
from tests.own_nodes import OwnNodes
from tests.sdk.servers.apache import BROKER_SETTINGS
from tests.sdk.servers.apache_cluster import STEADY_SETTINGS
from tests.waiting import PATIENCE

pytestmark = pytest.mark.tools


@only_kraft
async def test_records_that_are_deleted_unread_are_marked(
    page: Page, target: Target, orders: str, billing: str
) -> None:
    await visit(page, f"#/topics?topic={orders}")
    dialog = await open_dialog(page, "Truncate", {"Time": "2025-01-01 12:30", "Partitions": "0"})
    await preview(dialog)
    await expect(figure(dialog, "Records")).to_have_text("at most 15")
    await confirm(dialog, "Delete records")
    await expect(figure(page, "Records")).to_have_text("45 by offsets")
    marked = re.compile(r"5 deleted unread35[\d.]+ d")
    await expect(rows(page, "Groups")).to_contain_text(marked)
    await link(page, billing).click()
    await expect(rows(page, "Offsets").first).to_contain_text("5 deleted unread")
    await expect(figure(page, "Behind")).to_have_text(re.compile(r"[\d.]+ d"))
    await visit(page, f"#/groups?filter={billing}&troubled=true")
    await expect(rows(page, "Groups")).to_contain_text("5 deleted unread")

    await visit(page, f"#/topics?topic={orders}")
    await preview(await open_dialog(page, "Alter", {"Configs": "retention.ms=-1\ncleanup.policy=compact"}))
    await confirm(dialog, "Apply")
    await expect(figure(page, "Records")).to_have_text("45 by offsets")
    await visit(page, f"#/topics?filter={orders}")
    await expect(rows(page, "Topics")).to_contain_text("compact45")
    await apply_topic_deletion(target, await plan_topic_deletion(target, orders))  # a doctor would warn


async def test_transactions_a_broker_moves_and_a_stuck_group(tmp_path: Path) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    _, *brokers = plan.nodes
    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan, stack, tmp_path, BROKER_SETTINGS | STEADY_SETTINGS | ACCEPTS_LOST_LOGS)
        await nodes.start(plan.nodes)
        async with Target(plan.bootstrap, timeout=PATIENCE) as target:
            await fill_topic(target, "orders")
            await (await open_transaction(target, "forgotten", "orders")).close()
        for broker in brokers:
            await nodes.stop(broker)
        erase_transaction_log(tmp_path)
        await nodes.start(brokers)
        target = await stack.enter_async_context(Target(plan.bootstrap, timeout=PATIENCE))
        await wait_for_stable_offset(target, "orders", 10)
        await commit_offsets(target, "export", {("orders", 0): 3})
        await join_classic(target, "export", "orders")
        page = await stack.enter_async_context(console_page(target, ConsoleOptions(writable=True)))
        await check_transactions(page, target)
        await check_stuck_group(page)
        (home,) = (await require_topic(target, "payments")).partitions[0].replicas
        await check_broker(page, home)
        (other,) = (each for each in brokers if each.node_id != home)
        await nodes.stop(other)  # a move to a stopped broker never finishes
        await check_moves(page, target, home, other.node_id)


async def check_transactions(page: Page, target: Target) -> None:
    await fill_topic(target, "payments", 1)
    await (await open_transaction(target, "..", "payments")).close()
    await visit(page, "#/cluster")
    await tab(page, "Transactions").click()
    await expect(rows(page, "Transactions")).to_contain_text(re.compile("Ongoing.*payments: 0"))
    await page.get_by_label("Include the last 15 min").check()
    hanging = rows(page, "Hanging transactions")
    await expect(hanging).to_contain_text("abort --topic orders --partition 0 --start-offset 10")
    assert not await violations(page)
    await confirm(await open_dialog(page, "Abort: .."), "Abort transaction")
    await wait_for_stable_offset(target, "payments", 12)
    await link(hanging, "10").click()
    await expect(rows(page, "Records")).to_contain_text("undecided")


async def check_broker(page: Page, home: int) -> None:
    await visit(page, "#/cluster")
    await link(page, f"Broker {home}").click()
    await fill(page, {"Filter replicas": "payments"})
    await expect(rows(page, "Replicas")).to_contain_text(re.compile(rf"{home} leader\d+ B"))
    await expect(rows(page, "Log directories")).to_have_count(1)
    await tab(page, "Configs").click()
    await expect(rows(page, "Settings").filter(has_text=re.compile(r"^node\.id"))).to_contain_text(f"{home}")


async def check_moves(page: Page, target: Target, home: int, other: int) -> None:
    await start_moves(target, [PartitionMove("payments", 0, (home,), (other,))], throttle=1000)
    await visit(page, "#/cluster?tab=moves")
    await expect(rows(page, "Moves")).to_contain_text("0 B of")
    dialog = await open_dialog(page, "Cancel moves")
    await preview(dialog)
    assert not await violations(page)
    await confirm(dialog, "Cancel moves")
    await expect(page.get_by_text("No partition is moving")).to_be_visible()
    assert (await require_topic(target, "payments")).partitions[0].replicas == (home,)
    assert not (await describe_throttles(target)).topics


async def check_stuck_group(page: Page) -> None:
    await visit(page, "#/groups?troubled=true")
    await expect(rows(page, "Groups")).to_contain_text("1 partition stuck")
    await link(page, "export").click()
    await expect(rows(page, "Offsets").filter(has_text="stuck")).to_have_count(1)
    assert not await violations(page)
