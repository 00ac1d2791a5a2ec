"""A restore that waits for the queues' state logs its cause, and no warnings that follow from the cause."""

import logging
from logging.handlers import BufferingHandler

import pytest

from chaos.bucket.cluster import scripted_cluster
from kafkawire.apis import ApiKey
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kafkawire.protocol.groups.find_coordinator import FindCoordinatorRequest
from kafkawire.protocol.share_groups.share_group_heartbeat import ShareGroupHeartbeatRequest
from metadata.image import SHARE_GROUP_STATE
from metadata.records import ConfigResourceType
from tests.bucket.restore.scripts import back_up, create, restored, restoring
from tests.bucket.restore.test_simulated_restores import segments
from tests.bucket.rounds.scripts import forked

pytestmark = pytest.mark.cluster


async def join_queue(client):
    kind = IncrementalAlterConfigsRequest.AlterConfigsResource
    change = kind.AlterableConfig("errors.deadletterqueue.topic.name", 0, "dlq.orders")
    request = IncrementalAlterConfigsRequest([kind(ConfigResourceType.GROUP, "g", [change])])
    assert not (await client.call_any(ApiKey.INCREMENTAL_ALTER_CONFIGS, request)).responses[0].error_code
    await client.call_any(ApiKey.FIND_COORDINATOR, FindCoordinatorRequest("g", 0, ["g"]))
    join = ShareGroupHeartbeatRequest(group_id="g", member_id="m", subscribed_topic_names=["orders"])
    await client.call_any(ApiKey.SHARE_GROUP_HEARTBEAT, join)


@forked
def test_only_the_cause_is_logged():
    old_cluster = scripted_cluster({"share.coordinator.state.topic.num.partitions": "1"}, brokers=1)
    create(old_cluster, "orders")
    for _ in range(3):
        old_cluster.do(join_queue)
        old_cluster.world.run_for(1)
    back_up(old_cluster)
    del old_cluster.store.objects[segments(old_cluster, SHARE_GROUP_STATE)[0].content.object_name]
    logger = logging.getLogger("kraft")
    logger.setLevel(logging.WARNING)
    logger.addHandler(handler := BufferingHandler(100_000))
    cluster = restored(old_cluster)
    cluster.world.run_for(25)
    assert SHARE_GROUP_STATE in restoring(cluster)
    events = {entry.getMessage().split()[0] for entry in handler.buffer}
    assert "bucket.problem" in events
    assert not events & {"share.tasks.unknown", "share.dead_letters.unknown"}
