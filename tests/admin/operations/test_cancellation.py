"""`kraft top` and the console cancel operations at any moment."""

import asyncio
import gc
import itertools
from contextlib import AsyncExitStack

import pytest

from kraft.admin.operations.cluster.survey import take_survey
from kraft.admin.operations.doctor.examination import examine_cluster
from kraft.admin.operations.doctor.findings import DoctorLimits
from kraft.admin.operations.target import Target
from kraft.client.cluster import parse_bootstrap
from kraft.client.connections import Connection
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import ClusterPlan, NodePlan
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE

PASSES = 60


def open_connections(address: str) -> list[Connection]:
    (peer,) = parse_bootstrap(address)
    connections = (each for each in gc.get_objects() if type(each) is Connection and each.is_open)
    return [each for each in connections if each._transport.get_extra_info("peername") == peer]


@pytest.fixture
async def own_bootstrap(tmp_path):
    plan = ClusterPlan((NodePlan(1, "controller,broker", reserve_port(), reserve_port()),), tmp_path)
    async with AsyncExitStack() as stack:
        await OwnNodes(plan, stack, tmp_path).start(plan.nodes)
        yield plan.bootstrap


@pytest.mark.long
async def test_a_cancelled_examination_leaves_no_socket_and_no_coroutine(own_bootstrap) -> None:
    """An unawaited coroutine fails the test by its warning. The node advances with each pass of this loop."""
    for passes in range(PASSES):
        async with Target(own_bootstrap, timeout=PATIENCE) as target:
            task = asyncio.create_task(examine_cluster(target, DoctorLimits(observe_ms=0)))
            for _ in range(passes):
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])
            assert task.cancelled() or task.result()
    assert open_connections(own_bootstrap) == []
    gc.collect()


@pytest.mark.long
async def test_a_survey_that_is_cancelled_while_it_cleans_up_leaves_no_socket(own_bootstrap) -> None:
    for passes, pause in itertools.product(range(PASSES), (1, 2, 3)):
        task = asyncio.create_task(take_survey(Target(own_bootstrap, timeout=PATIENCE)))
        for wait in passes, pause:
            for _ in range(wait):
                await asyncio.sleep(0)
            task.cancel()
        await asyncio.wait([task])
    assert open_connections(own_bootstrap) == []
