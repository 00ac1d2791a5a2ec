"""The sender of a client with telemetry. A client without telemetry runs none of this code."""

import asyncio
from collections.abc import Iterable
from functools import partial

from kafkawire.errors import KafkaError
from kraft.client.cluster import ClusterClient
from kraft.client.producing.batches import PendingBatch
from kraft.sdk.errors import explain
from kraft.sdk.outgoing import EncodedChunk, EncodedRecord
from kraft.sdk.sender import RecordSender
from kraft.sdk.settings import ClientSettings
from kraft.sdk.telemetry.operations import (
    BATCH_SIZE,
    ERROR,
    OFFSET,
    PARTITION,
    ClientTelemetry,
    Operation,
    body_of,
    error_type,
)
from kraft.sdk.topic_lookup import TopicLookup

Places = list[tuple[PendingBatch, range]]


class _Outcome:
    """Ends an operation when all of its records are stored or have failed. Nobody needs to await them."""

    def __init__(self, telemetry: ClientTelemetry, operation: Operation, *, is_single: bool) -> None:
        self._sent = telemetry.instruments.sent
        self._operation = operation
        self._is_single = is_single
        self._unsettled = 0
        self._error: KafkaError | None = None

    def watch(self, places: Iterable[tuple[PendingBatch, range]]) -> None:
        for batch, indexes in places:
            self._unsettled += 1
            batch.acknowledged.add_done_callback(partial(self._settled, batch, indexes))

    def _settled(self, batch: PendingBatch, indexes: range, base_offset: asyncio.Future[int]) -> None:
        operation = self._operation
        if batch.parts:
            self.watch(batch.parts_with(indexes))
        elif batch.error is not None:
            self._error = explain(batch.error)
            self._sent.add(len(indexes), {**operation.attributes, ERROR: error_type(self._error)})
        else:
            self._sent.add(len(indexes), operation.attributes)
            if self._is_single and base_offset.result() >= 0:
                operation.span.set_attribute(OFFSET, base_offset.result() + indexes.start)
        self._unsettled -= 1
        if not self._unsettled:
            operation.end(self._error)


class ObservedSender(RecordSender):
    """Gives each record of `send` and `send_soon` a span, and each chunk of `send_many`."""

    def __init__(
        self,
        cluster: ClusterClient,
        lookup: TopicLookup,
        settings: ClientSettings,
        telemetry: ClientTelemetry,
    ) -> None:
        super().__init__(cluster, lookup, settings)
        self.telemetry = telemetry

    def append(self, *_: object) -> bool:
        """Refuse the shortcut, which would bypass the span."""
        return False

    async def _queue(self, record: EncodedRecord) -> tuple[int, PendingBatch, range]:
        telemetry = self.telemetry
        operation, headers = telemetry.begin_sending(
            "send", record.topic, record.headers, body_of(record.value)
        )
        try:
            partition, batch, indexes = await super()._queue(record._replace(headers=headers))
        except BaseException as error:
            operation.end(error)
            raise
        operation.attributes[PARTITION] = str(partition)
        _Outcome(telemetry, operation, is_single=True).watch([(batch, indexes)])
        return partition, batch, indexes

    async def _queue_all(self, chunk: EncodedChunk) -> Places:
        telemetry = self.telemetry
        details = {BATCH_SIZE: len(chunk.values)}
        operation, headers = telemetry.begin_sending("send", chunk.topic, chunk.headers, details)
        try:
            places = await super()._queue_all(chunk._replace(headers=headers))
        except BaseException as error:
            operation.end(error)
            raise
        _Outcome(telemetry, operation, is_single=False).watch(places)
        return places
