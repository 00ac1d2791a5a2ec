"""`kafka-metadata-quorum describe --status`."""

from __future__ import annotations

import json
from collections.abc import Iterable

from cli.image.tools.frame import ToolParser, client_settings, connected, run_tool
from kraft.admin.operations.cluster.quorum import fetch_quorum
from kraft.admin.operations.topics.lookup import fetch_topics, id_text
from kraft.client.admin import Quorum, Voter


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-metadata-quorum", "kraft quorum")
    parser.add_connection()
    parser.add_argument("command", choices=["describe"])
    parser.add_argument("--status", action="store_true")
    options = parser.read(arguments)
    if not options.status:
        parser.error("describe needs --status")

    async def work() -> None:
        async with connected(client_settings(options)) as target:
            await fetch_topics(target, ())
            for label, value in status(target.cluster.cluster_id, await fetch_quorum(target)).items():
                print(f"{label + ':':<24}{value}")

    return run_tool(work)


def status(cluster_id: str | None, quorum: Quorum) -> dict[str, object]:
    """The rows of the output."""
    leader = next(each for each in quorum.voters if each.node_id == quorum.leader_id)
    last = min(quorum.voters, key=lambda each: (each.log_end_offset, each is not leader))
    is_known = -1 not in (leader.last_caught_up_ms, last.last_caught_up_ms)
    lag_ms = leader.last_caught_up_ms - last.last_caught_up_ms if is_known else -1
    return {
        "ClusterId": cluster_id,
        "LeaderId": quorum.leader_id,
        "LeaderEpoch": quorum.epoch,
        "HighWatermark": quorum.high_watermark,
        "MaxFollowerLag": leader.log_end_offset - last.log_end_offset,
        "MaxFollowerLagTimeMs": 0 if last is leader else lag_ms,
        "CurrentVoters": _nodes(quorum.voters),
        "CurrentObservers": _nodes(quorum.observers),
    }


def _nodes(voters: Iterable[Voter]) -> str:
    nodes = []
    for voter in voters:
        node: dict[str, object] = {"id": voter.node_id}
        if voter.directory_id is not None and voter.directory_id.int:
            node["directoryId"] = id_text(voter.directory_id.bytes)
        if voter.listeners:
            node["endpoints"] = [f"{name}://{host}:{port}" for name, host, port in voter.listeners]
        nodes.append(node)
    return json.dumps(nodes)
