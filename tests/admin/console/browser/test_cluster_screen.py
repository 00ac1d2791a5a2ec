"""The cluster screen, while the cluster works and while the cluster fails."""

import re
from contextlib import AsyncExitStack
from pathlib import Path

import msgspec
import pytest
from axe_playwright_python.async_playwright import Axe
from playwright.async_api import Page, Route, expect

from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.cluster.overview import overview_of
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.launch.local_cluster import HOST, plan_cluster
from tests.admin.console.browser.chromium import DESKTOP, console_page, visit
from tests.admin.console.browser.gestures import (
    button,
    figure,
    link,
    rows,
)
from tests.admin.many_brokers import RACK_B, survey_of
from tests.admin.support import only_kraft
from tests.own_nodes import OwnNodes
from tests.sdk.servers.apache_cluster import STEADY_SETTINGS
from tests.waiting import PATIENCE

pytestmark = pytest.mark.tools


async def test_the_picture_has_nodes_rates_and_findings(page: Page, topic: str) -> None:
    await visit(page, "")
    await expect(page.get_by_role("list", name="Brokers").get_by_role("heading")).to_have_text(
        ["Broker 1", "Broker 2", "Broker 3"]
    )
    await expect(page.get_by_role("list", name="Controllers")).to_contain_text("active")
    await expect(page.get_by_role("list", name="Findings")).to_contain_text("kraft reassign")
    for _ in range(2):
        async with page.expect_response("**/*fresh=true"):
            await button(page, "Measure again").click()
    await expect(page.get_by_role("img", name="Records a second")).to_be_visible()


@only_kraft
async def test_marked_nodes_internal_topics_and_partial_lags(page: Page, billing: str) -> None:
    async def with_marks(route: Route) -> None:
        view = await (await route.fetch()).json()
        view["overview"] |= {"topics": 5, "internal_topics": 2}
        nodes = view["overview"]["nodes"]
        nodes[1] |= {"drain": "drained", "full_disks": 1}
        nodes.append(nodes[2] | {"node_id": 9, "roles": ["controller"], "learner": True})
        await route.fulfill(json=view)

    async def with_partial_lag(route: Route) -> None:
        shown = await (await route.fetch()).json()
        shown["group"]["lag_is_partial"] = True
        await route.fulfill(json=shown)

    await page.route("**/api/cluster", with_marks)
    await page.route(re.compile(r"/api/groups/-\?"), with_partial_lag)
    await page.goto("#/cluster")
    await expect(page.get_by_role("list", name="Brokers")).to_contain_text("Broker 2updraineddisk full")
    await expect(page.get_by_role("list", name="Controllers")).to_contain_text("Controller 9learner")
    await expect(figure(page, "Controllers up")).to_have_text("1 of 1")
    await expect(figure(page, "Topics")).to_have_text("3 + 2 internal")
    await visit(page, f"#/groups?group={billing}")
    await expect(figure(page, "Lag")).to_have_text("≥ 40")
    await page.unroute_all(behavior="ignoreErrors")


async def test_fifty_brokers_get_a_tile_each_in_their_racks(page: Page) -> None:
    async def with_many_brokers(route: Route) -> None:
        view = await (await route.fetch()).json()
        overview = msgspec.json.encode(overview_of(survey_of(100, down=[4])))
        await route.fulfill(json=view | {"overview": msgspec.json.decode(overview)})

    await page.route("**/api/cluster", with_many_brokers)
    await page.goto("#/cluster")
    tiles = page.get_by_role("list", name="Brokers in rack b").get_by_role("listitem")
    await expect(tiles).to_have_count(len(RACK_B))
    await expect(tiles.nth(1)).to_have_text("Broker 46 downdown")
    nodes = await page.locator(".picture").bounding_box()
    assert nodes is not None
    assert nodes["height"] < DESKTOP["height"]
    await page.unroute_all(behavior="ignoreErrors")


async def test_the_screen_follows_a_cluster_that_starts_degrades_and_stops(tmp_path: Path) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    _, survivor, victim = plan.nodes
    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan, await stack.enter_async_context(AsyncExitStack()), tmp_path, STEADY_SETTINGS)
        target = Target(plan.bootstrap, timeout=5)
        stack.push_async_callback(target.close)
        page = await stack.enter_async_context(console_page(target, ConsoleOptions()))
        await visit(page, "#/topics")
        await expect(page.get_by_role("alert")).to_contain_text(HOST)

        await nodes.start(plan.nodes)
        await expect(page.get_by_text("No topics yet")).to_be_visible()
        async with Target(plan.bootstrap, timeout=PATIENCE) as patient:
            await create_topic(patient, "orders", partitions=2, replication_factor=2)
        await link(page, "Cluster").click()
        await expect(page.get_by_text("1 leading")).to_have_count(2)

        await nodes.stop(victim)
        await expect(figure(page, "Brokers up")).to_have_text("1 of 2")
        await expect(page.get_by_role("list", name="Events")).to_contain_text(
            f"broker {survivor.node_id} took over orders"
        )
        await expect(rows(page, "Replicas out of sync")).to_contain_text([f"{victim.node_id} down"] * 2)
        await expect(page.locator(".timeline circle").first).to_be_visible()
        assert (await Axe().run(page)).response["violations"] == []

        await link(page, f"Broker {victim.node_id}").click()
        await expect(figure(page, "In sync")).to_have_text("0")
        await expect(rows(page, "Replicas")).to_contain_text([f"{victim.node_id} down"] * 2)
        await page.go_back()

        await nodes.stop(survivor)
        await expect(page.get_by_text("The cluster does not answer")).to_be_visible()
        await expect(figure(page, "Partitions")).to_be_visible()
        await expect(page.get_by_role("heading", name="Doctor")).to_be_hidden()
