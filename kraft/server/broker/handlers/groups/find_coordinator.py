"""FindCoordinator (key 10): the coordinator of a group or a transactional id. Versions 0-6.

The coordinator is the leader of the key's partition in an internal topic. The first request creates the
topic, and waits briefly for it. Kafka refuses that request, and so does a broker without short waits.
"""

from typing import Final

from kafkawire.coordinator_keys import partition_of
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.groups.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Eventually, Request
from metadata.image import CONSUMER_OFFSETS, TRANSACTION_STATE
from metadata.records import NO_LEADER

_Coordinator = FindCoordinatorResponse.Coordinator

TOPICS: Final = {0: CONSUMER_OFFSETS, 1: TRANSACTION_STATE}
"""The internal topic of each type of key: 0 a group, 1 a transactional id."""
MANY_KEYS: Final = 200
"""Number of keys above which all coordinators are checked for liveness, instead of each key's."""
MANY_CHARACTERS: Final = 8192
"""Total length above which keys count as many. Hashing takes about 0.1 µs a character."""


class FindCoordinatorHandler:
    """Handles FindCoordinator requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(
        self, request: Request, message: FindCoordinatorRequest
    ) -> Eventually[FindCoordinatorResponse]:
        keys = message.coordinator_keys or []
        topic = TOPICS.get(message.key_type)
        if topic is None:
            return self._fail_all(
                keys, ErrorCode.INVALID_REQUEST, f"key type {message.key_type} is not supported"
            )
        if not self._context.internal_topics.exists(topic):
            return self._create(request, topic, keys)
        if _are_many(keys) or self._leaders_elsewhere(topic, keys):
            return self._respond_with_live_leaders(request, topic, keys)
        return self._response(request, topic, keys)

    async def _create(self, request: Request, topic: str, keys: list[str]) -> FindCoordinatorResponse:
        try:
            await self._context.internal_topics.ensure_for_client(topic)
        except KafkaError as error:
            return self._fail_all(keys, error.code, error.message)
        return await self._context.turns.finish(self._response(request, topic, keys), request.connection)

    def _leaders_elsewhere(self, topic: str, keys: list[str]) -> set[int]:
        """Other brokers that coordinate these keys; for many keys, all other coordinators."""
        if _are_many(keys):
            image = self._context.metadata.image.topics.get(topic)
            leaders = set() if image is None else {partition.leader for partition in image.partitions}
            return leaders - {NO_LEADER, self._context.node_id}
        return {self._leader(topic, key) for key in keys} - {NO_LEADER, self._context.node_id}

    async def _respond_with_live_leaders(
        self, request: Request, topic: str, keys: list[str]
    ) -> FindCoordinatorResponse:
        context = self._context
        await context.suspected_leaders.replaced(lambda: self._leaders_elsewhere(topic, keys))
        return await context.turns.finish(self._response(request, topic, keys), request.connection)

    def _leader(self, topic: str, key: str) -> int:
        image = self._context.metadata.image.topics.get(topic)
        if image is None or not image.partitions:
            return NO_LEADER
        return image.partitions[partition_of(key, len(image.partitions))].leader

    def _response(self, request: Request, topic: str, keys: list[str]) -> Steps[FindCoordinatorResponse]:
        coordinators = []
        for key in keys:
            coordinators.append(self._coordinator(request, key, self._leader(topic, key)))
            yield
        return FindCoordinatorResponse(coordinators=coordinators)

    def _coordinator(self, request: Request, key: str, leader: int) -> _Coordinator:
        broker = self._context.metadata.image.brokers.get(leader)
        endpoint = None
        if broker is not None and not broker.fenced and not self._context.suspected_leaders.suspects(leader):
            endpoint = broker.endpoint(request.connection.session.listener)
        if endpoint is None:
            return self._failed(key, ErrorCode.COORDINATOR_NOT_AVAILABLE, "the coordinator is not available")
        return _Coordinator(
            key=key,
            node_id=leader,
            host=endpoint.host,
            port=endpoint.port,
            error_code=ErrorCode.NONE,
            error_message=None,
        )

    def _failed(self, key: str, code: ErrorCode, message: str) -> _Coordinator:
        return _Coordinator(key=key, node_id=-1, host="", port=-1, error_code=code, error_message=message)

    def _fail_all(self, keys: list[str], code: ErrorCode, message: str) -> FindCoordinatorResponse:
        return FindCoordinatorResponse(coordinators=[self._failed(key, code, message) for key in keys])


def _are_many(keys: list[str]) -> bool:
    return len(keys) > MANY_KEYS or sum(map(len, keys)) > MANY_CHARACTERS
