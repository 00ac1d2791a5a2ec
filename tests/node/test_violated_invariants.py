"""A violated invariant ends a real node with one line, wherever it is found, also under `python -O`."""

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from kafkawire.apis import ApiKey
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.children import reserve_port

pytestmark = pytest.mark.cluster

COMMITS_TOO_MUCH = """
from replication.partition import LocalReplica
LocalReplica.durable_end = lambda self: 2 * self.log.end_offset
"""
SWALLOWED_ON_A_THREAD = """
from kraft.server.quorum.storage.stored import QuorumStore
from logstore.truncation import truncate
def apply(self, changes):
    try:
        truncate(self._log._content, -1, keeps_holes=True)
    except BaseException:
        pass
QuorumStore.apply = apply
"""


@asynccontextmanager
async def node_with(bug: str, directory: Path, port: int) -> AsyncIterator[asyncio.subprocess.Process]:
    node = await asyncio.create_subprocess_exec(
        sys.executable,
        "-O",
        "-c",
        f"{bug}\nfrom kraft.__main__ import main\nmain()",
        "run",
        "--node-id=1",
        f"--listeners=PLAINTEXT://127.0.0.1:{port}",
        f"--node-listener=127.0.0.1:{reserve_port()}",
        f"--log-dirs={directory}",
        "--log-format=json",
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        async with asyncio.timeout(60):
            yield node
    finally:
        if node.returncode is None:
            node.kill()
        await node.wait()


async def reason_of_failure(node: asyncio.subprocess.Process) -> str:
    """Check that the node's only error is its last line, and return that line's reason."""
    _, log = await node.communicate()
    events = [json.loads(line) for line in log.splitlines()]
    assert node.returncode == 1
    assert [each for each in events if each["level"] == "error"] == events[-1:]
    assert events[-1]["event"] == "node.failed"
    return events[-1]["reason"]


async def test_a_violation_in_a_request_ends_the_node_without_a_reply(tmp_path: Path) -> None:
    port = reserve_port()
    async with node_with(COMMITS_TOO_MUCH, tmp_path, port) as node:
        while json.loads(await node.stderr.readline())["event"] != "node.ready":
            pass
        async with ClusterClient(f"127.0.0.1:{port}") as client:
            await Admin(client).create_topic("t", partitions=1, replication_factor=1)
            await client.refresh(["t"])
            await client.leader("t", 0)
            batch = memoryview(build_batch([(0, None, b"value")]))
            request = ProduceRequest(None, -1, 5000, [ProducePartition("t", 0, batch)])
            (outcome,) = await asyncio.gather(
                client.call(1, ApiKey.PRODUCE, request, 10.0), return_exceptions=True
            )
        assert isinstance(outcome, Exception)
        reason = await reason_of_failure(node)
    assert reason.startswith("violated invariant: the high watermark is within the log (replica=<t-0 ")
    assert reason.endswith("hw=0 end=1 holds=[]>, offset=2)")


async def test_no_handler_on_any_thread_can_swallow_a_violation(tmp_path: Path) -> None:
    async with node_with(SWALLOWED_ON_A_THREAD, tmp_path, reserve_port()) as node:
        assert "a truncation ends within the segments" in await reason_of_failure(node)
