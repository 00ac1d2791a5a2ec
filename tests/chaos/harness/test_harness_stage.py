"""The recovery that a trial waits for after each fault."""

import sys
from pathlib import Path
from typing import Any, cast

import pytest

from chaos.harness.stage import NodeEndedError, Stage
from kraft.launch.children import ManagedProcess
from kraft.launch.local_cluster import LocalCluster, plan_cluster

WAITING = """
import signal, sys
from kraft.system.parent_exit import die_with_parent
from kraft.process.readiness import NodeAddresses, announce_ready
die_with_parent(int(sys.argv[4]))
announce_ready(int(sys.argv[2]), NodeAddresses(1, ("127.0.0.1", 1)))
signal.pause()
"""


@pytest.mark.cluster
async def test_a_node_that_ended_by_itself_is_named_instead_of_being_waited_for(tmp_path: Path) -> None:
    nodes = LocalCluster(plan_cluster(3, 1, tmp_path))
    for node_id, process in nodes.processes.items():
        command = [sys.executable, "-c", WAITING]
        nodes.processes[node_id] = ManagedProcess(process.name, command, tmp_path / f"{node_id}.log")
        await nodes.processes[node_id].start()
    stage = Stage(nodes, *cast(Any, (None, None, None)))
    try:
        stage.check_that_all_run()
        await nodes.processes[102].kill()
        with pytest.raises(NodeEndedError, match="ended by itself: controller-102"):
            await stage.until_recovered()
    finally:
        for process in nodes.processes.values():
            await process.kill()
