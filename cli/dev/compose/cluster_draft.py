"""Builds the plan of one cluster from its services.

The nodes keep the settings that clients can notice. `dev` replaces those for the links between nodes, which
run over loopback with a random secret, and those for directories.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from cli.dev.compose.clusters import ServiceCluster
from cli.dev.compose.http_services import HttpService
from cli.dev.compose.kinds import Kind
from cli.dev.compose.listeners import HostPorts, Listener, host_to_advertise, listeners_of
from cli.dev.compose.nodes import ServiceNode, mistakes_of
from cli.dev.options import DEFAULT_PORT
from cli.dev.planning import CONSOLE_PORT_DISTANCE, MOST_UNFORKED, kept_cluster_id
from cli.dev.prepared import PreparedCluster
from cli.image.first_topics import FirstTopic
from cli.image.settings import controller_listeners, text_of
from kafkawire.access.acls import ANONYMOUS
from kafkawire.access.authorizer import parse_super_users
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.schemas.settings import checked_setting
from kraft.credentials.initial_users import InitialUser, write_initial_users
from kraft.credentials.private_files import replace_file
from kraft.launch.local_cluster import HOST, ClusterPlan, LocalCluster, NodePlan
from kraft.server.config import ConfigError, SecurityProtocol, Setting, build_config
from kraft.server.config.model import ANONYMOUS_ACCESS, ANONYMOUS_USERS
from kraft.server.config.values import parse_items
from logstore.checkpoints import META_PROPERTIES
from metadata.configs.foreign_keys import listener_key_name

_REPLACED_KEY: Final = re.compile(
    r"(node|broker|cluster)\.id|process\.roles|(advertised\.)?(listeners|node\.listener)|cluster\.secret.*"
    r"|controller\.listener\.names|controller\.quorum\.(voters|bootstrap\.servers|standalone|auto\.join\..*)"
    r"|listener\.security\.protocol\.map|(metadata\.)?log\.dirs?|early\.start\.listeners"
    r"|control\.plane\.listener\.name|(schema\.registry|http\.api)\.listener|(join|takeover)\..*"
)
_OWN_LISTENER: Final = "KRAFT_DEV"
_OWN_USER: Final = "kraft-dev"
_PLAIN_LOGIN: Final = "org.apache.kafka.common.security.plain.PlainLoginModule required"


class ClusterDraft:
    """A cluster that is being planned. The constructor claims the published ports.

    Only `finish` takes other ports, so no listener gets a port that a later service publishes.
    """

    def __init__(self, cluster: ServiceCluster, ports: HostPorts) -> None:
        self.cluster = cluster
        self._ports = ports
        self._listeners: dict[int, list[Listener]] = {}
        """The client listeners of each node. Each `published` port is claimed."""
        self._controller_ports: dict[int, int] = {}
        self._http_ports: dict[Kind, dict[int, int]] = {Kind.REGISTRY: {}, Kind.PROXY: {}}
        self._proxy_users: dict[int, str] = {}
        self._defaults = {"console.writes.enable": "true"}
        self._open_to_anonymous = ["metrics", "status"]
        self._topics = [topic for node in cluster.nodes.values() for topic in node.topics]
        self._users = [user for node in cluster.nodes.values() for user in node.users]
        self._compatibility = ""
        for node_id, node in cluster.nodes.items():
            self._claim_ports(node_id, node)

    def _claim_ports(self, node_id: int, node: ServiceNode) -> None:
        clients = self._listeners[node_id] = []
        for listener in listeners_of(node):
            published = listener.published
            if listener.is_for_controllers:
                if published is not None and listener.protocol is SecurityProtocol.PLAINTEXT:
                    self._controller_ports[node_id] = self._ports.claim(published, node.name)
                    self._open_to_anonymous.append("controller")
            elif node_id in self.cluster.brokers:
                port = None if published is None else self._ports.claim(published, node.name)
                clients.append(listener._replace(published=port))
        if node_id in self.cluster.brokers and not clients:
            raise ConfigError(f"{node.name}: has only controller listeners. Add a listener for clients.")

    def add_http_service(self, service: HttpService) -> Iterator[str]:
        """Let a broker do the work of a registry or a proxy. Yields a line if the service differs here."""
        ports = self._http_ports[service.kind]
        broker = next((each for each in self.cluster.brokers if each not in ports), None)
        flag = "--registry-port" if service.kind is Kind.REGISTRY else "--rest-port"
        if service.is_secured:
            yield f"{service.name}: left out, since it has its own TLS or logins. {flag} opens it to all"
            return
        if broker is None:
            yield f"{service.name}: left out, since each broker stands in for only one such service"
            return
        ports[broker] = self._ports.claim(service.published, service.name)
        if service.origins:
            self._defaults["access.control.allow.origin"] = service.origins
        if service.kind is Kind.REGISTRY:
            self._open_to_anonymous.append("registry")
            self._defaults["schema.registry.first.id"] = "1"
            if any(text_of(each.given, "authorizer.class.name") for each in self.cluster.nodes.values()):
                self._defaults[ANONYMOUS_USERS["registry"]] = _OWN_USER  # no ACL guards Confluent's subjects
            self._compatibility = _checked_compatibility(service) or self._compatibility
        else:
            self._open_to_anonymous.append("http")
            self._defaults["http.api.enable"] = "true"
            if service.user:
                self._proxy_users[broker] = service.user
            elif not self._allows_anonymous():
                remedy = f"For another user, add --set {ANONYMOUS_USERS['http']}=NAME"
                yield f"{service.name}: the cluster's ACLs judge its callers as {ANONYMOUS}. {remedy}"

    def declare(self, resource: FirstTopic | InitialUser) -> None:
        """Add a topic or a user that a command would create."""
        if isinstance(resource, FirstTopic):
            self._topics.append(resource)
        else:
            self._users.append(resource)

    def finish(self, directory: Path, *, is_applied: bool) -> PreparedCluster:
        """Check all settings. `is_applied` says that `--apply` will change this cluster."""
        has_work = is_applied or bool(self._topics or self._compatibility)
        admin_listener = self._plain_listener() if self._allows_anonymous() else None
        login_file = password = None
        if has_work and admin_listener is None:
            admin_listener, password = _OWN_LISTENER, secrets.token_hex(16)
            login_file = directory / f"{self._first_broker.name}.files" / "dev.properties"
            _write_login(login_file, password)
        placed = {node_id: self._placed_listeners(node_id, password) for node_id in self.cluster.nodes}
        usual = self._usual_listener()
        nodes = tuple(self._node_plan(it, placed[it], usual.name, password) for it in self.cluster.nodes)
        plan = ClusterPlan(nodes, directory, listening_host="localhost", client_protocol=usual.protocol.name)
        cluster = LocalCluster(plan, self._cluster_id(plan), forks=len(nodes) > MOST_UNFORKED)
        for node in nodes:
            self._check_settings(cluster, node)
        self._store_users(plan)
        admin_ports = [it.published for it in placed[self.cluster.brokers[0]] if it.name == admin_listener]
        admin_address = f"{HOST}:{admin_ports[0]}" if admin_ports else plan.bootstrap
        return PreparedCluster(cluster, admin_address, login_file, tuple(self._topics), self._compatibility)

    @property
    def _first_broker(self) -> ServiceNode:
        return self.cluster.nodes[self.cluster.brokers[0]]

    def _allows_anonymous(self) -> bool:
        """Whether a new cluster, which has no ACLs, lets callers without a login do everything."""
        return all(
            not text_of(node.given, "authorizer.class.name")
            or text_of(node.given, "allow.everyone.if.no.acl.found").lower() == "true"
            or ANONYMOUS in parse_super_users(text_of(node.given, "super.users"))
            for node in self.cluster.nodes.values()
        )

    def _usual_listener(self) -> Listener:
        """The listener to bootstrap at. A client sees only the brokers that have a listener of that name."""
        first, *others = (self._listeners[each] for each in self.cluster.brokers)
        shared = [it for it in first if all(it.name in {each.name for each in other} for other in others)]
        return min(shared or first, key=lambda each: each.rank)

    def _plain_listener(self) -> str | None:
        """The name of a listener without TLS and logins that every broker has."""
        names = [
            {each.name for each in self._listeners[broker] if each.protocol is SecurityProtocol.PLAINTEXT}
            for broker in self.cluster.brokers
        ]
        return min(set.intersection(*names), default=None)

    def _placed_listeners(self, node_id: int, password: str | None) -> list[Listener]:
        """The client listeners, each with its port on this machine. With `password`, dev's own is added."""
        listeners, name = list(self._listeners[node_id]), self.cluster.nodes[node_id].name
        if password and listeners:
            anywhere = listeners[0].advertised._replace(host=HOST, port=0)
            listeners.append(Listener(_OWN_LISTENER, SecurityProtocol.SASL_PLAINTEXT, anywhere, None, False))
        placed = []
        for each in listeners:
            port = each.published or self._ports.prefer(
                each.advertised.port * each.advertised.is_loopback, name
            )
            advertised = each.advertised._replace(host=host_to_advertise(each), port=port)
            placed.append(each._replace(published=port, advertised=advertised))
        return placed

    def _node_plan(
        self, node_id: int, listeners: list[Listener], usual_listener: str, password: str | None
    ) -> NodePlan:
        node = self.cluster.nodes[node_id]
        settings = self._defaults | _kept_settings(node)
        opened = [*self._open_to_anonymous, *parse_items(settings.get(ANONYMOUS_ACCESS, ""))]
        settings[ANONYMOUS_ACCESS] = ",".join(dict.fromkeys(opened))
        if listeners:
            settings |= _listener_settings(listeners)
        if node_id in self._proxy_users:
            settings.setdefault(ANONYMOUS_USERS["http"], self._proxy_users[node_id])
        if password and listeners:
            settings |= _own_login(password)
        if settings.get("authorizer.class.name") and (password or self._http_ports[Kind.REGISTRY]):
            super_users = (settings.get("super.users"), f"User:{_OWN_USER}")
            settings["super.users"] = ";".join(filter(None, super_users))
        usual = min(listeners, key=lambda each: each.name != usual_listener, default=None)
        console_port = (
            DEFAULT_PORT - CONSOLE_PORT_DISTANCE if node_id == next(iter(self.cluster.nodes)) else 0
        )
        is_voter = node_id in self.cluster.voters
        return NodePlan(
            node_id,
            ",".join((["controller"] if is_voter else []) + (["broker"] if listeners else [])),
            self._controller_ports.get(node_id) or self._ports.prefer(console_port, node.name),
            usual and usual.published,
            registry_port=self._http_ports[Kind.REGISTRY].get(node_id),
            rest_port=self._http_ports[Kind.PROXY].get(node_id),
            label=node.name,
            client_host=usual and usual.advertised.host,
            settings=settings,
        )

    def _cluster_id(self, plan: ClusterPlan) -> dict[str, str]:
        """The id of kept data, or else of the file. Raises ConfigError if a new voter would lack the data."""
        kept = {it.name: kept_cluster_id(plan.directory / it.name) for it in plan.nodes}
        for node in plan.nodes:
            if node.votes and kept[node.name] is None and any(kept.values()):
                raise ConfigError(
                    f"{node.name}: would be a new controller of the cluster in {plan.directory}, "
                    "and the set of controllers is fixed at the start. Use another --data-dir."
                )
        given = [text_of(each.given, "cluster.id") for each in self.cluster.nodes.values()]
        cluster_id = next(filter(None, (*kept.values(), *given)), None)
        return {"cluster.id": cluster_id} if cluster_id else {}

    def _check_settings(self, cluster: LocalCluster, plan: NodePlan) -> None:
        """Read the settings as the node will, but with the names that they have in the file."""
        node = self.cluster.nodes[plan.node_id]
        texts = {
            **plan.settings,
            "node.id": str(plan.node_id),
            "process.roles": plan.roles,
            "node.listener": f"{HOST}:{plan.node_port}",
            "controller.quorum.voters": cluster.plan.voters,
            "cluster.secret": cluster.secret,
        }
        origins = {key: each.origin for key, each in node.given.items()}
        with mistakes_of(node.name, node.files):
            build_config({key: Setting(text, origins.get(key, "dev")) for key, text in texts.items()})

    def _store_users(self, plan: ClusterPlan) -> None:
        """Let a new cluster begin with the declared users. A later password replaces an earlier one."""
        users = {(each.name, each.mechanism): each for each in self._users}.values()
        for node in plan.nodes:
            home = plan.log_dirs(node)[0]
            if users and node.votes and not (home / META_PROPERTIES).exists():
                write_initial_users(home, users)


def _kept_settings(node: ServiceNode) -> dict[str, str]:
    of_controllers = tuple(listener_key_name(each, "") for each in controller_listeners(node.given))
    return {
        key: each.text
        for key, each in node.given.items()
        if not _REPLACED_KEY.fullmatch(key) and not key.startswith(of_controllers)
    }


def _listener_settings(listeners: list[Listener]) -> dict[str, str]:
    return {
        "listeners": ",".join(f"{each.name}://localhost:{each.published}" for each in listeners),
        "advertised.listeners": ",".join(f"{each.name}://{each.advertised}" for each in listeners),
        "listener.security.protocol.map": ",".join(f"{each.name}:{each.protocol.name}" for each in listeners),
    }


def _own_login(password: str) -> dict[str, str]:
    """The settings that let `dev` create topics, without opening any listener of the file."""
    entry = f'{_PLAIN_LOGIN} "user_{_OWN_USER}"="{password}";'
    return {
        listener_key_name(_OWN_LISTENER, "sasl.enabled.mechanisms"): "PLAIN",
        listener_key_name(_OWN_LISTENER, "plain.sasl.jaas.config"): entry,
    }


def _write_login(path: Path, password: str) -> None:
    entry = f'{_PLAIN_LOGIN} username="{_OWN_USER}" password="{password}";'
    replace_file(path, f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={entry}\n")


def _checked_compatibility(service: HttpService) -> str:
    try:
        return service.compatibility and checked_setting("compatibility", service.compatibility)
    except OperationError as error:
        raise ConfigError(f"{service.name}: {error}") from None
