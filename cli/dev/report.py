"""The lines that `dev` prints about its cluster."""

import shlex
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from cli.output import remark
from kraft.admin.operations.safe_text import counted
from kraft.launch.local_cluster import HOST, LocalCluster

Say = Callable[[str], None]
"""Prints a line: on stdout, or on stderr if stdout belongs to a command."""


def warn(reason: str) -> None:
    """Print a warning on stderr."""
    remark(f"warning: {reason}")


def node_lines(clusters: Sequence[LocalCluster], seconds: float) -> Iterator[str]:
    """The processes and the ports of the nodes, which took `seconds` to start."""
    nodes = [(cluster, node) for cluster in clusters for node in cluster.plan.nodes]
    width = max(len(node.name) for _, node in nodes)
    for cluster, node in nodes:
        pid = cluster.processes[node.node_id].pid
        number = f"  id {node.node_id}" if node.label else ""
        listeners = node.settings.get("advertised.listeners") or node.settings.get("listeners")
        kafka = f"  kafka {listeners or f'{HOST}:{node.kafka_port}'}" if node.serves else ""
        yield f"  {node.name:<{width}}{number}  pid {pid}  {cluster.scheme} {HOST}:{node.node_port}{kafka}"
    yield f"{counted(len(nodes), 'node')} ready in {seconds:.1f} s"


def address_lines(clusters: Sequence[LocalCluster], *, kept: bool, has_command: bool) -> Iterator[str]:
    """The folders and the addresses. Scripts wait for the last line, which has the bootstrap address."""
    cluster, *others = clusters
    plan = cluster.plan
    yield f"data in {plan.directory}, {'kept' if kept else 'removed at the end'}"
    yield f"logs in {plan.directory}/*.log"
    if {**cluster.settings, **plan.nodes[0].settings}.get("console.enable", "").strip().lower() != "false":
        yield f"console: {cluster.scheme}://{HOST}:{plan.nodes[0].node_port}/"
    for other in clusters:
        whose = f" of {other.plan.nodes[0].name}" if others else ""
        if registry := other.registry_url():
            yield f"schema registry{whose}: {registry}"
        if http_api := other.http_api_url():
            yield f"HTTP API{whose}: {http_api}"
    for other in others:
        yield f"separate cluster of {other.plan.nodes[0].name}: {other.plan.bootstrap}"
    if cluster.security is not None and not has_command:
        yield from _client_lines(cluster.security.clients, cluster.security.authority)
    if plan.container_bootstrap:
        yield f"from containers: {plan.container_bootstrap}"
    yield f"bootstrap: {plan.bootstrap}" + ("" if has_command else "   (Ctrl-C stops)")


def _client_lines(folder: Path, authority: Path) -> Iterator[str]:
    yield f"authority: {authority}"
    yield "users: admin may do everything, writer may write every topic, reader may read every topic"
    yield "their passwords, and files for Java, librdkafka, aiokafka, kafkajs, franz-go and kraft:"
    yield f"  clients={shlex.quote(str(folder))}"
    yield '  kraft topics create orders --command-config "$clients/admin.properties"'
    yield '  kraft produce orders hello --command-config "$clients/writer.properties"'
    yield '  kcat -F "$clients/reader.librdkafka.conf" -C -t orders -e'
