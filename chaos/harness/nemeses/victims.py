"""Judges a fault by a victim: a modest client that the fault must not hold up."""

import contextlib
from collections.abc import AsyncIterator

from chaos.harness.clients.logins import stored_login
from chaos.harness.clients.victim import Place, Victim, Waits
from chaos.harness.stage import Stage
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest
from kraft.client.security.options import PLAINTEXT
from kraft.launch.local_cluster import HOST

PATIENCE = 5.0
"""Seconds that a victim's request may take. A starved one waits for longer, and a crowded machine less."""


def own_port(stage: Stage, broker: int) -> int:
    """A broker's port without the run's proxy, which also carries Raft's messages."""
    port = stage.node(broker).kafka_port
    assert port is not None, "only brokers serve clients"
    return port


def logins_of(stage: Stage) -> str:
    """The directory with the clients' logins; empty if the run is not secure."""
    return str(stage.nodes.security.clients) if stage.nodes.security else ""


async def create_topic_at(stage: Stage, broker: int, name: str, partitions: int = 1) -> None:
    """Create a topic whose only replicas are on one broker, so that no election can help its clients."""
    make = CreateTopicsRequest.CreatableTopic
    replicas = [make.CreatableReplicaAssignment(index, [broker]) for index in range(partitions)]
    topic = make(name, -1, -1, replicas, [make.CreatableTopicConfig("min.insync.replicas", "1")])

    async def is_created() -> bool:
        request = CreateTopicsRequest(topics=[topic], timeout_ms=10_000)
        (result,) = (await stage.observer.client.call_any(ApiKey.CREATE_TOPICS, request)).topics
        if result.error_code not in (0, ErrorCode.TOPIC_ALREADY_EXISTS):  # a response may have been lost
            raise KafkaError(ErrorCode(result.error_code), result.error_message or "")
        return True

    await stage.observer.until(is_created)
    await stage.observer.until_in_sync(name)
    await stage.until_recovered()


def victim_at(stage: Stage, broker: int, topic: str, partition: int) -> Victim:
    """A victim for an empty partition of `broker`."""
    port = own_port(stage, broker)
    logins = logins_of(stage)
    security = stored_login(logins, "admin", f"{HOST}:{port}").security() if logins else PLAINTEXT
    return Victim(Place(port, topic, partition), security)


@contextlib.asynccontextmanager
async def judged_victim(
    stage: Stage,
    fault: str,
    broker: int,
    topic: str,
    partition: int = 0,
    patience: float = PATIENCE,
    write_patience: float | None = None,
) -> AsyncIterator[Waits]:
    """Let a victim use an empty partition of `broker` during the block. If it starves, the run fails."""
    async with victim_at(stage, broker, topic, partition).watch() as waits:
        yield waits
    complaints = waits.starvation(patience, write_patience)
    stage.starved += (f"under {fault}, at broker {broker}, {complaint}" for complaint in complaints)
