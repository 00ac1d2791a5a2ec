"""A node guards the console, and runs the console in a process of its own."""

import asyncio
import logging
import os
import re
import signal
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
from pathlib import Path
from urllib.parse import quote

import aiohttp
import pytest

from kraft.admin.console.guard import MAX_REQUESTS
from kraft.admin.console.state import MAX_SEARCHES
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.launch.local_cluster import HOST, LocalCluster, NodePlan, plan_cluster
from kraft.server.config import ConfigError
from tests.admin.console.calling import ApiClient, client_of, next_line
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE, eventually, until

STEADY = {"broker.session.timeout.ms": "60000", "offsets.topic.num.partitions": "1"}


@pytest.fixture
async def stack() -> AsyncIterator[AsyncExitStack]:
    async with AsyncExitStack() as entered:
        yield entered


@pytest.fixture
def logged(caplog: pytest.LogCaptureFixture) -> Callable[[str], list[dict]]:
    """The fields of each of the console's events with a given name."""
    caplog.set_level(logging.INFO, "kraft.console")
    return lambda event: [each.kraft_fields for each in caplog.records if each.getMessage() == event]


def url_of(node: NodePlan) -> str:
    return f"http://{HOST}:{node.node_port}/"


async def lone_node(stack: AsyncExitStack, directory: Path, settings: dict[str, str]) -> ApiClient:
    plan = plan_cluster(1, 1, directory)
    await OwnNodes(plan, stack, directory, STEADY | settings).start(plan.nodes)
    return await stack.enter_async_context(client_of(url_of(plan.nodes[0])))


async def status_of(api: ApiClient, path: str, **options: object) -> int:
    async with api.http.get(path, **options) as response:
        return response.status


def is_gone(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].startswith("Z")
    except OSError:
        return True


@pytest.mark.linux
async def test_refused_callers_start_nothing_and_keep_health_and_status(stack, tmp_path, logged) -> None:
    api = await lone_node(stack, tmp_path, {"console.allowed.networks": HOST})
    other = await stack.enter_async_context(client_of(api.url, "127.0.0.2"))
    assert "console.allowed.networks" in (await other.get("topics", 403))["next_step"]
    foreign = {"Host": "other.example"}
    assert "console.allowed.hosts" in (await api.call("GET", "topics", 403, headers=foreign))["next_step"]
    await api.call("POST", "topics", 403, headers={"Origin": "http://other.example"})
    for path, status in {"/": 403, "/static/icon.svg": 403, "/health": 200, "/status": 200}.items():
        assert await status_of(other, path, headers=foreign) == status
    assert not logged("console.started")


async def test_the_console_can_be_switched_off(stack, tmp_path) -> None:
    assert await status_of(await lone_node(stack, tmp_path, {"console.enable": "false"}), "/") == 404


async def test_a_wrong_network_stops_the_start(stack, tmp_path) -> None:
    with pytest.raises(ConfigError, match="a network like"):
        await lone_node(stack, tmp_path, {"console.allowed.networks": "office"})


async def test_a_controller_without_brokers_says_so_and_limits_requests(stack, tmp_path) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    await OwnNodes(plan, stack, tmp_path).start(plan.nodes[:1])
    api = await stack.enter_async_context(client_of(url_of(plan.nodes[0])))
    assert "no broker" in (await api.get("cluster", 503))["reason"]
    for _ in range(MAX_REQUESTS):
        reader, writer = await asyncio.open_connection(HOST, plan.nodes[0].node_port)
        stack.callback(writer.close)
        writer.write(b"POST /api/topics HTTP/1.1\r\nHost: localhost\r\n")
        writer.write(b"Content-Length: 2\r\nExpect: 100-continue\r\n\r\n")
        await reader.readline()
    await api.get("cluster", 429)
    assert await status_of(api, "/health") == 200


@pytest.mark.cluster
@pytest.mark.linux
async def test_a_node_forwards_to_one_process_that_stops_with_the_node(stack, tmp_path, logged) -> None:
    api = await lone_node(stack, tmp_path, {"console.allowed.hosts": "kafka.example"})
    named = api.call("GET", "session", headers={"Host": "kafka.example"})
    session, configs = await asyncio.gather(named, api.get("configs/broker/1"))
    assert not session["writable"]
    assert session["address"].startswith(f"{HOST}:")
    assert "0" * 32 not in str(configs), "the cluster's secret"
    assert "console.writes.enable" in (await api.post("topics", 403, name="t"))["next_step"]
    group = "a/{b} %2F?é"
    assert group in (await api.get(f"groups/{quote(group, safe='')}", 404))["reason"]
    await api.get("topics/t/records", 404, cursor="0" * 20_000)
    async with api.http.get("/") as page:
        assert "Content-Security-Policy" in page.headers
        assert await status_of(api, "/", headers={"If-None-Match": page.headers["ETag"]}) == 304
    (started,) = logged("console.started")
    await stack.aclose()
    assert is_gone(started["pid"])


@pytest.mark.cluster
@pytest.mark.long
@pytest.mark.linux
async def test_tails_end_with_their_callers_and_a_killed_process_is_replaced(stack, tmp_path, logged) -> None:
    async def is_served() -> bool:
        return await status_of(api, "/api/topics/t/records") == 200

    api = await lone_node(stack, tmp_path, {"console.writes.enable": "true"})
    await api.post("topics", name="t")
    tail, *others = [await api.follow("t") for _ in range(MAX_SEARCHES)]
    for other in others:
        other.close()
    await until(is_served)
    await api.post("topics/t/records", value="live")
    assert (await next_line(tail, "record"))["record"]["value"]["text"] == "live"
    os.kill(pid := logged("console.started")[0]["pid"], signal.SIGKILL)
    eventually(lambda: is_gone(pid))  # blocks the loop, so the node learns of the exit first
    with pytest.raises(aiohttp.ClientError):
        await asyncio.wait_for(tail.read(), PATIENCE)
    await until(is_served)
    assert await api.values("t") == ["live"]
    assert len(logged("console.started")) == 2


@pytest.mark.cluster
@pytest.mark.long
async def test_an_idle_process_ends_and_the_next_request_starts_another(stack, tmp_path, logged) -> None:
    api = await lone_node(stack, tmp_path, {"console.max.idle.ms": "1"})
    await api.get("topics")
    (ended,) = await asyncio.to_thread(eventually, lambda: logged("console.ended"))
    assert ended["status"] == 0
    await api.get("topics")


@pytest.mark.cluster
@pytest.mark.long
@pytest.mark.linux
async def test_the_process_ends_with_a_killed_node(tmp_path: Path) -> None:
    plan = plan_cluster(1, 1, tmp_path)
    async with LocalCluster(plan) as cluster, client_of(url_of(plan.nodes[0])) as api:
        await cluster.start()
        await api.get("session")
        (node,) = cluster.processes.values()
        (pid,) = re.findall(r"console\.started\D+(\d+)", node.log_path.read_text())
        await node.kill()
        eventually(lambda: is_gone(int(pid)))


@pytest.mark.cluster
@pytest.mark.long
async def test_controllers_and_brokers_show_elections_from_before_the_first_request(stack, tmp_path) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    controller, staying, leaving = plan.nodes
    nodes = OwnNodes(plan, stack, tmp_path, STEADY)
    await nodes.start(plan.nodes)
    async with Target(plan.bootstrap, timeout=PATIENCE) as target:
        await create_topic(target, "t", partitions=8, replication_factor=2)
    await nodes.stop(leaving)

    async def elections() -> list[str]:
        return [each["text"] for each in (await api.get("cluster"))["events"] if each["kind"] == "leader"]

    for node in (controller, staying):
        api = await stack.enter_async_context(client_of(url_of(node)))
        assert await until(elections) == [
            f"broker {staying.node_id} took over 4 partitions from broker {leaving.node_id}"
        ]
