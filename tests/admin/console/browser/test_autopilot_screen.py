"""The autopilot screen."""

from pathlib import Path

import pytest
from axe_playwright_python.async_playwright import Axe
from playwright.async_api import expect

from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.cluster.autopilot import pause_autopilot
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.launch.local_cluster import plan_cluster
from tests.admin.console.browser.chromium import console_page, visit
from tests.admin.console.browser.gestures import button
from tests.forked_nodes import forked_cluster
from tests.waiting import PATIENCE

pytestmark = pytest.mark.tools


async def test_a_paused_autopilot_shows_its_next_moves_and_resumes(tmp_path: Path) -> None:
    plan = plan_cluster(1, 3, tmp_path)
    async with forked_cluster(plan, {"autopilot.enable": "true", "autopilot.stabilization.ms": "0"}) as nodes:
        for node_id in (101, 1):
            await nodes.processes[node_id].start(PATIENCE)
        async with Target(plan.bootstrap.partition(",")[0], timeout=PATIENCE) as target:
            await create_topic(target, "orders", partitions=2)
            await pause_autopilot(target, paused=True)
            for node_id in (2, 3):
                await nodes.processes[node_id].start(PATIENCE)
            async with console_page(target, ConsoleOptions(writable=True)) as page:
                await visit(page, "#/autopilot")
                await expect(page.get_by_role("table", name="Next")).to_contain_text(
                    "grows to three replicas"
                )
                assert (await Axe().run(page)).violations_count == 0
                await button(page, "Resume").click()
                await page.get_by_role("dialog").get_by_role("button", name="Resume").click()
                await expect(page.get_by_role("list", name="Actions")).to_contain_text(
                    "min.insync.replicas=2"
                )
