"""The timeout of DeleteRecords limits only the wait for followers."""

import contextlib
from pathlib import Path

import pytest

from benchmarks.holds.long_requests import long_request
from kafkawire.apis import ApiKey
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest
from kafkawire.records import build_batch
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from kraft.server.broker.handlers import request_timeouts
from tests.broker.handlers.test_requests_in_steps import BATCHES, ask
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE


async def test_a_partition_without_followers_never_times_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(request_timeouts, "MIN_TIMEOUT", 0.0)
    async with contextlib.AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, {})
        await nodes.start(nodes.plan.nodes)
        port = nodes.plan.nodes[0].kafka_port
        await ask(port, long_request(ApiKey.METADATA, "topics", 1, 1))
        records = build_batch([(1, b"key", b"value")] * 2)
        (written,) = (
            await ask(port, long_request(ApiKey.PRODUCE, BATCHES, 1, 12, acks=1, records=records))
        ).responses
        client = await stack.enter_async_context(ClusterClient(nodes.plan.bootstrap))
        await client.metadata([])
        topic = DeleteRecordsRequest.DeleteRecordsTopic
        request = DeleteRecordsRequest([topic(written.name, [topic.DeleteRecordsPartition(0, 1)])], 0)
        (result,) = (await client.call(1, ApiKey.DELETE_RECORDS, request, PATIENCE)).topics[0].partitions
    assert (result.error_code, result.low_watermark) == (0, 1)
