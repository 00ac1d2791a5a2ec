"""PushTelemetry (key 72): takes a client's metrics, which `/metrics` then shows. Version 0."""

import asyncio
from typing import Final
from uuid import UUID

from kafkawire.batches.unpacking import decompress
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.telemetry.push_telemetry import PushTelemetryRequest, PushTelemetryResponse
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.telemetry.senders import sender_of
from kraft.server.broker.monitoring.client_instances import MAX_POINTS, ClientInstance, size_of_point
from kraft.server.broker.monitoring.otlp import read_points
from kraft.server.broker.network.dispatch import Request

_RESERVED_ID: Final = UUID(int=1)


class PushTelemetryHandler:
    """Handles PushTelemetry requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context
        self._max_bytes = context.configuration.number("telemetry.max.bytes")
        self._one_at_a_time = asyncio.Lock()
        """Bounds the memory of decompressed pushes."""

    async def __call__(self, request: Request, message: PushTelemetryRequest) -> PushTelemetryResponse:
        try:
            instance = await self._context.turns.finish(self._admit(request, message))
            if message.metrics and instance.wanted.prefixes:
                async with self._one_at_a_time:
                    if not request.connection.closed:
                        await self._context.turns.finish(self._keep(instance, message))
        except KafkaError as error:
            return PushTelemetryResponse(error_code=error.code)
        return PushTelemetryResponse()

    def _admit(self, request: Request, message: PushTelemetryRequest) -> Steps[ClientInstance]:
        if message.client_instance_id is None or message.client_instance_id == _RESERVED_ID:
            raise KafkaError(ErrorCode.INVALID_REQUEST)
        instance = yield from sender_of(self._context, request, message.client_instance_id)
        instance.admit_push(message, self._max_bytes, instance.seen_at)
        return instance

    def _keep(self, instance: ClientInstance, message: PushTelemetryRequest) -> Steps[None]:
        try:
            payload = decompress(Compression(message.compression_type), message.metrics, self._max_bytes)
        except KafkaError as error:
            raise KafkaError(ErrorCode.INVALID_RECORD, error.message) from None
        points = []
        size = 0
        for point in (yield from read_points(payload, MAX_POINTS + 1)):
            if instance.wanted.includes(point.name):
                points.append(point)
                size += size_of_point(point)
            yield
        self._context.telemetry.keep(instance, points, size)
