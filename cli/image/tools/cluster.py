"""`kafka-cluster`: `cluster-id`, `list-endpoints` and `unregister`."""

from cli.image.tools.endpoints import CONTROLLERS, entered
from cli.image.tools.frame import ToolParser, run_connected, run_tool
from cli.image.tools.java_text import table
from kafkawire.protocol.cluster.describe_cluster import DescribeClusterResponse
from kraft.admin.operations.target import Target


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-cluster", "kraft brokers")
    parser.add_argument("command", choices=["cluster-id", "list-endpoints", "unregister"])
    parser.add_connection("--config", "-c", address_synonyms=["-b"])
    parser.add_argument("--bootstrap-controller", "-C", metavar="HOST:PORT")
    parser.add_argument("--id", "-i", type=int)
    parser.add_switches("include-fenced-brokers")
    options = parser.read(arguments)
    if options.command == "unregister":
        if options.id is None or not options.bootstrap_server:
            parser.error("unregister needs --id and --bootstrap-server")
        return run_connected(options, lambda target: _unregister(target, options.id))

    async def work() -> None:
        async with entered(options, with_fenced=bool(options.include_fenced_brokers)) as (_, cluster):
            print(f"Cluster ID: {cluster.cluster_id}" if options.command == "cluster-id" else _nodes(cluster))

    return run_tool(work)


async def _unregister(target: Target, broker_id: int) -> None:
    from kraft.admin.operations.cluster.brokers import apply_unregistration, plan_unregistration

    await apply_unregistration(target, await plan_unregistration(target, broker_id, force=True))
    print(f"Broker {broker_id} is no longer registered.")


def _nodes(cluster: DescribeClusterResponse) -> str:
    rack_width = max((len(broker.rack) for broker in cluster.brokers if broker.rack), default=10)
    widths = {"ID": 10, "HOST": -1, "PORT": 10, "RACK": rack_width}
    rows = [(broker.broker_id, broker.host, broker.port, broker.rack or "null") for broker in cluster.brokers]
    if cluster.endpoint_type == CONTROLLERS:
        return table(widths | {"ENDPOINT_TYPE": 15}, ((*row, "controller") for row in rows))
    states = ("fenced" if broker.is_fenced else "unfenced" for broker in cluster.brokers)
    return table(
        widths | {"STATE": 10, "ENDPOINT_TYPE": 15},
        ((*row, state, "broker") for row, state in zip(rows, states, strict=True)),
    )
