"""Metadata (key 3): brokers, topics and partition leaders. Versions 0-13.

Topics are requested by name or id; None means all topics, an empty list means none. A name beside an id is
ignored, because Kafka's Java client sends an empty name instead of null. With `auto.create.topics.enable`, an
unknown topic is created unless the client forbids it. As in Kafka, that response still reports the
topic as unknown, unless `auto.create.topics.describe.enable` is set. The response waits briefly for the
topic's leaders, so that the next request finds them.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import islice
from uuid import UUID

from kafkawire.authorized_operations import ON_CLUSTER, ON_TOPIC
from kafkawire.encoded_topics import with_operations
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.cluster.metadata import MetadataRequest, MetadataResponse
from kafkawire.steps import Steps
from kafkawire.versions.admin import metadata_by_id
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.cluster.described_topics import BrokerStates, DescribedTopics
from kraft.server.broker.handlers.topic_names import find_topic, why_missing
from kraft.server.broker.network.dispatch import Eventually, Request
from kraft.server.stepping.budgets import ITEMS_PER_STEP
from kraft.server.stepping.steps import collect, in_chunks
from metadata.autopilot.settings import is_enabled
from metadata.controller.commands.all_commands import CreateTopics, CreateTopicsReply, NewTopic
from metadata.durability import has_safe_factor
from metadata.image import INTERNAL_TOPICS, SCHEMAS, MetadataImage, TopicImage
from metadata.records import NO_LEADER

_AskedTopic = MetadataRequest.MetadataRequestTopic
_Topic = MetadataResponse.MetadataResponseTopic

CREATION_TIMEOUT = 5.0
TOPICS_PER_COMMAND = 200
"""Topics in one command to the controller."""
MAX_AUTO_CREATED = 2000
"""Topics that one request may create. The client retries for the rest."""
MANY_TOPICS = 200
"""Number of topics above which a request is processed in steps."""
LEADERS_TIMEOUT = 2.0
"""Seconds to wait for an automatically created topic to be known here with its leaders."""


class MetadataHandler:
    """Handles Metadata requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context
        self._describes_new_topics = bool(context.configuration.value("auto.create.topics.describe.enable"))
        self._described = DescribedTopics(BrokerStates())
        self._described_for_rare_listener = self._described
        """For a listener that some brokers lack. Its clients do not displace the others' descriptions."""

    def __call__(self, request: Request, message: MetadataRequest) -> Eventually[MetadataResponse]:
        if not metadata_by_id(request.version) and _asks_by_id(message):
            return self._refuse(message)
        if message.topics is not None and len(message.topics) > MANY_TOPICS:
            return self._respond_to_many(request, message)
        names = [name for topic in message.topics or () if (name := self._name_to_create(message, topic))]
        if names:
            return self._create_and_respond(request, message, names)
        if self._leaders_elsewhere(message):
            return self._respond_with_live_leaders(request, message)
        return self._response(request, message, {})

    async def _respond_to_many(self, request: Request, message: MetadataRequest) -> MetadataResponse:
        """Handle a request for many topics in steps."""
        steps = collect(self._name_to_create(message, topic) for topic in message.topics or ())
        found = await self._context.turns.finish(steps, request.connection)
        names = [name for name in found if name]
        if names:
            return await self._create_and_respond(request, message, names)
        return await self._respond_with_live_leaders(request, message)

    def _refuse(self, message: MetadataRequest) -> Steps[MetadataResponse]:
        """Reject topic ids in a version that does not support them."""
        topics = yield from collect(
            self._unknown(asked.name or "", asked.topic_id, ErrorCode.INVALID_REQUEST)
            for asked in message.topics or ()
        )
        return MetadataResponse(brokers=[], cluster_id=None, controller_id=-1, topics=topics)

    def _leaders_elsewhere(self, message: MetadataRequest) -> set[int]:
        """Other brokers that lead requested partitions; for many topics, all other unfenced brokers."""
        image = self._context.metadata.image
        topics = image.topics
        if len(topics if message.topics is None else message.topics) > MANY_TOPICS:
            return {broker_id for broker_id, broker in image.brokers.items() if not broker.fenced} - {
                self._context.node_id
            }
        asked = (
            topics
            if message.topics is None
            else (topics.get(asked_topic.name or "") for asked_topic in message.topics)
        )
        leaders = {
            leader for topic in asked if topic is not None for leader in self._described.of(topic).leaders
        }
        return leaders - {self._context.node_id, NO_LEADER}

    async def _respond_with_live_leaders(
        self, request: Request, message: MetadataRequest
    ) -> MetadataResponse:
        context = self._context
        await context.suspected_leaders.replaced(
            lambda: self._leaders_elsewhere(message), request.connection.session
        )
        return await context.turns.finish(self._response(request, message, {}), request.connection)

    def _name_to_create(self, message: MetadataRequest, topic: _AskedTopic) -> str | None:
        """The topic's name if it is valid and unknown, and both client and broker allow auto-creation."""
        creates = (
            message.allow_auto_topic_creation
            and self._context.configuration.auto_create_topics
            and topic.name
            and topic.name not in self._context.metadata.image.topics
            and topic.topic_id is None
            and why_missing(topic.name) is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        )
        return topic.name if creates else None

    async def _create_and_respond(
        self, request: Request, message: MetadataRequest, names: Sequence[str]
    ) -> MetadataResponse:
        unknown: dict[str, ErrorCode] = {}
        entries = ((name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION) for name in names)
        await self._context.turns.finish(in_chunks(unknown.update, entries))
        others = (name for name in unknown if name not in INTERNAL_TOPICS)
        errors = {} if self._describes_new_topics else unknown
        errors |= await self._create(request, list(islice(others, MAX_AUTO_CREATED)))
        await self._create_internal(name for name in sorted(INTERNAL_TOPICS - {SCHEMAS}) if name in unknown)
        steps = self._response(request, message, errors)
        return await self._context.turns.finish(steps, request.connection)

    async def _create_internal(self, names: Iterable[str]) -> None:
        """Create internal topics with their own settings, even if an ordinary client asks first."""
        for name in names:
            with suppress(KafkaError):  # the client asks again
                await self._context.internal_topics.ensure_for_client(name)

    async def _create(self, request: Request, names: Sequence[str]) -> dict[str, ErrorCode]:
        """Create topics in chunks, and return the refusals. Late and throttled topics are asked again."""
        errors: dict[str, ErrorCode] = {}
        wanted: list[str] = []
        existing = (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS)
        quota = self._context.quotas.mutation_quota(request)
        short_waits = self._context.short_waits
        deadline = self._context.clock.monotonic() + CREATION_TIMEOUT
        for first in range(0, len(names), TOPICS_PER_COMMAND):
            topics = tuple(self._new_topic(name) for name in names[first : first + TOPICS_PER_COMMAND])
            left = deadline - self._context.clock.monotonic()
            if left <= 0:
                break
            command = CreateTopics(topics, quota=quota)
            try:
                reply = await self._context.controller.call(command, min(left, short_waits.call_timeout))
            except KafkaError:
                short_waits.is_controller_silent = True
                break
            short_waits.is_controller_silent = False
            assert isinstance(reply, CreateTopicsReply)
            for topic in reply.topics:
                if topic.error_code in existing:
                    wanted.append(topic.name)
                elif topic.error_code is not ErrorCode.THROTTLING_QUOTA_EXCEEDED:
                    errors[topic.name] = topic.error_code
        await self._context.metadata.wait_until(
            lambda image: all(_is_led(image, name) for name in wanted), LEADERS_TIMEOUT
        )
        if wanted:
            await self._context.propagation.wait()
        return errors

    def _new_topic(self, name: str) -> NewTopic:
        # As in Kafka, -1 leaves a value to the controller unless this broker was given its own.
        configuration = self._context.configuration
        partitions, replicas = (
            configuration.number(key) if configuration.is_set(key) else -1
            for key in ("num.partitions", "default.replication.factor")
        )
        image = self._context.metadata.image
        if is_enabled(image) and not has_safe_factor(image):  # below level 18, the autopilot overrules a file
            replicas = -1
        return NewTopic(name, partitions, replicas)

    def _response(
        self, request: Request, message: MetadataRequest, errors: dict[str, ErrorCode]
    ) -> Steps[MetadataResponse]:
        context = self._context
        image = context.metadata.image
        listener = request.connection.session.listener
        described = self._descriptions(image, listener)
        version = request.version
        topics: list[_Topic] = []
        if message.topics is None:
            for known in map(described.of, image.topics):
                topics.append(known.encoded.get(version) or (yield from known.encode(version)))
                if len(topics) % ITEMS_PER_STEP == 0:
                    yield
        else:
            distinct = set()
            for asked in message.topics:
                if (key := asked.topic_id or asked.name) not in distinct:
                    distinct.add(key)
                    found = self._requested_topic(image, asked, errors)
                    if isinstance(found, TopicImage):
                        found = yield from described.of(found).encode(version)
                    topics.append(found)
                yield
        if message.include_topic_authorized_operations:
            topics = yield from collect(with_operations(topic, version, ON_TOPIC) for topic in topics)
        brokers = []
        for broker in image.brokers_for_clients():
            endpoint = broker.endpoint(listener)
            if endpoint is not None:
                brokers.append(
                    MetadataResponse.MetadataResponseBroker(
                        node_id=broker.broker_id, host=endpoint.host, port=endpoint.port, rack=broker.rack
                    )
                )
        return MetadataResponse(
            brokers=brokers,
            cluster_id=context.cluster_id,
            # Any broker can stand in for the controller, because brokers forward requests (KIP-590).
            controller_id=context.node_id if brokers else -1,
            topics=topics,
            authorized_operations=ON_CLUSTER if message.include_cluster_authorized_operations else None,
        )

    def _descriptions(self, image: MetadataImage, listener: str) -> DescribedTopics:
        """The descriptions for the present state of the brokers, as a client of `listener` sees them."""
        unfenced = frozenset([broker_id for broker_id, broker in image.brokers.items() if not broker.fenced])
        suspected = frozenset(filter(self._context.suspected_leaders.suspects, unfenced))
        lacking = frozenset(
            [unfenced_id for unfenced_id in unfenced if image.brokers[unfenced_id].endpoint(listener) is None]
        )
        states = BrokerStates(unfenced, suspected, lacking)
        if lacking:
            described = self._described_for_rare_listener.under(states)
            self._described_for_rare_listener = described
        else:
            described = self._described.under(states)
            self._described = described
        described.trim(image.topics)
        return described

    def _requested_topic(
        self, image: MetadataImage, asked: _AskedTopic, errors: dict[str, ErrorCode]
    ) -> TopicImage | _Topic:
        """The topic to describe, or the entry with its error."""
        topic_id = asked.topic_id
        if asked.name is None or topic_id is not None:
            topic = find_topic(image.topics, "", topic_id, by_id=True)
            if topic is None:
                return self._unknown(None, topic_id, ErrorCode.UNKNOWN_TOPIC_ID)
            return topic
        topic = image.topics.get(asked.name)
        code = errors.get(asked.name)
        if topic is not None and code is None:
            return topic
        return self._unknown(asked.name, None, why_missing(asked.name) if code is None else code)

    def _unknown(self, name: str | None, topic_id: UUID | None, code: ErrorCode) -> _Topic:
        return _Topic(
            error_code=code, name=name, topic_id=topic_id, is_internal=name in INTERNAL_TOPICS, partitions=[]
        )


def _asks_by_id(message: MetadataRequest) -> bool:
    return any(asked.name is None or asked.topic_id is not None for asked in message.topics or ())


def _is_led(image: MetadataImage, name: str) -> bool:
    topic = image.topics.get(name)
    return topic is not None and all(partition.has_leader for partition in topic.partitions)
