"""The part of a sample that format 5 has added: a node that `--init` has founded.

A second node has joined, voted, been cordoned and drained, and gone. The token was rotated.
"""

from pathlib import Path
from typing import Any

from kraft.client.cluster import ClusterClient
from tests.formats import sample_cluster, stored_state
from tests.joining.nodes import Machine, ask, kraft, machines
from tests.waiting import PATIENCE, until

FOLDER = "founder"


async def _run(node: Machine, line: str) -> str:
    return await kraft(*line.split(), "-b", node.bootstrap, f"--timeout={PATIENCE}")


async def _place(node: Machine, replicas: list[int]) -> None:
    async def has_moved() -> bool:
        described = await ask("topics", "describe", "placed", "-b", node.bootstrap)
        return bool(described) and described["partitions"][0]["replicas"] == replicas

    async with ClusterClient(node.bootstrap) as client:
        await sample_cluster.reassign(client, "placed", replicas)
    await until(has_moved)


async def make(directory: Path) -> dict[str, Any]:
    """Write the folder, and return the state that its files hold."""
    async with machines(directory, (FOLDER, "joined")) as (founder, joined):
        await founder.start("--init", "--set", "metadata.log.max.record.bytes.between.snapshots=1500")
        await _run(founder, "autopilot pause")
        for topic in ("growing", "placed"):
            await _run(founder, f"topics create {topic} --partitions 1 --config retention.ms=-1")
            await _run(founder, f"produce {topic} {topic}-record")
        await joined.start("--join", founder.token_file)
        await _place(founder, [2])
        await _place(founder, [1])
        for line in ("quorum add 2", "quorum remove 2", "join-token rotate"):
            await _run(founder, line)
        await _run(founder, "configs set --broker 2 cordoned.log.dirs=*")
        await _run(founder, "brokers drain 2")

        async def has_rotated() -> bool:
            return founder.token.generation > 0

        await until(has_rotated)
        await joined.stop()
        await founder.stop()
    return stored_state.describe_format_5(directory / FOLDER)


async def check(directory: Path, expected: dict[str, Any]) -> None:
    """Start the founder with its old line. Its records are there, and its token admits a third node."""
    assert stored_state.describe_format_5(directory / FOLDER) == expected
    async with machines(directory, (FOLDER, "third")) as (founder, third):
        secret = founder.token.secret
        assert await founder.start("--init") == 1
        assert founder.token.secret == secret
        assert await third.start("--join", founder.token_file) == 3
        for topic in ("growing", "placed"):
            assert f"{topic}-record" in await _run(third, f"consume {topic} --from=start --exit")
        status = await ask("autopilot", "-b", founder.bootstrap)
        assert status["is_paused"]
        assert [each["node_id"] for each in status["nodes"] if each["state"] == "drained"] == [2]
