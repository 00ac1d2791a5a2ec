"""Real processes return after `kraft-node recover` has made a lagging controller the only voter."""

import asyncio
from pathlib import Path

import pytest

from kraft.launch.local_cluster import plan_cluster
from tests.admin.support import CommandRunner, isolate
from tests.forked_nodes import forked_cluster
from tests.waiting import PATIENCE, until

pytestmark = [pytest.mark.cluster, pytest.mark.long]


async def test_nodes_that_saw_later_metadata_return(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    plan = plan_cluster(3, 1, tmp_path)
    cli = CommandRunner()
    isolate(monkeypatch, tmp_path)
    monkeypatch.setenv("KRAFT_BOOTSTRAP", plan.bootstrap)
    monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")

    async def until_voters(count: int) -> None:
        async def are_level() -> bool:
            voters = (await cli.run_json("quorum", status=None))["voters"]
            return [each["lag"] for each in voters] == [0] * count

        await until(are_level)

    async def last_words(node_id: int) -> str:
        async with asyncio.timeout(PATIENCE):
            await cluster.processes[node_id].wait()
        (node,) = (each for each in plan.nodes if each.node_id == node_id)
        return (tmp_path / f"{node.name}.log").read_text().splitlines()[-1]

    async with forked_cluster(plan, {"controller.quorum.auto.join.enable": "true"}) as cluster:
        broker, survivor, former, other = (cluster.processes[each] for each in (1, 101, 102, 103))
        await cluster.start(PATIENCE)
        await cli.run("topics create orders")
        await cli.run("produce orders", input="before\n")
        await until_voters(3)
        await survivor.terminate(PATIENCE)
        await broker.terminate(PATIENCE)
        await broker.start(PATIENCE)  # its partition gets a leader epoch that the survivor does not know
        await cli.run("topics create later")
        await cli.run("produce orders", input="between\n")
        await asyncio.gather(former.terminate(PATIENCE), other.terminate(PATIENCE))

        keys = {"controller.quorum.voters": plan.voters, "cluster.secret": cluster.secret}
        flags = [f"--set={key}={value}" for key, value in keys.items()]
        await cli.run("recover --execute --log-dirs", tmp_path / plan.nodes[0].name, *flags)
        await survivor.start(PATIENCE)
        assert "may lack metadata that this broker has seen" in await last_words(1)
        await broker.start(PATIENCE)
        await cli.run("produce orders", input="after\n")
        assert (await cli.run("consume orders --exit")).stdout == "before\nbetween\nafter\n"
        assert (await cli.run("topics list --output name")).stdout == "orders\n"

        await former.start(PATIENCE)
        assert "recovered without this controller" in await last_words(102)
        await former.start(PATIENCE)
        await until_voters(2)
