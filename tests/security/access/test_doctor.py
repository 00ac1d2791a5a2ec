"""The doctor finds the one broker whose file lacks the authorizer."""

import asyncio
from pathlib import Path

import pytest

from kraft.admin.operations.doctor.examination import examine_cluster
from kraft.admin.operations.doctor.findings import DoctorLimits
from kraft.admin.operations.target import Target
from kraft.launch.local_cluster import plan_cluster
from metadata.configs.acl_keys import STANDARD_AUTHORIZER
from tests.forked_nodes import forked_cluster
from tests.waiting import PATIENCE, until


@pytest.mark.cluster
async def test_a_broker_without_the_authorizer_is_named_even_to_a_denied_user(tmp_path: Path) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    async with (
        forked_cluster(plan, {"authorizer.class.name": STANDARD_AUTHORIZER}) as checking,
        forked_cluster(plan, secret=checking.secret) as forgetful,
    ):
        nodes = checking.processes | {2: forgetful.processes[2]}
        await asyncio.gather(*(each.start(PATIENCE) for each in nodes.values()))
        async with Target(plan.bootstrap, timeout=PATIENCE) as target:

            async def named() -> list[tuple[str, ...]]:
                report = await examine_cluster(target, DoctorLimits(observe_ms=0))
                return [each.subjects for each in report.findings if each.rule == "no-authorizer"]

            await until(named)
            assert await named() == [("broker 2",)]
