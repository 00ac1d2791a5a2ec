"""`kafka-metadata-quorum describe`, with --status or --replication."""

import json
import time
from collections.abc import Iterable, Sequence
from typing import Final

from cli.image.tools.endpoints import entered
from cli.image.tools.frame import ToolParser, run_tool
from kraft.admin.operations.cluster.quorum import fetch_quorum
from kraft.admin.operations.topics.lookup import id_text
from kraft.client.admin import Quorum, Voter

_REPLICATION: Final = (
    "NodeId",
    "DirectoryId",
    "LogEndOffset",
    "Lag",
    "LastFetchTimestamp",
    "LastCaughtUpTimestamp",
    "Status",
)


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-metadata-quorum", "kraft quorum")
    parser.add_connection()
    parser.add_argument("--bootstrap-controller", metavar="HOST:PORT")
    parser.add_argument("command", choices=["describe"])
    parser.add_switches("status", "replication", "human-readable")
    options = parser.read(arguments)
    parser.one_of(options, ("status", "replication"), "of")
    parser.refuse_beside(options, "status", ("human-readable",))

    async def work() -> None:
        async with entered(options) as (target, cluster):
            quorum = await fetch_quorum(target)
        if options.status:
            for label, value in status(cluster.cluster_id, quorum).items():
                print(f"{label + ':':<24}{value}")
            return
        rows = replication(quorum, int(time.time() * 1000) if options.human_readable else None)
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        for row in rows:
            print("".join(f"{text:<{width}}\t" for text, width in zip(row, widths, strict=True)))

    return run_tool(work)


def replication(quorum: Quorum, now_ms: int | None) -> list[Sequence[str]]:
    """The table of --replication, with its heading. With `now_ms`, the times are ages."""
    leader = next(voter for voter in quorum.voters if voter.node_id == quorum.leader_id)
    nodes = [
        (leader, "Leader"),
        *((voter, "Follower") for voter in quorum.voters if voter is not leader),
        *((observer, "Observer") for observer in quorum.observers),
    ]
    rows: list[Sequence[str]] = [_REPLICATION]
    for node, role in nodes:
        times = [
            str(time_ms) if now_ms is None or time_ms < 0 else f"{max(0, now_ms - time_ms)} ms ago"
            for time_ms in (node.last_fetch_ms, node.last_caught_up_ms)
        ]
        directory = id_text(node.directory_id.bytes if node.directory_id else bytes(16))
        lag = leader.log_end_offset - node.log_end_offset
        rows.append([str(node.node_id), directory, str(node.log_end_offset), str(lag), *times, role])
    return rows


def status(cluster_id: str | None, quorum: Quorum) -> dict[str, object]:
    """The rows of the output."""
    leader = next(voter for voter in quorum.voters if voter.node_id == quorum.leader_id)
    last = min(quorum.voters, key=lambda voter: (voter.log_end_offset, voter is not leader))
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
