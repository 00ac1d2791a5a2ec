"""Finishes a task whose holder is gone, by a share session under the id of the holder's member."""

import asyncio
from contextlib import suppress

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.share_groups.share_acknowledge import ShareAcknowledgeRequest
from kafkawire.protocol.share_groups.share_fetch import ShareFetchRequest
from kraft.client.cluster import Leader
from kraft.client.connections import CONNECTION_FAILURES, Connection
from kraft.client.retries import Backoff
from kraft.server.http_api.clients import CallerClient, check_partition
from kraft.server.http_api.queues.receipts import DONE, LOST, TaskReceipt, TaskResult, TaskVerb

_Topic = ShareAcknowledgeRequest.AcknowledgeTopic
_NO_LOCK = (ErrorCode.INVALID_RECORD_STATE, ErrorCode.INVALID_REQUEST)


async def finish_orphan(client: CallerClient, verb: TaskVerb, receipt: TaskReceipt, error: str) -> TaskResult:
    """Acknowledge at the leader, across failovers and without a time limit. Raises one of FAILURES."""
    cluster = client.cluster
    backoff = Backoff()
    purpose = cluster.new_purpose("orphan")
    leader: Leader | None = None
    try:
        while (topic := await client.topic(receipt.topic)).topic_id == receipt.topic_id.bytes:
            check_partition(topic, receipt.partition)
            leader = await cluster.leader(receipt.topic, receipt.partition, not_before=leader)
            with suppress(*CONNECTION_FAILURES):
                connection = await cluster.connection(leader.node_id, purpose)
                code = await _acknowledge(connection, verb, receipt, error)
                if not code or code in _NO_LOCK:
                    return LOST if code else DONE
                if not code.retriable:
                    raise KafkaError(code, f"cannot finish a task of {receipt.queue}")
            await backoff.pause()
        return LOST
    finally:
        cluster.close_purpose(purpose)  # closing the share session would release the member's other tasks


async def _acknowledge(connection: Connection, verb: TaskVerb, receipt: TaskReceipt, error: str) -> ErrorCode:
    """Send both requests at once, since another request may replace the member's share session."""
    batch = _Topic.AcknowledgePartition.AcknowledgementBatch(
        receipt.offset,
        receipt.offset,
        [verb],
        receipt.count,
        receipt.batch_epoch,
        lock_epoch=receipt.lock_epoch,
        error=error,
    )
    topic = _Topic(receipt.topic_id, [_Topic.AcknowledgePartition(receipt.partition, [batch])])
    opening = ShareFetchRequest(receipt.queue, receipt.lock_owner, share_session_epoch=0, max_bytes=0)
    request = ShareAcknowledgeRequest(receipt.queue, receipt.lock_owner, 1, verb is TaskVerb.RENEW, [topic])
    _, response = await asyncio.gather(
        connection.send(ApiKey.SHARE_FETCH, opening), connection.send(ApiKey.SHARE_ACKNOWLEDGE, request)
    )
    return ErrorCode.of(response.error_code or response.responses[0].partitions[0].error_code)
