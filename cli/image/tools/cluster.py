"""`kafka-cluster cluster-id`."""

from __future__ import annotations

from cli.image.tools.frame import ToolParser, client_settings, connected, run_tool
from kraft.admin.operations.topics.lookup import fetch_topics


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-cluster", "kraft brokers")
    parser.add_argument("command", choices=["cluster-id"])
    parser.add_connection("--config", "-c", address_synonyms=["-b"])
    options = parser.read(arguments)

    async def work() -> None:
        async with connected(client_settings(options)) as target:
            await fetch_topics(target, ())
            print(f"Cluster ID: {target.cluster.cluster_id}")

    return run_tool(work)
