"""A restore gives all that the bucket has, or says what it leaves out. The nodes run in virtual time."""

import logging
from logging.handlers import BufferingHandler

import pytest
from msgspec.structs import replace

from chaos.bucket.cluster import scripted_cluster
from cli.commands.backups import options, views
from kafkawire.private.backups import RESTORE_TOPIC, RestoreTopic
from kafkawire.private.restore_points import DESCRIBE_POINT, LIST_POINTS, PointChoice, PointQuery
from kraft.client.admin import Admin
from metadata.configs.bucket_keys import COPY_RATE
from replication.backups.catalog import encode_catalog
from tests.bucket.restore.scripts import (
    append,
    ask,
    await_logs,
    back_up,
    committed_values,
    create,
    restored,
    set_default,
)
from tests.bucket.restore.test_simulated_restores import (
    leader,
    old_cluster_with_a_point_between_two_markers,
    refusal,
)
from tests.bucket.rounds.scripts import ends, forked, new_topic, order
from tests.mirrors.sides import Side

pytestmark = pytest.mark.cluster


def call(cluster, private_call, argument):
    return ask(cluster, Side.call, private_call, argument)


def restore(cluster, topic, name="back", **choice):
    """The reply, and the values that have come back."""
    reply = call(cluster, RESTORE_TOPIC, RestoreTopic(topic, name, **choice))
    await_logs(cluster)
    return reply, list(ask(cluster, Side.values, name).values())


def delete(cluster, topic):
    cluster.do(lambda client: Admin(client).delete_topic(topic))


def upload(cluster, topic, *values):
    """Append, and wait until a catalog has the values. That catalog may be partial."""
    end = append(cluster, topic, *values) + len(values)
    cluster.world.until("the records are not uploaded", lambda: ends(cluster.catalog, topic) == [end])


def cluster_with_an_offline_partition():
    """The last whole point has one record of `orders`, and partial points have two more."""
    cluster = scripted_cluster(brokers=2)
    order(cluster, new_topic("orders", (1,)))
    order(cluster, new_topic("scratch", (2,)))
    append(cluster, "orders", b"early")
    whole = back_up(cluster)
    cluster.machines[2].crash(power_lost=False)
    cluster.world.until("no fencing", lambda: not cluster.image.is_active(2))
    upload(cluster, "orders", b"late", b"last")
    assert not cluster.catalog.name.is_whole
    return cluster, whole


@forked
def test_an_offline_partition_does_not_hold_back_the_restore_of_another_topic():
    cluster, whole = cluster_with_an_offline_partition()
    order(cluster, new_topic("later", (1,)))
    upload(cluster, "later", b"new")
    for topic in ("orders", "later"):
        delete(cluster, topic)
    cluster.world.until("the deletions are not saved", lambda: len(cluster.catalog.topics) == 1)

    reply, values = restore(cluster, "orders", "orders")
    assert values == [b"early", b"late", b"last"]
    assert list(views.omissions("orders", reply)) == []
    assert restore(cluster, "later", "later")[1] == [b"new"]
    assert restore(cluster, "later", "by-time", at_ms=cluster.world.now_ms + 1000)[1] == [b"new"]

    reply, values = restore(cluster, "orders", number=whole.number)
    assert values == [b"early"]
    assert reply.newer.records == 2
    assert reply.newer.newest.time_ms > whole.time_ms
    assert "leaves out 2 records and " in next(views.omissions("orders", reply))


@forked
def test_an_offline_topic_comes_back_from_the_whole_point_that_has_the_same_records():
    cluster, whole = cluster_with_an_offline_partition()
    reply = call(cluster, RESTORE_TOPIC, RestoreTopic("scratch", "back", validate_only=True))
    assert (reply.restore_point, reply.behind, reply.newer) == (whole, 0, None)


@forked
def test_a_topic_above_the_upload_rate_holds_back_neither_a_quiet_topic_nor_itself():
    cluster = scripted_cluster(brokers=1)
    for topic in ("busy", "quiet"):
        create(cluster, topic)
    append(cluster, "quiet", b"early")
    back_up(cluster)
    set_default(cluster, COPY_RATE, "2000")
    for _ in range(20):
        append(cluster, "busy", bytes(20_000))
    append(cluster, "quiet", b"late")
    cluster.world.until("no upload", lambda: ends(cluster.catalog, "quiet") == [2], 120)
    assert not cluster.catalog.name.is_whole

    busy = call(cluster, RESTORE_TOPIC, RestoreTopic("busy", "back", validate_only=True))
    assert [busy.records] == ends(cluster.catalog, "busy") != [0]
    assert "1 of 1 partition had no leader or an unfinished upload" in next(views.omissions("busy", busy))
    assert restore(cluster, "quiet")[1] == [b"early", b"late"]


@forked
def test_each_choice_of_a_clusters_point_names_the_newer_records():
    old_cluster, whole = cluster_with_an_offline_partition()
    order(old_cluster, new_topic("short-lived", (1,)))
    upload(old_cluster, "short-lived", b"a", b"b", b"c")
    delete(old_cluster, "short-lived")
    old_cluster.world.until("the deletion is not saved", lambda: len(old_cluster.catalog.topics) == 2)

    listed = call(old_cluster, LIST_POINTS, PointQuery())
    assert (listed.last_whole, listed.newer.newest, listed.newer.records) == (whole, listed.points[0], 5)
    assert call(old_cluster, DESCRIBE_POINT, PointChoice()).newer == listed.newer
    assert call(old_cluster, DESCRIBE_POINT, PointChoice(listed.points[0].number)).newer is None

    logging.getLogger("kraft.restore").addHandler(log := BufferingHandler(1000))
    restored(old_cluster)
    (warning,) = [line.kraft_fields for line in log.buffer if line.getMessage() == "restore.leaves_out"]
    assert "leaves out 5 records and " in warning["reason"]
    assert f"--at {listed.points[0].number} takes the partial point" in warning["reason"]


@forked
def test_an_unreadable_later_catalog_makes_the_count_a_lower_bound():
    cluster, _ = cluster_with_an_offline_partition()
    upload(cluster, "orders", b"only in the damaged catalog")
    cluster.store.objects[str(cluster.catalog.name)] = b"damaged"
    newer = call(cluster, LIST_POINTS, PointQuery()).newer
    assert (newer.records, newer.is_lower_bound) == (2, True)
    assert "is damaged" in refusal(cluster, Side.call, RESTORE_TOPIC, RestoreTopic("orders", "back")).message


def test_now_means_the_newest_point_by_any_clock():
    assert options.point_choice("now") == options.point_choice(" Now") == PointChoice()
    assert options.point_choice("2h ago").at_ms


@forked
def test_a_name_that_is_in_use_again_hides_no_deleted_topic():
    cluster = scripted_cluster(brokers=1)
    last_points = []
    for values in ((b"a", b"b"), (b"second",), (b"third",)):
        if last_points:
            delete(cluster, "orders")
        create(cluster, "orders")
        append(cluster, "orders", *values)
        last_points.append(back_up(cluster))

    reply, values = restore(cluster, "orders")
    assert values == [b"third"]
    second, first = reply.other_topics
    assert [(restored.last_point, restored.records) for restored in (first, second)] == [
        (last_points[0], 2),
        (last_points[1], 1),
    ]
    line = list(views.omissions("orders", reply))[-1]
    assert "an earlier, deleted topic orders with 2 records" in line
    assert f"--at {last_points[0].number} or --id={first.topic_id}" in line
    listed = call(cluster, LIST_POINTS, PointQuery()).deleted_topics
    assert [topic.last_point for topic in listed] == [last_points[1], last_points[0]]

    delete(cluster, "orders")
    back_up(cluster)
    assert restore(cluster, "orders", "by-id", topic_id=first.topic_id)[1] == [b"a", b"b"]
    reply, values = restore(cluster, "orders", "by-time", at_ms=last_points[1].time_ms)
    assert (values, reply.topic_id, reply.other_topic_count) == ([b"second"], second.topic_id, 2)
    for wrong, words in (
        (RestoreTopic("orders", "no", topic_id="unknown"), "no topic orders with the id unknown"),
        (RestoreTopic("orders", "no", number=last_points[1].number, topic_id=first.topic_id), "has the id"),
    ):
        assert words in refusal(cluster, Side.call, RESTORE_TOPIC, wrong).message


@pytest.mark.parametrize("late_topic", ["orders", "__transaction_state"])
@forked
def test_a_decision_of_another_moment_commits_no_open_transaction(late_topic):
    cluster, number = old_cluster_with_a_point_between_two_markers()
    name = next(name for name in cluster.store.objects if name.startswith(f"catalogs/{number:012}"))
    catalog = cluster.catalog
    assert str(catalog.name) == name
    topics = {
        topic_id: replace(topic, behind=(len(topic.partitions) - 1,)) if topic.name == late_topic else topic
        for topic_id, topic in catalog.topics.items()
    }
    cluster.store.objects[name] = encode_catalog(replace(catalog, topics=topics))
    create(cluster, "newer")
    back_up(cluster)
    reply, _ = restore(cluster, "orders", number=number)
    assert committed_values(leader(cluster, ("back", 1)).log) == []
    assert reply.may_split_transactions


@forked
def test_the_restore_of_a_cluster_names_the_topics_that_were_left_out():
    old_cluster = scripted_cluster(brokers=1)
    order(old_cluster, new_topic("cache", (1,), configs={"backup.enable": "false"}))
    back_up(old_cluster)
    logging.getLogger("kraft.restore").addHandler(log := BufferingHandler(1000))
    restored(old_cluster)
    (warning,) = [line.kraft_fields for line in log.buffer if line.getMessage() == "restore.leaves_out"]
    assert (warning["topic"], "backup.enable=false" in warning["reason"]) == ("cache", True)
