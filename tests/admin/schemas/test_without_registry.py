"""A node before 0.9.0 does not know the registry's call."""

from contextlib import AsyncExitStack

import pytest

import kraft
from kafkawire.private.registry import ASK_REGISTRY
from kafkawire.private.table import PRIVATE_CALLS
from kraft.admin.operations.target import Target
from kraft.launch.local_cluster import plan_cluster
from kraft.schemas.prefix import prefix_of
from tests.admin.console.calling import console_of
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE


async def test_everything_works_as_before_or_says_what_to_set(offline_cli, tmp_path, monkeypatch):
    plan = plan_cluster(1, 1, tmp_path)
    monkeypatch.delitem(PRIVATE_CALLS, ASK_REGISTRY.name)
    monkeypatch.setenv("KRAFT_BOOTSTRAP", plan.bootstrap)
    monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
    async with AsyncExitStack() as stack:
        await OwnNodes(plan, stack, tmp_path, {"broker.session.timeout.ms": "60000"}).start(plan.nodes)
        target = await stack.enter_async_context(Target(plan.bootstrap, timeout=PATIENCE))
        await (topic := target.client.topic("a")).create()
        await topic.send(prefix_of(1))
        assert (await offline_cli.run("consume a --exit")).stdout == "0x0000000001\n"
        await offline_cli.run(
            "diff - --prune", input=(await offline_cli.run("export")).stdout + "schemas: {}"
        )
        for line in ("schemas list", "produce a 1 --format avro", "diff -"):
            (complaint,) = (await offline_cli.run(line, input="schemas: [a]", status=2)).stderr.splitlines()
            assert "-X schema.registry.url=URL" in complaint
        line = f"mirrors create old a --schemas --source {plan.bootstrap} --execute"
        assert "needs kraft-node 0.9.0" in (await offline_cli.run(line, status=6)).stderr
        with pytest.raises(kraft.RegistryError, match="Pass a URL"):
            await target.client.topic("a", value=kraft.SchemaRegistry().avro(int)).send(1)
        async with console_of(target) as api:
            assert not (await api.get("session"))["has_registry"]
