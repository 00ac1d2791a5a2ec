"""`kraft.testing.Cluster`: real nodes for a test, behind blocking calls."""

from __future__ import annotations

import atexit
import itertools
from collections.abc import Generator
from contextlib import AbstractContextManager
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, Literal, Self, overload

from kraft.launch.local_cluster import HOST
from kraft.testing.real.driver import SupervisorThread
from kraft.testing.real.errors import ClusterError
from kraft.testing.real.layout import ConfigValues, checked_layout, config_texts
from kraft.testing.real.nodes import ClusterNode

if TYPE_CHECKING:
    from typing_extensions import TypeForm

    from kraft.launch.secure.local_security import LocalSecurity
    from kraft.sdk.client import AsyncClient
    from kraft.sdk.serializers import ValueType
    from kraft.sdk.typed_topic import TypedTopic
    from kraft.sync.client import SyncClient
    from kraft.sync.typed_topic import SyncTypedTopic

_LIBRARIES: Final = ("kraft", "confluent-kafka", "aiokafka", "kafka-python")


class TopicName(str):
    """The name of a created topic. Awaiting the name is optional, and gives a plain `str`."""

    __slots__ = ()

    def __await__(self) -> Generator[None, None, str]:
        yield from ()
        return str(self)


class ProcessCluster:
    """A throwaway cluster of real processes on free ports; a context manager.

    One broker and one controller share a process. `config` has Kafka's keys, for all nodes. Clients connect
    to `host`, an IPv4 address of this machine. Calls block, work on any thread, and raise ClusterError.
    An exception that leaves the `with` block gets the nodes' last log lines as a note.

    A `secure` cluster has SCRAM over TLS, ACLs, and the users `admin`, `writer` and `reader`.
    With `kafka_timings`, clients meet Kafka's intervals, waits and errors of a first use.
    """

    def __init__(
        self,
        *,
        brokers: int = 1,
        controllers: int = 1,
        config: ConfigValues | None = None,
        host: str = HOST,
        secure: bool = False,
        kafka_timings: bool = False,
    ) -> None:
        self.layout = checked_layout(brokers, controllers, config, host, secure, kafka_timings)
        self._thread: SupervisorThread | None = None
        self._nodes: dict[int, ClusterNode] = {}
        self._topic_numbers = itertools.count(1)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if isinstance(error, Exception):
            error.add_note(self.logs())
        self.stop()

    def start(self) -> None:
        """Start the nodes, and wait until every broker serves."""
        if self._thread is not None:
            raise ClusterError("the cluster is already running. Call stop() first.")
        thread = SupervisorThread(self.layout)
        self._thread = thread
        self._nodes = {node_id: ClusterNode(thread, node_id) for node_id in thread.supervisor.processes}
        atexit.register(self.stop)

    def stop(self) -> None:
        """Kill the nodes and remove their data. Does nothing if the cluster is not running."""
        thread = self._thread
        self._thread = None
        if thread is not None:
            atexit.unregister(self.stop)
            thread.stop()

    @property
    def _running(self) -> SupervisorThread:
        if self._thread is None:
            raise ClusterError("the cluster is not running. Use it inside a `with` block, or call start().")
        return self._thread

    @property
    def bootstrap_servers(self) -> str:
        """`host:port,…` of all brokers, for any Kafka client."""
        return self._running.supervisor.plan.bootstrap

    def settings(
        self,
        user: Literal["admin", "writer", "reader"] = "admin",
        library: Literal["kraft", "confluent-kafka", "aiokafka", "kafka-python"] = "kraft",
    ) -> dict[str, Any]:
        """The settings with which a library connects as `user`. Without `secure`, only the address.

        `admin` may do everything, `writer` may write every topic, and `reader` may read in any group.
        """
        return _client_settings(self.bootstrap_servers, self._running.supervisor.security, user, library)

    def redirect(
        self, client: AsyncClient | SyncClient, user: Literal["admin", "writer", "reader"] = "admin"
    ) -> AbstractContextManager[None]:
        """Point a lazy client and its topics at this cluster, for a block: `with kafka.redirect(app.k):`.

        The client gets the cluster's address and security settings, and keeps its other settings. In
        child processes, each client with the replaced address does too.
        """
        from kraft.testing.real.redirecting import redirected

        return redirected(client, self.settings(user))

    @property
    def registry_url(self) -> str:
        """The schema registry on broker 1, for other clients. `kraft.SchemaRegistry()` needs no URL."""
        port = next(node.node_port for node in self._running.supervisor.plan.nodes if node.serves)
        return f"{'https' if self.layout.secure else 'http'}://{HOST}:{port}"

    def registry_settings(self, user: Literal["admin", "writer", "reader"] = "admin") -> dict[str, str]:
        """The settings of confluent-kafka's `SchemaRegistryClient`. Without `secure`, only the URL."""
        settings = {"url": self.registry_url}
        security = self._running.supervisor.security
        if security is not None:
            login = security.login(user)
            settings["basic.auth.user.info"] = f"{login.user}:{login.password}"
            settings["ssl.ca.location"] = str(login.authority)
        return settings

    def client_file(self, user: Literal["admin", "writer", "reader"] = "admin") -> Path:
        """A user's properties file in a secure cluster, for Java's clients and for `--command-config`."""
        security = self._running.supervisor.security
        if security is None:
            raise ClusterError("the cluster has no users. Pass secure=True to the marker or to Cluster().")
        return security.clients / f"{security.login(user).user}.properties"

    @property
    def brokers(self) -> list[ClusterNode]:
        """The brokers, with ids from 1."""
        return [self._nodes[node_id] for node_id in self._running.supervisor.brokers]

    @property
    def controllers(self) -> list[ClusterNode]:
        """The controllers, with ids from 101. A single node is broker and controller 1."""
        return [self._nodes[node_id] for node_id in self._running.supervisor.controllers]

    def topic(
        self,
        name: str | None = None,
        *,
        partitions: int = -1,
        replicas: int = -1,
        config: ConfigValues | None = None,
    ) -> TopicName:
        """Create a topic, and return its name; by default a name that no other test gets.

        -1 selects the cluster's default: one partition, and a replica on each of up to three brokers.
        """
        if replicas > self.layout.brokers:
            raise ClusterError(
                f"cannot place {replicas} replicas with brokers={self.layout.brokers}. "
                f"Pass brokers={replicas} to the marker or to Cluster()."
            )
        topic = f"test-topic-{next(self._topic_numbers)}" if name is None else name
        texts = config_texts(config)
        self._running.call(
            f"create topic {topic!r}",
            lambda cluster: cluster.create_topic(topic, partitions, replicas, texts),
        )
        return TopicName(topic)

    @overload
    def values[K, V](self, topic: TypedTopic[K, V] | SyncTypedTopic[K, V]) -> list[V]: ...
    @overload
    def values(self, topic: str) -> list[bytes]: ...
    @overload
    def values[V](self, topic: str, *, value: ValueType[V]) -> list[V]: ...
    @overload
    def values[V](self, topic: str, *, value: TypeForm[V]) -> list[V]: ...
    def values(self, topic: Any, *, value: Any = None) -> list[Any]:
        """Read all committed values of a topic, ordered by partition and offset.

        Pass a topic of any client, or a name with the type as `value`. Raises the errors of `Topic.values`.
        """
        from kraft.testing.real.stored_values import stored_values

        return stored_values(self.settings(), topic, value)

    def leader(self, topic: str, partition: int = 0) -> ClusterNode:
        """The leader of a partition. Waits for the successor of one that is down, paused or disconnected."""
        action = f"find the leader of {topic}-{partition}"
        return self._nodes[self._running.call(action, lambda cluster: cluster.leader(topic, partition))]

    def coordinator(self, group: str) -> ClusterNode:
        """The coordinator of a group. Waits for a successor, as `leader` does."""
        action = f"find the coordinator of {group!r}"
        return self._nodes[self._running.call(action, lambda cluster: cluster.coordinator(group))]

    def active_controller(self) -> ClusterNode:
        """The leader of the controller quorum. Waits for a successor, as `leader` does."""
        action = "find the active controller"
        return self._nodes[self._running.call(action, lambda cluster: cluster.active_controller())]

    def heal(self) -> None:
        """End all faults, start the nodes that are down, and wait until every replica is in sync."""
        self._running.call("heal the cluster", lambda cluster: cluster.heal(self._nodes))

    def reset(self) -> None:
        """Heal, abort transactions, delete groups, topics, schemas and quotas, restore users and ACLs."""
        self._running.call("reset the cluster", lambda cluster: cluster.reset())

    def logs(self) -> str:
        """Each node's faults and last log lines. Empty while the cluster is not running."""
        return "" if self._thread is None else self._thread.supervisor.logs()


Cluster = ProcessCluster


def _client_settings(
    bootstrap: str, security: LocalSecurity | None, user: str, library: str
) -> dict[str, Any]:
    """A new dictionary in the library's spelling. Raises ValueError for an unknown user or library."""
    if library not in _LIBRARIES:
        raise ValueError(f"{library!r} is not a known library. Choose from {', '.join(_LIBRARIES)}.")
    login = None if security is None else security.login(user)
    if library == "confluent-kafka":
        return {"bootstrap.servers": bootstrap} if login is None else login.librdkafka()
    if login is None:
        return {"bootstrap_servers": bootstrap}
    return login.kraft() if library == "kraft" else login.aiokafka()
