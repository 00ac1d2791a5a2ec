"""A response that the mirror's code does not expect stops neither the broker nor the mirror."""

import sys

import pytest

from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from tests.cluster.test_full_disks import PATIENT
from tests.mirrors.sides import Side, running_side
from tests.waiting import PATIENCE, equal_to, until

pytestmark = pytest.mark.cluster

SURPRISED_NODE = """
from pathlib import Path
from kraft.__main__ import main
from kraft.client import connections

decode, surprises = connections.decode_client_response, Path({surprises!r})

def surprise(key, *rest):
    return None if (surprises / key.name).exists() else decode(key, *rest)

connections.decode_client_response, connections.throttle_ms_of = surprise, lambda *_: 0
main()
"""


async def test_an_unexpected_response_is_a_problem_that_passes(tmp_path):
    plan = plan_cluster(1, 1, tmp_path / "copy")
    program = [sys.executable, "-c", SURPRISED_NODE.format(surprises=str(tmp_path))]
    async with (
        running_side(tmp_path / "source") as source,
        LocalCluster(plan, program=lambda _: program) as nodes,
        ClusterClient(plan.bootstrap, PATIENT) as client,
    ):
        await nodes.start(PATIENCE)
        await source.kraft("topics create orders -p 1")
        copy = Side(nodes, client)
        await copy.mirror(source)

        async def problems():
            return (await copy.refresh())[0].problems

        for offset, api in enumerate(("DESCRIBE_CONFIGS", "LIST_GROUPS", "FETCH")):
            (tmp_path / api).touch()
            await until(problems, lambda found: "AttributeError" in str(found))
            (tmp_path / api).unlink()
            await source.append("orders", b"a")
            await copy.has("orders", {offset: b"a"})
            await until(problems, equal_to(()))
    assert "request.failed" in (plan.directory / f"{plan.nodes[0].name}.log").read_text()
