"""Plans the nodes and ports of a loopback cluster, and runs each node as a process."""

import asyncio
import contextlib
import os
import secrets
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Self

import msgspec

from kraft.credentials.secret_keys import is_secret_key, variable_of
from kraft.launch import CONTAINER_LISTENER
from kraft.launch.children import ManagedProcess, Spawn, concurrently, reserve_port, spawn_program
from kraft.launch.forking import ForkServer
from kraft.process.readiness import NodeAddresses

if TYPE_CHECKING:
    from kraft.launch.secure.local_security import LocalSecurity

HOST = "127.0.0.1"
FIRST_CONTROLLER_ID = 101
MAX_NODES = 100
BROKERS_AT_ONCE = 8
"""Brokers that start or stop together. More would take the CPU from the controllers and the other brokers."""
USERS_TIMEOUT = 60.0
"""Seconds for the users and ACLs after a start without a timeout. A wrong setting may prevent them."""

PER_NODE_KEYS = frozenset(
    {
        "process.roles",
        "node.id",
        "controller.quorum.voters",
        "listeners",
        "node.listener",
        "log.dir",
        "log.dirs",
    }
)
"""Keys that per-node flags override, so a cluster-wide value would have no effect."""

_PROTOCOL_MAP = "listener.security.protocol.map"


class NodePlan(msgspec.Struct, frozen=True):
    """A node's id, roles in Kafka's notation, and ports. `kafka_port` is None on a controller.

    `reached_at` optionally gives the advertised (node port, Kafka port), such as a proxy's ports.
    `plain_port` gives a broker of a secure cluster a second listener, without TLS and logins.
    `container_port` gives a broker a listener on all interfaces; see `ClusterPlan.container_host`.
    `settings` win over the cluster's. If they have `listeners`, then `client_host` and `kafka_port` only say
    where clients bootstrap, as `container_host` and `container_port` do for containers.
    `label` names the node, its log and its directory.
    """

    node_id: int
    roles: str
    node_port: int
    kafka_port: int | None
    reached_at: tuple[int, int] | None = None
    registry_port: int | None = None
    plain_port: int | None = None
    rest_port: int | None = None
    container_port: int | None = None
    label: str | None = None
    client_host: str | None = None
    container_host: str | None = None
    settings: Mapping[str, str] = {}

    @property
    def votes(self) -> bool:
        return "controller" in self.roles

    @property
    def serves(self) -> bool:
        return self.kafka_port is not None

    @property
    def public_node_port(self) -> int:
        return self.node_port if self.reached_at is None else self.reached_at[0]

    @property
    def public_kafka_port(self) -> int | None:
        return self.kafka_port if self.reached_at is None or not self.serves else self.reached_at[1]

    @property
    def name(self) -> str:
        return self.label or f"{self.roles.replace(',', '-')}-{self.node_id}"


class ClusterPlan(msgspec.Struct, frozen=True):
    """All nodes of a cluster and where they keep their data and logs."""

    nodes: tuple[NodePlan, ...]
    directory: Path
    client_host: str = HOST
    """The advertised host of the Kafka ports. Any host but HOST needs a proxy."""
    has_second_disks: bool = False
    """Whether each broker has a second log directory, which lies in the first."""
    listening_host: str = HOST
    """The host that the ports for clients bind. With `localhost`, they serve ::1 as well."""
    container_host: str | None = None
    """The name of this machine in containers. With it, the registry and the HTTP API bind all interfaces."""
    kafka_directory: Path | None = None
    """The log directory of Apache Kafka that the only node takes over."""
    client_protocol: str = "PLAINTEXT"
    """The security protocol at `bootstrap`, if the nodes have listeners of their own."""

    def log_dirs(self, node: NodePlan) -> tuple[Path, ...]:
        """The data directories of a node."""
        home = self.kafka_directory or self.directory / node.name
        return (home, home / "second.disk") if self.has_second_disks and node.serves else (home,)

    @property
    def bootstrap(self) -> str:
        """`host:port,…` of all brokers."""
        brokers = (node for node in self.nodes if node.serves)
        return ",".join(
            f"{node.client_host or self.client_host}:{node.public_kafka_port}" for node in brokers
        )

    @property
    def container_bootstrap(self) -> str:
        """`host:port,…` of all brokers for containers; empty without `container_host`."""
        nodes = (node for node in self.nodes if node.container_port)
        return ",".join(
            f"{node.container_host or self.container_host}:{node.container_port}" for node in nodes
        )

    @property
    def brokers(self) -> list[int]:
        """The ids of all brokers."""
        return [node.node_id for node in self.nodes if node.serves]

    @property
    def voters(self) -> str:
        """The value of `controller.quorum.voters`."""
        return ",".join(f"{node.node_id}@{HOST}:{node.public_node_port}" for node in self.nodes if node.votes)


def plan_cluster(controllers: int, brokers: int, directory: Path, port: int | None = None) -> ClusterPlan:
    """Plan nodes: brokers are 1, 2, …, controllers 101, 102, …

    A single controller and a single broker share one combined node. Broker ports count up from `port`;
    without `port`, free ports are picked. Raises ValueError for a count out of range.
    """
    if not 1 <= controllers <= MAX_NODES or not 1 <= brokers <= MAX_NODES:
        raise ValueError(
            f"a cluster must have 1 to {MAX_NODES} controllers and 1 to {MAX_NODES} brokers. "
            "Choose counts in that range."
        )

    def kafka_port(index: int) -> int:
        return reserve_port(HOST) if port is None else port + index

    if controllers == brokers == 1:
        return ClusterPlan((NodePlan(1, "controller,broker", reserve_port(HOST), kafka_port(0)),), directory)
    voters = [
        NodePlan(FIRST_CONTROLLER_ID + index, "controller", reserve_port(HOST), None)
        for index in range(controllers)
    ]
    others = [
        NodePlan(1 + index, "broker", reserve_port(HOST), kafka_port(index)) for index in range(brokers)
    ]
    return ClusterPlan((*voters, *others), directory)


def with_registry(plan: ClusterPlan, port: int | None = None) -> ClusterPlan:
    """Give the first broker a listener for the schema registry, by default on a free port."""
    return _with_first_broker(plan, registry_port=port or reserve_port(HOST))


def with_http_api(plan: ClusterPlan, port: int | None = None) -> ClusterPlan:
    """Likewise for the HTTP API."""
    return _with_first_broker(plan, rest_port=port or reserve_port(HOST))


def with_container_listeners(plan: ClusterPlan, host: str, port: int | None = None) -> ClusterPlan:
    """Give each broker a further listener, which advertises `host`. Ports count up from `port`, or are free.

    One listener cannot serve both sides: this machine may not know the name that containers use for it.
    """
    ports = {
        node_id: reserve_port(HOST) if port is None else port + index
        for index, node_id in enumerate(plan.brokers)
    }
    nodes = tuple(
        msgspec.structs.replace(node, container_port=ports.get(node.node_id)) for node in plan.nodes
    )
    return msgspec.structs.replace(plan, nodes=nodes, container_host=host)


def _with_first_broker(plan: ClusterPlan, **ports: int) -> ClusterPlan:
    first = next(node for node in plan.nodes if node.serves)
    changed = msgspec.structs.replace(first, **ports)
    return msgspec.structs.replace(
        plan, nodes=tuple(changed if node is first else node for node in plan.nodes)
    )


def kraft_program(_: NodePlan) -> Sequence[str]:
    """The command that runs a node."""
    return (sys.executable, "-P", "-m", "kraft")  # -P: import nothing from the working directory


def _forked_program(_: NodePlan) -> Sequence[str]:
    """The start of a forked node's command line. The fork server runs no program of that name."""
    return ["kraft-node"]


class LocalCluster:
    """Runs a plan's processes. An async context manager that always stops them on exit.

    `program` overrides the node command, by default this Python's `kraft`. `secret` is the cluster secret for
    existing directories. A `secure` cluster has TLS, SCRAM users and ACLs, which `security` describes.
    With `forks`, that server forks the nodes. `variables` are added to the nodes' environment.
    """

    def __init__(
        self,
        plan: ClusterPlan,
        settings: Mapping[str, str] | None = None,
        program: Callable[[NodePlan], Sequence[str]] = kraft_program,
        secret: str | None = None,
        spawn: Spawn = spawn_program,
        *,
        secure: bool = False,
        forks: ForkServer | None = None,
        variables: Mapping[str, str] = {},
    ) -> None:
        if forks is not None:
            program = _forked_program
            spawn = forks.spawn
        self.plan = plan
        self.settings = settings or {}
        self.secret = secret or secrets.token_hex(32)
        self.security: LocalSecurity | None = None
        environment = {
            name: value for name, value in os.environ.items() if not name.startswith(("KRAFT_", "KAFKA_"))
        }
        environment |= variables
        environment["KRAFT_CLUSTER_SECRET"] = self.secret  # command lines are public
        if secure:
            from kraft.launch.secure import local_security

            self.security = local_security.LocalSecurity(
                plan.directory, plan.bootstrap, container_host=plan.container_host
            )
            self.settings = self.security.node_settings(self.settings)
            environment |= self.security.node_environment()
        listener = "SASL_SSL" if secure else "PLAINTEXT"
        self.processes: dict[int, ManagedProcess] = {}
        for node in plan.nodes:
            given = {**self.settings, **node.settings}
            hidden = {variable_of(key): text for key, text in given.items() if is_secret_key(key)}
            public = {key: text for key, text in given.items() if not is_secret_key(key)}
            if plan.container_host is not None and "listeners" not in node.settings:
                protocols = public.get(_PROTOCOL_MAP, f"{listener}:{listener}")
                public[_PROTOCOL_MAP] = f"{protocols},{CONTAINER_LISTENER}:{listener}"
            self.processes[node.node_id] = ManagedProcess(
                node.name,
                [*program(node), *_arguments(plan, node, listener, public)],
                plan.directory / f"{node.name}.log",
                environment | hidden,
                spawn,
            )

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        for process in self.processes.values():
            process.kill_now()
        for process in self.processes.values():
            if process.running:
                await process.wait()

    @property
    def scheme(self) -> str:
        """The scheme of all URLs of the cluster."""
        return "http" if self.security is None else "https"

    def registry_url(self, host: str = HOST) -> str | None:
        """The URL of the schema registry, if the registry has a port."""
        return self._url(host, [node.registry_port for node in self.plan.nodes])

    def http_api_url(self, host: str = HOST) -> str | None:
        """Likewise for the HTTP API."""
        return self._url(host, [node.rest_port for node in self.plan.nodes])

    def _url(self, host: str, ports: Sequence[int | None]) -> str | None:
        return next((f"{self.scheme}://{host}:{port}" for port in ports if port), None)

    def pids(self) -> list[int]:
        """The ids of the running processes."""
        return [process.pid for process in self.processes.values() if process.running]

    async def start(self, timeout: float | None = 30.0) -> dict[int, NodeAddresses]:
        """Start all nodes, and wait until they and the users are ready; raises StartError.

        `timeout` is a `fair_timeout`. With None, each node has as long as it runs.
        """
        self.plan.directory.mkdir(parents=True, exist_ok=True)
        turns = asyncio.Semaphore(BROKERS_AT_ONCE)

        async def start(node: NodePlan) -> NodeAddresses:
            async with contextlib.nullcontext() if node.votes else turns:  # a voter needs the other voters
                return await self.processes[node.node_id].start(timeout, self.pids)

        addresses = await concurrently([start(node) for node in self.plan.nodes])
        if self.security is not None:
            await self.security.set_up(self.plan.brokers, timeout or USERS_TIMEOUT, self.pids)
        return dict(zip(self.processes, addresses, strict=True))

    async def stop(self, timeout: float = 15.0) -> None:
        """A controlled shutdown of the brokers, then of the controllers."""
        turns = asyncio.Semaphore(BROKERS_AT_ONCE)

        async def stop(node: NodePlan) -> None:
            async with contextlib.nullcontext() if node.votes else turns:
                await self.processes[node.node_id].terminate(timeout)

        for votes in (False, True):
            running = [
                node
                for node in self.plan.nodes
                if node.votes == votes and self.processes[node.node_id].running
            ]
            await asyncio.gather(*map(stop, running))


def _arguments(plan: ClusterPlan, node: NodePlan, listener: str, settings: Mapping[str, str]) -> list[str]:
    """A node's command line. `listener` names the listener for clients."""
    arguments = ["run"]
    arguments += ["--role", node.roles, "--node-id", str(node.node_id)]
    arguments += ["--controller-quorum-voters", plan.voters]
    arguments += ["--node-listener", f"{HOST}:{node.node_port}"]
    arguments += ["--log-dirs", ",".join(map(str, plan.log_dirs(node)))]
    listeners = [f"{listener}://{plan.listening_host}:{node.kafka_port}"]
    advertised = [f"{listener}://{plan.client_host}:{node.public_kafka_port}"]
    if node.plain_port is not None:
        listeners.append(f"PLAINTEXT://{HOST}:{node.plain_port}")
    if node.container_port is not None:
        listeners.append(f"{CONTAINER_LISTENER}://:{node.container_port}")
        advertised.append(f"{CONTAINER_LISTENER}://{plan.container_host}:{node.container_port}")
    has_usual_listeners = node.serves and "listeners" not in node.settings
    if has_usual_listeners:
        arguments += ["--listeners", ",".join(listeners)]
    http_host = plan.listening_host if plan.container_host is None else ""
    if node.registry_port is not None:
        arguments += ["--set", f"schema.registry.listener={http_host}:{node.registry_port}"]
    if node.rest_port is not None:
        arguments += ["--set", f"http.api.listener={http_host}:{node.rest_port}"]
    if node.reached_at is not None:
        arguments += ["--set", f"advertised.node.listener={HOST}:{node.public_node_port}"]
    advertises_other_address = (
        node.reached_at is not None or plan.listening_host != plan.client_host or len(advertised) > 1
    )
    if advertises_other_address and has_usual_listeners and "advertised.listeners" not in settings:
        arguments += ["--set", f"advertised.listeners={','.join(advertised)}"]
    for key, value in settings.items():
        arguments += ["--set", f"{key}={value}"]
    return arguments
