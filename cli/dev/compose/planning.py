"""Turns Compose files into clusters that have not started yet."""

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from cli.dev.assignments import Assignments, read_assignments
from cli.dev.compose.closing import try_cluster
from cli.dev.compose.cluster_draft import ClusterDraft
from cli.dev.compose.clusters import cluster_at, form_clusters
from cli.dev.compose.file.project import read_project
from cli.dev.compose.http_services import HttpService, read_http_service
from cli.dev.compose.kinds import Kind, KnownService, active_services
from cli.dev.compose.listeners import HostPorts
from cli.dev.compose.nodes import read_node
from cli.dev.compose.omissions import omission_lines, unserved_ports
from cli.dev.options import DEFAULT_PORT, DevOptions
from cli.dev.planning import check_container_host
from cli.dev.prepared import PreparedCluster
from cli.dev.report import Say
from cli.image.java import monitoring_warnings
from cli.kafka_data import has_kafka_logs
from kraft.admin.operations.errors import OperationError
from kraft.launch.forking import ForkServer
from kraft.launch.local_cluster import HOST, MAX_NODES
from kraft.server.config import ConfigError, Setting
from kraft.server.config.reader import SettingsReader
from kraft.server.config.taken_over import is_taken_over
from kraft.server.config.unknown_keys import report_unknown
from metadata.configs.foreign_keys import find_broker_key

_MOST_REPETITIONS: Final = 3
_FLAGS: Final = {Kind.REGISTRY: "--registry-port", Kind.PROXY: "--rest-port"}
_OWN_KEYS: Final = frozenset({"controller.quorum.voters", "node.listener", "log.dir", "log.dirs"})


def prepare_compose(
    options: DevOptions, directory: Path, say: Say, forks: ForkServer | None = None
) -> list[PreparedCluster]:
    """Check the files against the ports and the kept data. Raises ConfigError, StartError or OSError."""
    _refuse_other_layouts(options)
    if options.container_host is not None:
        check_container_host(options.container_host, {})
    if has_kafka_logs(str(directory)) or is_taken_over(str(directory)):
        raise ConfigError(f"{directory}: holds the data of Apache Kafka. Choose another --data-dir.")
    try:
        services, variables, repetitions = read_project(options.compose, options.env_files, os.environ)
        profiles = options.profiles or variables.get("COMPOSE_PROFILES", "").replace(",", " ").split()
        active = active_services(services, profiles, options.services)
        prepared = _prepare(active, options, directory.absolute(), say, forks)
    except OperationError as error:
        raise ConfigError(str(error)) from None
    for line in list(dict.fromkeys(repetitions))[:_MOST_REPETITIONS]:
        say(line)
    return prepared


def _refuse_other_layouts(options: DevOptions) -> None:
    given = {
        "--brokers": options.brokers != 1,
        "--controllers": options.controllers != 1,
        "--secure": options.secure,
        "--take-over": options.take_over,
        f"--port {options.port}": options.port not in {0, DEFAULT_PORT},
    }
    for flag in filter(given.__getitem__, given):
        raise ConfigError(f"{flag}: the file of --compose describes the cluster. Remove one of the two.")


def _prepare(
    services: Sequence[KnownService], options: DevOptions, directory: Path, say: Say, forks: ForkServer | None
) -> list[PreparedCluster]:
    of_nodes = [known for known in services if known.kind is Kind.NODE]
    if len(of_nodes) > MAX_NODES:
        raise ConfigError(f"the file has more than {MAX_NODES} Kafka services. Choose some with --service.")
    assignments = read_assignments(options.assignments, [known.service.name for known in of_nodes], _OWN_KEYS)
    nodes = [
        read_node(known_node, services, directory, _overrides(assignments, known_node.service.name))
        for known_node in of_nodes
    ]
    clusters = form_clusters(nodes, [known.service for known in services if known.kind is Kind.ZOOKEEPER])
    hosts = set(_host_names(services))
    verdicts = [try_cluster(cluster, hosts) for cluster in clusters]
    closed = [line for verdict in verdicts for line in verdict.closed]
    notes = list(omission_lines(services, nodes))
    if all(verdict.listeners is None for verdict in verdicts):
        for line in notes:
            say(line)
        raise ConfigError(*closed)
    ports = HostPorts(are_fixed=options.port != 0)
    drafts = [
        ClusterDraft(cluster, verdict.listeners, ports, options)
        for cluster, verdict in zip(clusters, verdicts, strict=True)
        if verdict.listeners is not None
    ]

    def draft_at(address: str) -> ClusterDraft | None:
        return next(
            (
                cluster_draft
                for cluster_draft in drafts
                if cluster_draft.cluster is cluster_at(address, clusters)
            ),
            None,
        )

    named_ports = [port for verdict in verdicts for port in verdict.ports]
    for http in _http_services(services, options):
        named_ports.append(http.published)
        if (draft := draft_at(http.cluster_address) if http.port or http.obstacle else drafts[0]) is None:
            closed.append(http.closed_line("its cluster is closed."))
        elif http.obstacle and not http.is_flagged:
            closed.append(http.closed_line(f"{http.obstacle} {_FLAGS[http.kind]} opens it without logins."))
        else:
            notes += draft.add_http_service(http)
    for service, kind, script in services:
        for address, resource in script.declared:
            if draft := draft_at(service.name if kind is Kind.NODE else address):
                draft.declare(resource)
    prepared = [
        cluster_draft.finish(directory, forks, is_applied=cluster_draft is drafts[0] and bool(options.files))
        for cluster_draft in drafts
    ]
    first = f"http://{HOST}:{prepared[0].cluster.plan.nodes[0].node_port}/metrics"
    instead = first if len(nodes) == 1 else f"{first}, and that path at each node's http address,"
    notes += monitoring_warnings((name for node in nodes for name in node.monitoring), instead)
    notes += unserved_ports(services, named_ports)
    warnings = [*(line for verdict in verdicts for line in verdict.warnings), *closed]
    if options.container_host is not None:
        warnings += _container_lines(drafts)
    for line in (*notes, *(f"warning: {warning}" for warning in warnings)):
        say(line)
    return prepared


def _host_names(services: Sequence[KnownService]) -> Iterator[str]:
    for known in services:
        with suppress(OperationError):  # a mistake in another service does not concern Kafka
            yield from known.service.host_names


def _container_lines(drafts: Sequence[ClusterDraft]) -> Iterator[str]:
    if opened := ", ".join(port for draft in drafts for port in draft.opened):
        yield f"--container-host: anyone who can reach this machine can reach these ports: {opened}"
    else:
        yield "--container-host: opens no port, since the file has no listener that containers could use here"
    if kept := ", ".join(dict.fromkeys(part for draft in drafts for part in draft.kept_local)):
        yield f"--container-host: these stay on loopback, since they would admit anybody: {kept}"


def _overrides(assignments: Assignments, name: str) -> Mapping[str, Setting]:
    """The settings of `--set`. Unlike a variable, an unknown key is a mistake."""
    overrides = {key: Setting(text, "--set") for key, text in assignments.of(name).items()}
    reader = SettingsReader(overrides)
    for key in overrides:
        if not find_broker_key(key):
            report_unknown(reader, key)
    reader.finish()
    return overrides


def _http_services(services: Sequence[KnownService], options: DevOptions) -> list[HttpService]:
    """The file's registries and proxies. A flag moves the first of its kind, or adds one."""
    found = []
    for kind, flag in _FLAGS.items():
        of_kind = [read_http_service(known) for known in services if known.kind is kind]
        is_missing = kind is Kind.REGISTRY and options.has_schemas and not of_kind
        given = options.registry_port if kind is Kind.REGISTRY else options.rest_port
        port = 0 if given is None and is_missing else given
        if port is not None:
            if port not in range(65536):
                raise ConfigError(f"port {port}: out of range. Choose a {flag} up to 65535.")
            first = of_kind[0] if of_kind else HttpService(flag, kind, "", port)
            of_kind[:1] = [first._replace(published=port, is_flagged=True)]
        found += of_kind
    return sorted(found, key=lambda service: not service.published)  # fixed ports are claimed first
