"""`KAFKA_CREATE_TOPICS`: the topics that a node creates when it is ready."""

import asyncio
import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.events import Events
from kraft.server.config import Address, ConfigError, NodeConfig, SecurityProtocol

if TYPE_CHECKING:
    from kraft.client.admin import Admin

VARIABLE: Final = "KAFKA_CREATE_TOPICS"
_ENTRY: Final = re.compile(
    r"([\w.-]{1,249})(?::([1-9]\d{0,8})(?::([1-9]\d{0,3})(?::([a-z,]*))?)?)?", re.ASCII
)
_PATIENCE: Final = 600.0
"""Seconds to wait for the brokers that a replication factor needs."""
_PAUSE: Final = 1.0


class FirstTopic(NamedTuple):
    """A topic to create. -1 is the cluster's default."""

    name: str
    partitions: int
    replication_factor: int
    configs: Mapping[str, str]


def parse_topics(environment: Mapping[str, str]) -> list[FirstTopic]:
    """The entries `name:partitions:replicas[:cleanup.policy]`. Raises ConfigError."""
    separator = environment.get(f"{VARIABLE}_SEPARATOR", ",").replace("$'\\n'", "\n") or ","
    topics = []
    for entry in environment.get(VARIABLE, "").strip().strip("\"'").split(separator):
        if not entry.strip():
            continue
        found = _ENTRY.fullmatch(entry.strip())
        if found is None or not set((found[4] or "delete").split(",")) <= {"compact", "delete"}:
            raise ConfigError(
                f"{VARIABLE}: {entry.strip()!r} is not name:partitions:replicas. "
                "Write it like orders:3:1,prices:1:1:compact."
            )
        configs = {"cleanup.policy": found[4]} if found[4] else {}
        topics.append(FirstTopic(found[1], int(found[2] or -1), int(found[3] or -1), configs))
    return topics


def open_listener(config: NodeConfig) -> Address:
    """The local address of a listener without TLS and login. Raises ConfigError."""
    for name, address in config.network.listeners:
        if config.network.protocols[name] is SecurityProtocol.PLAINTEXT and address.port:
            return address._replace(host="127.0.0.1") if address.is_wildcard else address
    raise ConfigError(
        f"{VARIABLE}: needs a PLAINTEXT listener of a broker. Remove the variable, and create the topics "
        "with `kraft topics create`."
    )


async def create_topics(topics: list[FirstTopic], listener: Address) -> None:
    """Create the missing topics, and log each outcome."""
    from kraft.client.admin import Admin
    from kraft.client.cluster import ClusterClient
    from kraft.client.connections import dial_tcp

    # The advertised address may be a port of the host, which the container cannot reach.
    async with ClusterClient(str(listener), dial=lambda make, *_: dial_tcp(make, *listener)) as cluster:
        await asyncio.gather(*(_create(Admin(cluster), topic) for topic in topics))


async def _create(admin: Admin, topic: FirstTopic) -> None:
    events = Events("image", topic=topic.name)
    now = asyncio.get_running_loop().time
    deadline = now() + _PATIENCE
    has_warned = False
    while True:
        try:
            await admin.create_topic(
                topic.name,
                partitions=topic.partitions,
                replication_factor=topic.replication_factor,
                configs=topic.configs,
            )
        except (KafkaError, OSError) as error:
            code = error.code if isinstance(error, KafkaError) else ErrorCode.NETWORK_EXCEPTION
            if code is ErrorCode.TOPIC_ALREADY_EXISTS:
                events.info("first_topic.kept")
                return
            if now() > deadline or not (code.retriable or code is ErrorCode.INVALID_REPLICATION_FACTOR):
                events.error("first_topic.failed", reason=str(error))
                return
            if not has_warned:
                has_warned = True
                events.warning("first_topic.waits", reason=str(error))
            await asyncio.sleep(_PAUSE)
        else:
            events.info("first_topic.created")
            return
