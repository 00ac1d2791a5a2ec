"""The settings of a queue under test, its creation, and the form of its tasks."""

from collections.abc import Sequence
from typing import NamedTuple

from chaos.judge.history import ALTERED, QueueDeclared, record_of
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from metadata.records import ConfigResourceType

SHORT_LOCKS = {"group.share.min.record.lock.duration.ms": "1000"}
"""The setting that the nodes need."""
DEAD_LETTER_PREFIX = "__dlq.errors."

Headers = Sequence[tuple[str, bytes | None]]


class Queue(NamedTuple):
    """A share group with its topic. Times are seconds; see `QueueDeclared`."""

    partitions: int
    lock: float = 2.0
    attempts: int = 4
    backoff: float = 0.05
    committed_only: bool = True
    from_first: bool = True
    group: str = "workers"
    topic: str = "tasks"

    @property
    def dead_letters(self) -> str:
        """The dead letter topic, which has one partition."""
        return f"dlq.{self.group}"

    def declared(self, client: str, at: float) -> QueueDeclared:
        """The settings for the judge."""
        settings = self.lock, self.attempts, self.committed_only, self.from_first
        return QueueDeclared(client, at, self.group, self.topic, *settings)

    def configs(self) -> dict[str, str]:
        """The settings for the cluster."""
        return {
            "share.record.lock.duration.ms": f"{self.lock * 1000:.0f}",
            "share.delivery.count.limit": str(self.attempts),
            "share.redelivery.backoff.ms": f"{self.backoff * 1000:.0f}",
            "share.isolation.level": "read_committed" if self.committed_only else "read_uncommitted",
            "share.auto.offset.reset": "earliest" if self.from_first else "latest",
            "errors.deadletterqueue.topic.name": self.dead_letters,
            "errors.deadletterqueue.copy.record.enable": "true",
        }


HARNESS_QUEUE = Queue(partitions=3)
"""The queue of a run with real processes."""


async def prepare_queue(cluster: ClusterClient, queue: Queue, replicas: int) -> None:
    """Create the dead letter topic, and configure the group. Raises KafkaError.

    Create the queue's topic afterwards: each broker that knows the topic then knows the settings too.
    """
    enabled = {"errors.deadletterqueue.group.enable": "true"}
    await Admin(cluster).create_topic(
        queue.dead_letters, partitions=1, replication_factor=replicas, configs=enabled
    )
    resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    configs = [resource.AlterableConfig(name=key, value=value) for key, value in queue.configs().items()]
    request = IncrementalAlterConfigsRequest([resource(ConfigResourceType.GROUP, queue.group, configs)])
    (result,) = (await cluster.call_any(ApiKey.INCREMENTAL_ALTER_CONFIGS, request)).responses
    if result.error_code:
        raise KafkaError(ErrorCode.of(result.error_code), result.error_message or "")


def headers_of(record: int) -> list[tuple[str, bytes | None]]:
    """The headers of a task."""
    return [("task", b"%d" % record)]


def task_of(key: bytes | None, value: bytes | None, headers: Headers) -> int:
    """The record number of a task or its dead letter; `ALTERED` unless key, value and headers are whole."""
    record = record_of(value, key or b"")
    own = [(name, text) for name, text in headers if not name.startswith(DEAD_LETTER_PREFIX)]
    return record if own == headers_of(record) else ALTERED
