"""Creates internal topics on first use."""

import asyncio

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.cluster.short_waits import ShortWaits
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.metadata.propagation import Propagation
from kraft.system.shielding import shielded
from metadata.configs.topic_keys import MIN_SEGMENT_BYTES
from metadata.controller.commands.all_commands import ConfigEntry, CreateTopics, CreateTopicsReply, NewTopic
from metadata.controller.topics.topics import INTERNAL_TOPIC_CONFIGS
from metadata.image import CONSUMER_OFFSETS, SCHEMAS, SHARE_GROUP_STATE, TRANSACTION_STATE, MetadataImage
from metadata.levels import Level, require
from metadata.machines import count_machines
from metadata.new_replicas import takes_new_replicas

CREATION_TIMEOUT = 5.0
"""Seconds to wait for the topic and its leaders."""

_PREFIXES = {
    CONSUMER_OFFSETS: "offsets.topic",
    TRANSACTION_STATE: "transaction.state.log",
    SHARE_GROUP_STATE: "share.coordinator.state.topic",
    SCHEMAS: "schema.registry.topic",
}
"""The prefix of each internal topic's configuration keys."""


class TopicShape(msgspec.Struct, frozen=True):
    """The configured shape of a topic. `min_isr` is None without a topic-specific value."""

    replicas: int
    min_isr: int | None


def wanted_topics(configuration: BrokerConfiguration) -> dict[str, TopicShape]:
    """Every internal topic by name."""
    number = configuration.number
    return {
        name: TopicShape(
            number(f"{prefix}.replication.factor"),
            number(f"{prefix}.min.isr") if name != CONSUMER_OFFSETS else None,
        )
        for name, prefix in _PREFIXES.items()
    }


class InternalTopics:
    """Creates internal topics. Concurrent callers share one creation."""

    def __init__(
        self,
        configuration: BrokerConfiguration,
        metadata: MetadataCache,
        controller: ControllerClient,
        propagation: Propagation,
        short_waits: ShortWaits,
    ) -> None:
        self._configuration = configuration
        self._metadata = metadata
        self._controller = controller
        self._propagation = propagation
        self._short_waits = short_waits
        self._creating: dict[str, asyncio.Task[None]] = {}

    def exists(self, name: str) -> bool:
        """Whether the topic exists."""
        return name in self._metadata.image.topics

    async def ensure(self, name: str) -> None:
        """Create the topic unless it exists. Raises COORDINATOR_NOT_AVAILABLE, UNSUPPORTED_VERSION."""
        if not self.exists(name):
            await shielded(self._creation(name))  # cancelling the first caller must not cancel the creation

    async def ensure_for_client(self, name: str) -> None:
        """As `ensure`, for a request that may wait only briefly. The creation goes on after an error."""
        if not self.exists(name) and not await self._short_waits.ends_soon(self._creation(name)):
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, f"{name} is being created")

    def _creation(self, name: str) -> asyncio.Task[None]:
        if name == SHARE_GROUP_STATE:
            require(self._metadata.image, Level.QUEUES, name)
        elif name == SCHEMAS:
            require(self._metadata.image, Level.SCHEMAS, "The schema registry")
        task = self._creating.get(name)
        if task is None:
            task = asyncio.ensure_future(self._create(name))
            self._creating[name] = task
            task.add_done_callback(lambda _: self._creating.pop(name, None))
            self._short_waits.watch(task)
        return task

    async def _create(self, name: str) -> None:
        command = CreateTopics((self._topic(name),), internal=True)
        try:
            reply = await self._controller.call(command, CREATION_TIMEOUT)
        except KafkaError as error:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, error.message) from error
        assert isinstance(reply, CreateTopicsReply)
        (result,) = reply.topics
        if result.error_code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, result.error_message or "")
        await self._metadata.wait_until(lambda image: _is_led(image, name), CREATION_TIMEOUT)
        await self._propagation.wait()

    def _topic(self, name: str) -> NewTopic:
        number = self._configuration.number
        prefix = _PREFIXES[name]
        wanted = wanted_topics(self._configuration)[name]
        # Kafka waits for one broker per replica, so a small cluster would wait for ever.
        # `internal_topic_growth` adds the missing replicas when brokers join.
        image = self._metadata.image
        machines = count_machines(
            broker for broker in image.brokers.values() if takes_new_replicas(image, broker)
        )
        replicas = min(wanted.replicas, max(machines, 1))
        partitions = 1
        values = dict(INTERNAL_TOPIC_CONFIGS[name])
        if name != SCHEMAS:
            partitions = number(f"{prefix}.num.partitions")
            values["segment.bytes"] = str(max(number(f"{prefix}.segment.bytes"), MIN_SEGMENT_BYTES))
        if wanted.min_isr is not None:
            values["min.insync.replicas"] = str(min(wanted.min_isr, replicas))
        configs = (ConfigEntry(*config) for config in values.items())
        return NewTopic(name, partitions, replicas, configs=tuple(configs))


def _is_led(image: MetadataImage, name: str) -> bool:
    topic = image.topics.get(name)
    return topic is not None and all(partition.has_leader for partition in topic.partitions)
