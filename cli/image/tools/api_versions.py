"""`kafka-broker-api-versions`: the requests that each broker serves."""

from collections.abc import Iterable

from cli.image.tools.frame import ToolParser, client_settings, connected, run_tool
from kafkawire.apis import APIS, ApiKey
from kafkawire.frequent.client_versions import ApiVersionsRequest, ApiVersionsResponse
from kraft.admin.operations.requests import ask_brokers
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.process.complaints import FAILURE
from kraft.version import __version__


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-broker-api-versions", "kraft brokers list")
    parser.add_connection()
    options = parser.read(arguments)

    async def work() -> int:
        async with connected(client_settings(options), patience=0) as target:
            await fetch_topics(target, ())
            brokers = dict(sorted(target.cluster.brokers.items()))
            requests = dict.fromkeys(brokers, ApiVersionsRequest("kraft-admin", __version__))
            asked = await ask_brokers(target, ApiKey.API_VERSIONS, requests, ApiVersionsResponse)
            for node_id, host, port, rack in brokers.values():
                label = f"{host}:{port} (id: {node_id} rack: {rack or 'null'} isFenced: false)"
                if node_id in asked.responses:
                    print(f"{label} -> {versions_text(asked.responses[node_id].versions)}")
                else:  # Kafka's tool succeeds here too, so a check passes while a port is not yet published
                    print(f"{label} -> ERROR: {asked.failures[node_id].reason}")
            return 0 if brokers else FAILURE

    return run_tool(work)


def versions_text(versions: Iterable[tuple[int, int, int]]) -> str:
    """A line for each served request, from (API key, first version, last version)."""
    lines = []
    for key, first, last in sorted(versions):
        span = f"{first} to {last}" if first < last else str(last)
        if key in APIS:
            lines.append(f"\t{APIS[key].name}({key}): {span} [usable: {min(last, APIS[key].max_version)}]")
        else:
            lines.append(f"\tUNKNOWN({key}): {span}")
    return "(\n" + ",\n".join(lines) + "\n)"
