"""The cluster of each seed, and the settings that Kafka and the nodes share."""

import random
from pathlib import Path

import msgspec

from interop.apache_kafka import single_broker_settings
from kraft.launch.children import reserve_port
from tests.sdk.servers.apache import BROKER_SETTINGS, KRAFT_AUTHORIZER, LOGIN_PACKAGE

HOST = "127.0.0.1"
LONGEST = 2**31 - 1
"""The highest value of most timeouts. In milliseconds, that is 24 days."""

AS_STOPPED = {
    "log.cleaner.enable": "false",
    "log.retention.ms": "-1",
    "offsets.retention.minutes": str(LONGEST),
    "producer.id.expiration.ms": str(LONGEST),
    "transactional.id.expiration.ms": str(LONGEST),
    "transaction.max.timeout.ms": str(LONGEST),
}
"""Keeps a broker from changing what it has found, for 24 days. Records and offsets stay for good."""

_NAMES = {4: "4.4", 3: "3.9", 2: "2.8"}
_RELEASES = ((4, False), (3, True), (2, True))
_KINDS = (*((*each, 1) for each in _RELEASES * 4), *((*each, 3) for each in _RELEASES), (3, False, 1))
"""The major release, whether it uses ZooKeeper, and the number of nodes. JVMs are costly: most have one."""
SEEDS = range(2 * len(_KINDS))
"""Each kind of cluster, both stopped and killed."""


class Case(msgspec.Struct, frozen=True):
    """The cluster of a seed, and the way in which its Kafka ends."""

    seed: int
    release: int
    has_zookeeper: bool
    nodes: int
    is_killed: bool
    has_running_clients: bool
    """Clients stay connected throughout. Afterwards, the cluster goes back to Kafka."""

    @classmethod
    def of(cls, seed: int) -> Case:
        lap, kind = divmod(seed, len(_KINDS))
        return cls(seed, *_KINDS[kind], is_killed=(lap + kind) % 2 == 0, has_running_clients=seed % 7 == 0)

    @property
    def node_ids(self) -> range:
        return range(1, self.nodes + 1)

    @property
    def chroot(self) -> str:
        return "/kafka" if self.seed % 4 == 1 else ""

    @property
    def keeps_times(self) -> bool:
        """Whether the copies of the stopped directories keep the times of their files."""
        return self.seed % 3 != 1

    def log_dirs(self, directory: Path, node: int) -> list[Path]:
        return [directory / str(node) / f"disk{number}" for number in range(2 if self.seed % 5 == 3 else 1)]

    def __str__(self) -> str:
        parts = [
            f"Kafka {_NAMES[self.release]}{' with ZooKeeper' if self.has_zookeeper else ''}",
            "one node" if self.nodes == 1 else f"{self.nodes} nodes",
            "killed" if self.is_killed else "stopped",
            *([] if self.keeps_times else ["copied without times"]),
            *(["running clients"] if self.has_running_clients else []),
        ]
        return f"seed {self.seed} ({', '.join(parts)})"


class Ports(msgspec.Struct, frozen=True):
    """The ports of each node, by its id."""

    clients: dict[int, int]
    logins: dict[int, int]
    controllers: dict[int, int]

    @classmethod
    def reserve(cls, case: Case) -> Ports:
        return cls(*({node: reserve_port() for node in case.node_ids} for _ in range(3)))

    def renew(self) -> None:
        """Reserve the ports again, between two servers."""
        for port in (*self.clients.values(), *self.logins.values(), *self.controllers.values()):
            reserve_port(HOST, port)

    @property
    def bootstrap(self) -> str:
        return ",".join(f"{HOST}:{port}" for port in self.clients.values())

    @property
    def login_bootstrap(self) -> str:
        return ",".join(f"{HOST}:{port}" for port in self.logins.values())


def broker_settings(case: Case, directory: Path, ports: Ports, node: int) -> dict[str, str]:
    """The settings of a broker, without those for ZooKeeper or for a quorum."""
    listeners = f"PLAINTEXT://{HOST}:{ports.clients[node]},SASL_PLAINTEXT://{HOST}:{ports.logins[node]}"
    mechanisms = ("SCRAM-SHA-256", "SCRAM-SHA-512")
    login = f"{LOGIN_PACKAGE}.scram.ScramLoginModule required;"
    return {
        **single_broker_settings(directory),
        **BROKER_SETTINGS,
        **AS_STOPPED,
        "log.dirs": ",".join(map(str, case.log_dirs(directory, node))),
        "listeners": listeners,
        "advertised.listeners": listeners,
        "sasl.enabled.mechanisms": ",".join(mechanisms),
        **{f"listener.name.sasl_plaintext.{each.lower()}.sasl.jaas.config": login for each in mechanisms},
        "authorizer.class.name": (
            "kafka.security.authorizer.AclAuthorizer" if case.has_zookeeper else KRAFT_AUTHORIZER
        ),
        "super.users": "User:ANONYMOUS",
        "offsets.topic.replication.factor": str(case.nodes),
        "transaction.state.log.replication.factor": str(case.nodes),
        "share.coordinator.state.topic.replication.factor": str(case.nodes),
        "group.consumer.max.session.timeout.ms": "600000",
        "log.segment.bytes": str(1 << 20),
        "log.index.size.max.bytes": str(1 << 14),
        "log.index.interval.bytes": "256",
        "log.cleaner.dedupe.buffer.size": "2000000",
        "log.cleaner.backoff.ms": "200",
        "log.retention.check.interval.ms": "500",
        "log.initial.task.delay.ms": "500",
        "num.network.threads": "1",
        "num.io.threads": "2",
    }


def quorum_settings(case: Case, ports: Ports, node: int, broker: dict[str, str]) -> dict[str, str]:
    """The further settings with which a broker is also a controller."""
    voters = ",".join(f"{each}@{HOST}:{ports.controllers[each]}" for each in case.node_ids)
    return {
        "process.roles": "broker,controller",
        "node.id": str(node),
        "controller.quorum.voters": voters,
        "controller.listener.names": "CONTROLLER",
        "listeners": f"{broker['listeners']},CONTROLLER://{HOST}:{ports.controllers[node]}",
        "listener.security.protocol.map": (
            "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
        ),
    }


def zookeeper_settings(case: Case, address: str, node: int) -> dict[str, str]:
    return {
        "zookeeper.connect": address + case.chroot,
        "zookeeper.session.timeout.ms": "10000",
        "zookeeper.connection.timeout.ms": "60000",
        "broker.id": str(node),
    }


def history_settings(case: Case) -> dict[str, str]:
    """Makes Kafka roll, compact and take snapshots within a history's seconds, or in some seeds never."""
    chance = random.Random(f"settings {case.seed}")
    week = 7 * 24 * 3600 * 1000
    return {
        "log.cleaner.enable": "true",
        "log.cleaner.min.cleanable.ratio": "0.01",
        "log.cleaner.delete.retention.ms": str(chance.choice([100, week])),
        "log.roll.ms": str(chance.choice([300, 2000, week])),
        "log.segment.delete.delay.ms": str(chance.choice([100, 60000])),
        "metadata.log.max.record.bytes.between.snapshots": str(chance.choice([2800, 2800, 20 << 20])),
        "metadata.log.segment.ms": str(chance.choice([5000, week])),
    }
