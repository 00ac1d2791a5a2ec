"""A parser that hangs, dies or works too long harms only its own request."""

import asyncio
import os
import signal
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from kraft.launch.local_cluster import plan_cluster
from kraft.server.broker.registry import service, workers
from tests.own_nodes import OwnNodes
from tests.registry.rest_client import IDS_FROM_1, Refused, Rest, record
from tests.waiting import until

pytestmark = pytest.mark.cluster


async def test_the_node_goes_on_beside_its_parsers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    used = []
    run = workers._Worker.run
    monkeypatch.setattr(workers._Worker, "run", lambda self, job: used.append(self) or run(self, job))
    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, IDS_FROM_1)
        await nodes.start(nodes.plan.nodes)
        rest = Rest(nodes.plan.nodes[0].node_port)

        def register(subject: str, *fields: str) -> asyncio.Task[object]:
            return asyncio.create_task(asyncio.to_thread(rest.register, subject, record(subject, *fields)))

        assert await register("first") == 1
        pid = used[-1]._child.pid
        jobs = len(used)
        os.kill(pid, signal.SIGSTOP)
        hanging = register("hanging")
        await until(lambda: len(used) > jobs)
        monkeypatch.setattr(workers, "IDLE_SECONDS", 0)
        assert await register("second") == 2
        await until(used[-1].ended.done)

        monkeypatch.setattr(service, "MAX_PENDING_BYTES", service.COMMAND_BYTES)
        assert await register("surplus") == Refused(50002)
        assert await asyncio.to_thread(rest.get, "/subjects") == ["first", "second"]
        os.kill(pid, signal.SIGKILL)
        assert await hanging == Refused(50002)

        monkeypatch.setattr(workers, "CPU_SECONDS", 0.001)
        assert await register("slow", *(f"f{number}" for number in range(15_000))) == Refused(42201)
        assert used[-1].ended.result() == -signal.SIGPROF
