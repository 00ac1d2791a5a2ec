"""A planned end gets a last round, and a backup that has ended is a finding. In virtual time."""

import logging
from logging.handlers import BufferingHandler
from types import SimpleNamespace

import pytest

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.stores import StoreFault, Trouble
from kafkawire.apis import ApiKey
from kafkawire.protocol.topics.delete_topics import DeleteTopicsRequest
from kraft.admin.operations.doctor import backup_rules
from metadata.configs.bucket_keys import BACKUP_INTERVAL, LAST_ROUND_TIMEOUT, STORE_URL
from tests.bucket.checks.test_known_damage import lose, uploaded, verify
from tests.bucket.restore.scripts import restored
from tests.bucket.rounds.scripts import (
    append,
    back_up,
    create,
    ends,
    forked,
    new_topic,
    order,
    points,
    setting,
    status,
)
from tests.bucket.tiers.scenes import TOPIC

pytestmark = pytest.mark.cluster

RARE_ROUNDS = {BACKUP_INTERVAL: "3600000"}
TIMEOUT = 5.0
"""The default of `backup.last.round.timeout.ms`, in seconds."""


def cluster_with_unsaved_records(brokers, settings=()):
    """Each broker leads one partition of `t`. Each partition has one record in the bucket, and one more."""
    cluster = scripted_cluster(RARE_ROUNDS | dict(settings), brokers=brokers)
    create(cluster, *((broker_id,) for broker_id in cluster.brokers))
    for index in range(brokers):
        append(cluster, index)
    back_up(cluster)
    for index in range(brokers):
        append(cluster, index)
    assert ends(cluster.catalog) == [1] * brokers
    return cluster


def delete(cluster, topic="t"):
    """The message of the successful deletion, and the seconds that it took."""
    request = DeleteTopicsRequest([DeleteTopicsRequest.DeleteTopicState(topic)], [topic], timeout_ms=30_000)

    async def work(client):
        await client.metadata([])
        began = cluster.world.simulator.now
        (result,) = (await client.call(1, ApiKey.DELETE_TOPICS, request, 30.0)).responses
        assert not result.error_code
        return result.error_message, cluster.world.simulator.now - began

    return cluster.do(work)


def stop(cluster, *broker_ids):
    """Stop the brokers at once, as by SIGTERM. Returns the seconds until the last one has left."""
    began = cluster.world.simulator.now
    left = []
    for broker_id in broker_ids:
        cluster.machines[broker_id].process.leave(lambda: left.append(cluster.world.simulator.now))
    cluster.world.until("a broker does not stop", lambda: len(left) == len(broker_ids))
    return max(left) - began


def watch_warnings(event):
    """A function that returns the reasons of the event from now on."""
    logging.getLogger("kraft.broker").addHandler(log := BufferingHandler(10_000))
    return lambda: [line.kraft_fields["reason"] for line in log.buffer if line.getMessage() == event]


def most_uploaded(cluster):
    return max(ends(point) for point in points(cluster))


@forked
def test_a_deletion_uploads_the_topic_first():
    cluster = cluster_with_unsaved_records(brokers=2)
    message, seconds = delete(cluster)
    assert (message, most_uploaded(cluster)) == (None, [2, 2])
    assert seconds < 1


@forked
def test_a_deletion_does_not_wait_for_another_topics_partition_and_names_its_own():
    cluster = cluster_with_unsaved_records(brokers=2)
    order(cluster, new_topic("offline", (2,)))
    cluster.machines[2].crash(power_lost=False)
    cluster.world.run_for(60)  # the pauses between the partial rounds grow
    append(cluster, 0)
    message, seconds = delete(cluster)
    assert message == "the backup may lack the last records of partition 1: no replica can lead"
    assert ends(cluster.catalog) == [3, 1]
    assert seconds < 1


@forked
def test_an_absent_store_delays_one_deletion_for_a_bounded_time_which_says_what_is_missing():
    cluster = cluster_with_unsaved_records(brokers=1)
    warnings = watch_warnings("backup.incomplete")
    cluster.world.stores.faults.append(StoreFault(Trouble.AWAY))
    message, seconds = delete(cluster)
    assert (
        warnings() == [message] == ["the backup lacks the topic's last 1 record, whose upload did not finish"]
    )
    assert TIMEOUT <= seconds < TIMEOUT + 1

    create(cluster, (1,))
    append(cluster, 0)
    message, seconds = delete(cluster)
    assert "last 1 record" in message
    assert seconds < 1


@pytest.mark.parametrize("brokers", [1, 3])
@forked
def test_a_cluster_that_stops_uploads_its_records_and_metadata_first(brokers):
    cluster = cluster_with_unsaved_records(brokers)
    order(cluster, new_topic("empty", (1,)))
    warnings = watch_warnings("backup.incomplete")
    stop(cluster, *cluster.brokers)
    newest = points(cluster)[-1]
    assert (ends(newest), ends(newest, "empty"), warnings()) == ([2] * brokers, [0], [])


@pytest.mark.parametrize(("settings", "timeout"), [({}, TIMEOUT), ({LAST_ROUND_TIMEOUT: "0"}, 0)])
@forked
def test_a_stop_without_the_store_is_bounded_and_says_what_is_missing(settings, timeout):
    cluster = cluster_with_unsaved_records(1, settings)
    warnings = watch_warnings("backup.incomplete")
    cluster.world.stores.faults.append(StoreFault(Trouble.AWAY))
    assert timeout <= stop(cluster, 1) < timeout + 1
    assert warnings()[-1] == "this broker stops with 1 record that the bucket lacks"


@forked
def test_nothing_waits_for_an_absent_store_that_has_everything():
    cluster = cluster_with_unsaved_records(brokers=1)
    back_up(cluster)
    cluster.world.stores.faults.append(StoreFault(Trouble.AWAY))
    assert stop(cluster, 1) < 1


@forked
def test_a_cluster_without_a_bucket_loads_no_part_for_a_last_round():
    cluster = scripted_cluster({STORE_URL: ""}, brokers=1)
    create(cluster, (1,))
    append(cluster, 0)
    bucket = cluster.broker(1).context.bucket
    assert (delete(cluster)[0], findings(cluster)) == (None, [])
    stop(cluster, 1)
    assert bucket.loaded is None


def findings(cluster):
    evidence = SimpleNamespace(backup=status(cluster))
    return [(finding.rule, finding.severity) for finding in backup_rules.backup(evidence)]


def change_url(cluster, url):
    order(cluster, setting(STORE_URL, url))
    cluster.world.run_for(3)


@forked
def test_a_cluster_that_had_a_backup_and_has_none_is_a_finding():
    old_cluster = cluster_with_unsaved_records(brokers=1)
    warnings = watch_warnings("backup.absent")
    cluster = restored(old_cluster, settings={STORE_URL: ""})
    assert findings(cluster) == [("backup-ended", "warning")]
    assert warnings() == ["this cluster had a backup, and has none now"]
    for url, wanted in (("s3://logs/next", []), ("", [("backup-ended", "note")])):
        change_url(cluster, url)
        assert findings(cluster) == wanted
    change_url(cluster, None)
    assert findings(cluster) == [("backup-ended", "warning")]


@pytest.mark.parametrize("is_store_away", [False, True])
@forked
def test_a_deletion_mends_known_damage_first_or_names_it(is_store_away):
    scene = uploaded(1, RARE_ROUNDS)
    lost = lose(scene, 2)
    verify(scene, 1)
    scene.set_store(Trouble.AWAY if is_store_away else None)
    message, seconds = delete(scene.cluster, TOPIC)
    if is_store_away:
        assert message == "the backup has known damage in partition 0"
    else:
        last = [point for point in points(scene.cluster) if ends(point, TOPIC)][-1]
        needed = {span.content.object_name for log in last.remote_logs() for span in log.spans}
        assert (message, needed & lost.keys(), seconds < 2) == (None, set(), True)


@forked
def test_a_stop_mends_known_damage_first():
    scene = uploaded(1, RARE_ROUNDS)
    lose(scene, 2)
    verify(scene, 1)
    warnings = watch_warnings("backup.incomplete")
    stop(scene.cluster, 1)
    needed = {
        span.content.object_name for log in points(scene.cluster)[-1].remote_logs() for span in log.spans
    }
    assert (needed - scene.cluster.store.objects.keys(), warnings()) == (set(), [])


@forked
def test_a_topic_that_has_just_rejoined_the_backup_gets_its_last_round():
    scene = uploaded(1, RARE_ROUNDS, remote_storage_enable="false", backup_enable="false")
    scene.configure(backup_enable="true")
    assert delete(scene.cluster, TOPIC)[0] is None
    assert max(ends(point, TOPIC) for point in points(scene.cluster)) == [6]
