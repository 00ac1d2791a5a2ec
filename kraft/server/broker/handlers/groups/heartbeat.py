"""Heartbeat (key 12): renews a member's session and announces rebalances. Versions 0-4.

While the group is loading, the response has no error, as in Kafka: the member need not act.
"""

import asyncio
from collections.abc import Sequence
from functools import lru_cache, partial
from typing import Final

from coordinator.group.commands import Heartbeat
from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.group_traffic import decode_heartbeat_request, encode_heartbeat_response
from kafkawire.headers import RequestHeader
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from kraft.server.broker.network.outgoing import ResponsePart
from kraft.server.broker.network.response_slot import ResponseSlot

_CACHE_SIZE: Final = 16_384
_MAX_CACHED_BYTES: Final = 512
"""Bounds of the cache of decoded requests: its entries, and the bytes of a request."""


class HeartbeatHandler:
    """Handles Heartbeat requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._groups = context.groups
        self._errors = context.traffic.errors
        self._rights = context.rights if context.rights.enabled else None

    def __call__(self, request: Request) -> Sequence[ResponsePart] | None:
        header = request.header
        body = request.body
        read = _read_cached if len(body) <= _MAX_CACHED_BYTES else _read
        command = read(header.api_version, bytes(body))
        rights = self._rights
        if rights and not rights.allows(request, AclOperation.READ, ResourceType.GROUP, command.group_id):
            return [self._encode(header, ErrorCode.GROUP_AUTHORIZATION_FAILED)]
        # Heartbeats are frequent and cheap, so a task or a future would be most of their cost.
        try:
            beat = self._groups.heartbeat(command)
        except KafkaError as error:
            return [self._encode(header, error.code)]
        if not isinstance(beat, asyncio.Future):
            return [self._encode(header, beat)]
        slot = request.connection.defer(hold=False)
        beat.add_done_callback(partial(self._send, header, slot))
        return None

    def _send(self, header: RequestHeader, slot: ResponseSlot, beat: asyncio.Future[ErrorCode]) -> None:
        try:
            code = beat.result()
        except KafkaError as error:
            code = error.code
        slot.send([self._encode(header, code)])

    def _encode(self, header: RequestHeader, code: ErrorCode) -> bytes:
        if code:
            if code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
                code = ErrorCode.NONE
            else:
                self._errors[ApiKey.HEARTBEAT, code] += 1
        return encode_heartbeat_response(header.api_version, header.correlation_id, code)


def _read(version: int, body: bytes) -> Heartbeat:
    return Heartbeat(*decode_heartbeat_request(version, memoryview(body)))


_read_cached = lru_cache(_CACHE_SIZE)(_read)
"""Caches decoded heartbeats: a member sends the same bytes throughout a generation."""
