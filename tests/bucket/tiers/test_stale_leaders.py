"""An unclean election without the store is announced before, and its dropped records are kept."""

import pytest

from chaos.bucket.stores import Trouble
from chaos.mirrors.operators import call
from kafkawire.apis import ApiKey
from kafkawire.private.backups import RESTORE_TOPIC, RestoreTopic
from kafkawire.private.restore_points import COMPARE_COPIES, RELEASE_POINT, CopiesQuery, ReleasePoint
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest
from kraft.admin.operations.backups.elections import stake
from kraft.process.events import Events
from tests.bucket.restore.scripts import ask
from tests.bucket.rounds.scripts import forked, problems, restart
from tests.bucket.tiers.scenes import TOPIC, VALUE, Scene
from tests.mirrors.sides import Side

pytestmark = pytest.mark.cluster


@forked
def test_the_preview_says_what_waiting_saves_and_the_dropped_records_stay_until_their_release():
    errors = {}
    Events.error = lambda _, event, **fields: errors.setdefault(event, fields)
    scene = Scene(2, {"backup.retention.ms": "1000"}, local_retention_ms=-2, min_insync_replicas=1)
    leader, stale = scene.state.replicas
    scene.produce(range(2))
    scene.world.run_for(2)
    scene.stop(stale)
    scene.until_in_sync(1)
    scene.produce(range(2, 6))
    scene.world.until("nothing is uploaded", lambda: scene.remote.end_offset == 6)
    scene.set_store(Trouble.AWAY)
    scene.stop(leader)
    scene.machines[stale].start()
    scene.world.run_for(8)

    async def compare(client):
        await client.metadata([])
        return await call(COMPARE_COPIES, CopiesQuery(((TOPIC, 0),)), client, stale)

    copies = scene.cluster.do(compare)
    line = stake(copies.partitions[0], stale, copies.point)
    assert "from offset 2 on. Waiting for the store would save them" in line
    election = ElectLeadersRequest(1, [ElectLeadersRequest.TopicPartitions(TOPIC, [0])], 9000)
    scene.cluster.do(lambda client: client.call_any(ApiKey.ELECT_LEADERS, election))
    scene.until_in_sync(1)
    scene.set_store(None)
    scene.world.until("no event names the records", lambda: "backup.records_dropped" in errors, 60)
    dropped = errors["backup.records_dropped"]
    assert (dropped["offset"], dropped["end"], dropped["point"] >= copies.point) == (2, 6, True)

    cluster = scene.cluster
    point = dropped["point"]
    advice = f"`kraft backups release dropped-{point} --execute`"
    assert advice in problems(cluster)
    scene.machines[leader].start()
    scene.until_in_sync()
    restart(cluster, *cluster.brokers)
    scene.world.until("the point does not expire", lambda: cluster.image.bucket.expired_below > point, 90)
    scene.world.run_for(1)
    assert advice in problems(cluster)
    cluster.do(lambda client: call(RESTORE_TOPIC, RestoreTopic(TOPIC, "back", number=point), client))
    scene.world.until("the restore does not end", lambda: not cluster.image.topics.get("back").restored, 60)
    ask(cluster, Side.has, "back", dict.fromkeys(range(6), VALUE))
    assert cluster.do(lambda client: call(RELEASE_POINT, ReleasePoint(f"dropped-{point}"), client)).is_done
    assert advice not in problems(cluster)
