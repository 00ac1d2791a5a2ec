"""`kraft autopilot` and `kraft brokers drain`, on real nodes."""

from pathlib import Path

import aiohttp
import pytest

from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import HOST, ClusterPlan, NodePlan
from tests.admin.secured import SecuredCluster
from tests.admin.support import CommandRunner, only_apache, only_kraft
from tests.forked_nodes import forked_cluster
from tests.waiting import PATIENCE, until

SETTINGS = {
    "autopilot.enable": "true",
    "autopilot.stabilization.ms": "0",
    "offsets.topic.num.partitions": "2",
}


@pytest.mark.cluster
async def test_a_cluster_grows_is_drained_and_replaces_a_lost_broker(
    offline_cli: CommandRunner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    roles = {1: "controller,broker", 2: "broker", 3: "broker", 4: "broker"}
    plan = ClusterPlan(
        tuple(NodePlan(*each, reserve_port(), reserve_port()) for each in roles.items()), tmp_path
    )
    cli = offline_cli
    monkeypatch.setenv("KRAFT_BOOTSTRAP", f"{HOST}:{plan.nodes[0].kafka_port}")
    monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")

    async def comes_to(**replicas: int) -> None:
        async def holds() -> bool:
            status = await cli.run_json("autopilot")
            held = {f"on_{each['node_id']}": each["replicas"] for each in status["nodes"] if each["replicas"]}
            return held == replicas and status["state"] != "working"

        await until(holds)

    async def shows_the_drain() -> bool:
        rows = (await cli.run("cluster", status=None)).rows
        return [row.split()[0] for row in rows if "up, drained" in row] == ["3"]

    async with forked_cluster(plan, SETTINGS) as nodes:
        await nodes.processes[1].start(PATIENCE)
        await cli.run("topics create orders --partitions 4")
        await cli.run("produce orders", input="one\ntwo\n")
        await cli.run("autopilot pause")
        for node_id in (2, 3):
            await nodes.processes[node_id].start(PATIENCE)
        rows = (await cli.run("autopilot")).rows
        assert rows[0].startswith("paused: ")
        assert sum(row.endswith("the topic grows to three replicas") for row in rows) == 4
        await cli.run("autopilot resume")
        await comes_to(on_1=4, on_2=4, on_3=4)
        assert "only 2 brokers would be left" in (await cli.run("brokers drain 3", status=1)).stderr

        await nodes.processes[4].start(PATIENCE)
        await comes_to(on_1=3, on_2=3, on_3=3, on_4=3)
        assert (await cli.run("brokers drain 3")).stdout.startswith("Broker 3 is empty.")
        await until(shows_the_drain)
        await cli.run("brokers drain 3 --undo")
        await cli.run("configs set --cluster autopilot.replace.after.ms=1000")
        await nodes.processes[4].kill()
        await comes_to(on_1=4, on_2=4, on_3=4)

        assert sorted((await cli.run("consume orders --from start --exit")).rows) == [
            "one",
            "two",
        ]
        async with (
            aiohttp.ClientSession() as http,
            http.get(f"http://{HOST}:{plan.nodes[0].node_port}/metrics") as got,
        ):
            assert 'kraft_autopilot_actions_total{reason="grow"} 4' in await got.text()
        log = nodes.processes[1].log_path.read_text()
        assert "autopilot.secured topics=orders" in log
        assert "Traceback" not in log


@only_kraft
def test_an_autopilot_that_is_off_says_how_to_switch_it_on(cli: CommandRunner) -> None:
    assert "autopilot.enable=true" in cli("autopilot").rows[0]
    assert "broker 77 does not exist" in cli("brokers drain 77", status=1).stderr
    assert "whole cluster" in cli("configs set --broker 1 autopilot.enable=true", status=None).stderr


@only_apache
def test_apache_kafka_has_no_autopilot(cli: CommandRunner) -> None:
    (line,) = cli("brokers drain 1", status=6).stderr.splitlines()
    assert "this cluster has no autopilot" in line
    assert "kraft reassign plan --drain 1" in line


@pytest.mark.cluster
async def test_the_brokers_acls_decide(
    secured: SecuredCluster, offline_cli: CommandRunner, name: str
) -> None:
    await secured.add_user(name)
    for line, operation in (
        ("autopilot", "DESCRIBE"),
        ("autopilot pause", "ALTER"),
        ("brokers drain 1", "ALTER"),
    ):
        refused = await offline_cli.run(line, *secured.flags(name), status=None)
        assert f"you lack {operation} on the cluster" in refused.stderr
    assert (await offline_cli.run_json("autopilot", *secured.flags("admin")))["state"] == "off"
