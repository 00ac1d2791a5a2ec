"""`kraft copy` from a promoted mirror back to its source, which is the shared cluster of either kind."""

from __future__ import annotations

import pytest

from kafkawire.private.call import Nothing
from kafkawire.private.mirrors import (
    LIST_MIRRORS,
    PUT_MIRROR,
    STOP_MIRROR_TOPICS,
    MirrorSettings,
    MirrorSource,
    MirrorState,
    MirrorTopics,
    PutMirror,
)
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.groups.listing import describe_group
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.private_calls import ask_private
from kraft.admin.operations.records.copying.way_back import check_old_topic
from kraft.admin.operations.records.producing import produce_records
from kraft.admin.operations.records.scanning.ranges import TopicRanges
from kraft.admin.operations.topics.lookup import wait_for_topic
from kraft.client.cluster import CachedTopic
from tests.admin.records.stored import contents, fill, has_records, numbered, unread_keys
from tests.admin.support import only_kraft
from tests.waiting import until


@pytest.fixture
async def new(own_cluster, target, name):
    """A cluster that has mirrored the topic `name`: k0 to k3 in two partitions, and an empty partition."""
    cluster, _ = await own_cluster()
    await fill(target, name, numbered(range(4), 2), 3)
    mirror = PutMirror("old", MirrorSettings((name,), groups=()), MirrorSource(target.address))
    await ask_private(cluster, PUT_MIRROR, mirror, subject="mirrors")
    await wait_for_topic(cluster, name, bool)
    await until(lambda: has_records(cluster, name, 4))
    return cluster


async def promote(cluster) -> None:
    await ask_private(cluster, STOP_MIRROR_TOPICS, MirrorTopics("old"), subject="mirrors")
    await until(
        lambda: ask_private(cluster, LIST_MIRRORS, Nothing(), subject="mirrors"),
        lambda listing: listing.topics[0].state is MirrorState.STOPPED,
    )


async def test_only_the_records_after_the_promotion_go_back(new, cli, start, target, name):
    copy = f"copy {name} -b {new.address} --to {target.address}"
    assert "still mirrors" in (await cli.run(f"{copy} --append", status=1)).stderr
    await promote(new)
    await produce_records(new, name, numbered(range(4, 7), 3))
    assert "continue after the promotion" in (await cli.run(copy)).stdout
    terminal, status = start(f"{copy} --follow --execute")
    await until(lambda: has_records(target, name, 7))
    (last,) = (await produce_records(new, name, numbered([8], 3))).partitions
    await commit_offsets(new, name, {(name, 0): 1, (name, 1): 2, (name, 2): last.last_offset})
    terminal.interrupt()
    assert await status == 0
    assert "took writes" not in terminal.err.getvalue()
    assert "0 records copied" in (await cli.run(f"{copy} --execute")).stdout
    assert await contents(target, name) == await contents(new, name)
    assert [each.committed for each in (await describe_group(target, name)).offsets[:2]] == [1, 2]
    assert await unread_keys(target, name, name) == [b"k2", b"k6", b"k4", b"k8"]
    assert (await cli.run(f"{copy} --translate 0:1")).rows[-1] == "0 1 1"


@only_kraft
async def test_writes_to_the_old_topic_are_named_and_no_group_skips_them(new, cli, target, name):
    await promote(new)
    await produce_records(target, name, numbered([9]))
    (last,) = (await produce_records(new, name, numbered([4]))).partitions
    await commit_offsets(new, name, {(name, 0): last.last_offset + 1})
    copy = f"copy {name} -b {new.address} --to {target.address} --execute"
    assert "took writes after the promotion, at offsets 2 to 2" in (await cli.run(copy, status=1)).stderr
    output = await cli.run(f"{copy} --append --groups", status=1)
    assert "1 record copied" in output.stdout
    assert "would skip offset 2" in output.stderr
    await produce_records(target, name, numbered([10]))
    assert "took writes after the promotion" in (await cli.run(copy)).stderr


@only_kraft
async def test_a_topic_that_is_not_the_mirrors_source_is_named(new, own_cluster, cli, target, name):
    await promote(new)
    third, _ = await own_cluster(cluster_secret="1" * 32)  # the secret decides the cluster's id
    copy = f"copy {name} -b {new.address} --to"
    output = await cli.run(f"{copy} {third.address} --execute")
    assert "in another cluster" in output.stderr
    assert "4 records copied" in output.stdout
    await cli.run(f"topics delete {name} --execute --yes")
    await fill(target, name, numbered(range(4), 2), 3)
    assert "a new topic of that name" in (await cli.run(copy, target.address, status=1)).stderr


def test_an_old_topic_that_has_lost_mirrored_records_is_refused():
    held = TopicRanges(CachedTopic("a", False, ()), {0: range(1)}, {0: 1}, (), ())
    with pytest.raises(OperationError, match="a-0 ends at offset 1, before the promotion's offset 2"):
        check_old_topic(held, {0: 2}, append=True)
