"""New producer ids exceed those in a broker's logs, regardless of the controllers' state."""

import time
from pathlib import Path

from kafkawire.apis import ApiKey
from kafkawire.messages import request_class
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from kraft.server.broker.disks.cluster_memory import METADATA_CHECKPOINT
from logstore.config import LogConfig
from logstore.disk.storage import LocalStorage
from logstore.log import Log
from tests.forked_nodes import forked_cluster

NOW_MS = time.time_ns() // 1_000_000
AHEAD = 5500
"""Leads from the first producer id into a block that the controllers no longer know."""
TO_OTHER_CLUSTER = 10**12
"""Leads to an id of another cluster, whose producer has outlived that cluster."""
INVENTED = 2**63 - 1
"""An id that a client made up. No ids are left above it."""


async def new_producer_id(client: ClusterClient) -> int:
    make = request_class(ApiKey.INIT_PRODUCER_ID)
    request = make(transactional_id=None, transaction_timeout_ms=1000, producer_id=-1, producer_epoch=-1)
    response = await client.call_any(ApiKey.INIT_PRODUCER_ID, request)
    assert response.error_code == 0
    return int(response.producer_id)


async def test_an_id_that_a_log_knows_is_not_given_out_again(tmp_path: Path) -> None:
    plan = plan_cluster(1, 1, tmp_path)
    data = tmp_path / plan.nodes[0].name
    async with forked_cluster(plan) as nodes, ClusterClient(plan.bootstrap) as client:
        await nodes.start()
        await Admin(client).create_topic("t", partitions=1)
        first = await new_producer_id(client)
        await nodes.stop()
        # The previous release kept no checkpoint of the metadata.
        (data / METADATA_CHECKPOINT).unlink()
        log = Log.open(LocalStorage(), str(data / "t-0"), LogConfig(), now_ms=NOW_MS, clean=True)
        for known in (first + AHEAD, first + TO_OTHER_CLUSTER, INVENTED):
            batch = build_batch([(NOW_MS, None, b"v")], producer_id=known, producer_epoch=0, base_sequence=0)
            log.append_as_leader(batch, log.latest_epoch, NOW_MS)
        for part in log.files_to_sync():
            part.sync()
        log.close()
        await nodes.start()
        assert first + AHEAD < await new_producer_id(client) < first + TO_OTHER_CLUSTER
        await nodes.stop()
