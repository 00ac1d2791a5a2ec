"""`kraft copy` from a promoted mirror back to its source, which is the shared cluster of either kind."""

import asyncio
import signal
import sys
import threading
from contextlib import aclosing
from pathlib import Path

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.call import Nothing
from kafkawire.private.copy_journal import CopyCheckpoint, OffsetRun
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
from kraft.admin.operations.records.copying import interrupted
from kraft.admin.operations.records.copying.interrupted import PartitionTail, stored_part
from kraft.admin.operations.records.copying.journal import copy_id
from kraft.admin.operations.records.copying.way_back import check_old_topic
from kraft.admin.operations.records.copying.writer import WayBackWriter
from kraft.admin.operations.records.producing import produce_records
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.ranges import TopicRanges, resolve_ranges
from kraft.admin.operations.topics.lookup import require_topic, wait_for_topic
from kraft.client.cluster import CachedTopic
from tests.admin.records.stored import contents, fill, has_records, numbered, stored, unread_keys
from tests.admin.support import only_kraft
from tests.waiting import PATIENCE, until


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


async def ends(cluster, name) -> dict[int, int]:
    return (await resolve_ranges(cluster, RecordQuery(name))).ends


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
    assert "received writes" not in terminal.err.getvalue()
    assert "0 records copied" in (await cli.run(f"{copy} --execute")).stdout
    assert await contents(target, name) == await contents(new, name)
    assert await stored(target, name) == await stored(new, name)
    assert await ends(target, name) == await ends(new, name)
    assert [each.committed for each in (await describe_group(target, name)).offsets[:2]] == [1, 2]
    assert await unread_keys(target, name, name) == [b"k2", b"k6", b"k4", b"k8"]
    assert (await cli.run(f"{copy} --translate 0:1")).rows[-1] == "0 1 1"


async def test_a_second_run_finds_the_records_of_an_interrupted_run(new, cli, target, name, monkeypatch):
    monkeypatch.setattr(interrupted, "QUIET_SECONDS", 0)
    await promote(new)
    copy = f"copy {name} -b {new.address} --to {target.address} --execute"
    (planned,) = (await cli.run_json(copy.removesuffix(" --execute")))["topics"]
    await cli.run(copy)
    await produce_records(new, name, numbered([4, 5, 6, 7, 8], 2))
    await commit_offsets(new, name, {(name, 0): 3, (name, 1): 4})
    promoted = {int(partition): offset for partition, offset in planned["promoted"].items()}
    topics = await require_topic(new, name), await require_topic(target, name)
    async with aclosing(WayBackWriter(target, name, copy_id(*topics, RecordQuery(name), promoted))) as first:
        await first.use_transactions()
        await first.store(
            CopyCheckpoint({}, {}, announced={0: [OffsetRun(2, 2, 3)], 1: [OffsetRun(2, 2, 2)]})
        )
        await produce_records(target, name, numbered([4, 6], 2))
        output = await cli.run(f"{copy} --group {name}")
        await first.send([(0, (await stored(new, name))[0][-1])])
        with pytest.raises(KafkaError):
            await first.commit({0: 5})
    assert "3 records copied exactly once" in output.stdout
    assert "received writes" not in output.stderr
    assert await stored(target, name) == await stored(new, name)
    assert await ends(target, name) == await ends(new, name)
    assert await unread_keys(target, name, name) == [b"k6", b"k8"]


@pytest.mark.long
@pytest.mark.cluster
async def test_the_way_back_is_exactly_once_across_a_kill(new, cli, target, name, monkeypatch):
    monkeypatch.setattr(interrupted, "QUIET_SECONDS", 0)
    await promote(new)
    await produce_records(new, name, numbered([4]))
    copy = f"copy {name} -b {new.address} --to {target.address} --execute"
    # The second call of `add_to_runs` follows the record's acknowledgement, and precedes its journal entry.
    program = [sys.executable, "-m", "tests.admin.records.killed_copy", "2", "add_to_runs", *copy.split()]
    process = await asyncio.create_subprocess_exec(*program, cwd=Path(__file__).parents[3])
    assert await process.wait() == -signal.SIGKILL
    assert await has_records(target, name, 5)
    await produce_records(new, name, numbered([5]))
    assert "1 record copied exactly once" in (await cli.run(copy)).stdout
    assert await stored(target, name) == await stored(new, name)
    assert await ends(target, name) == await ends(new, name)


@pytest.mark.parametrize(
    ("source", "tail", "log_start", "runs", "is_certain"),
    [
        ("abc", "", 0, [], True),
        ("abc", "ab", 0, [(0, 0, 2)], True),
        ("aaa", "aa", 0, [(0, 0, 2)], True),
        ("abc", "abcx", 0, [(0, 0, 3)], True),
        ("abc", "xaxb", 0, [(0, 1, 1), (1, 3, 1)], True),
        ("abc", "a-", 0, [(0, 0, 1)], True),
        ("--c", "ab", 0, [(0, 0, 2)], True),
        ("abc", "-b", 0, [(0, 0, 2)], True),
        ("abc", "--", 2, [(0, 0, 2)], True),
        ("a-c", "axb", 0, [(0, 0, 1)], False),
        ("abc", "-ab", 0, [], False),
        ("abc", "-bcx", 0, [(0, 0, 3)], True),
        ("abc", "ab-x", 0, [(0, 0, 2)], False),
        ("abc", "---x", 3, [], False),
    ],
)
def test_announced_records_are_paired_with_stored_records(source, tail, log_start, runs, is_certain):
    """A letter is a record, and a dash is an offset without a record."""

    def by_offset(letters):
        return {offset: ord(letter) for offset, letter in enumerate(letters) if letter != "-"}

    found = PartitionTail(range(len(tail)), log_start, by_offset(tail))
    assert stored_part(range(3), by_offset(source), found) == (runs, is_certain)


@only_kraft
async def test_a_topic_that_is_younger_than_the_promotion_gets_no_marker(new, cli, target, name):
    await promote(new)
    await fill(new, f"{name}-2", numbered([0]))
    await cli.run(f"copy {name}-2 -b {new.address} --to {target.address} --execute")
    assert await ends(target, f"{name}-2") == {0: 1}


@only_kraft
async def test_writes_to_the_old_topic_are_named_and_no_group_skips_them(new, cli, target, name):
    await promote(new)
    await produce_records(target, name, numbered([9]))
    (last,) = (await produce_records(new, name, numbered([4]))).partitions
    await commit_offsets(new, name, {(name, 0): last.last_offset + 1})
    copy = f"copy {name} -b {new.address} --to {target.address} --execute"
    assert "received writes after the promotion, at offsets 2 to 2" in (await cli.run(copy, status=1)).stderr
    output = await cli.run(f"{copy} --append --groups", status=1)
    assert "1 record copied" in output.stdout
    assert "would skip offset 2" in output.stderr
    await produce_records(target, name, numbered([10]))
    assert "received writes after the promotion" in (await cli.run(copy)).stderr


@only_kraft
async def test_a_carried_record_does_not_go_back_a_second_time(new, cli, target, name, tmp_path):
    await promote(new)
    await commit_offsets(target, name, {(name, 0): 2})
    await produce_records(target, name, numbered([9]))
    await produce_records(new, name, numbered([4]))
    await cli.run(f"consume {name} --partition 0 --from 2 --file {tmp_path / 'late.jsonl'}")
    await cli.run(f"produce {name} -b {new.address} --file {tmp_path / 'late.jsonl'} --input records")
    await commit_offsets(new, name, {(name, 0): (await ends(new, name))[0]})
    copy = f"copy {name} -b {new.address} --to {target.address} --execute --append"
    await cli.run(copy)
    assert [record.key for record in (await stored(target, name))[0]] == [b"k0", b"k2", b"k9", b"k4"]
    await cli.run(f"{copy} --groups")
    assert await unread_keys(target, name, name) == []
    await cli.run(f"mirrors verify old -b {new.address}")


@only_kraft
async def test_late_records_are_told_from_those_of_the_way_back(new, cli, target, name):
    async def late():
        found = await cli.run_json(f"mirrors verify old -b {new.address}", status=None)
        doctor = await cli.run(f"doctor --observe 0 -o json -b {new.address}", status=None)
        assert ("mirror-late-records" in doctor.stdout) == bool(found["late"])
        return [(records["partition"], records["start"], records["end"]) for records in found["late"]]

    await promote(new)
    await produce_records(new, name, numbered([4]))
    await cli.run(f"copy {name} -b {new.address} --to {target.address} --execute")
    assert await late() == []
    await produce_records(target, name, numbered([10]))
    assert await late() == [(0, 3, 4)]


@only_kraft
async def test_equal_late_records_are_carried_one_for_one(new, cli, target, name):
    await promote(new)
    await produce_records(target, name, numbered([9, 9]))
    await produce_records(new, name, numbered([9, 9]))
    copy = f"copy {name} -b {new.address} --to {target.address} --execute --append"
    await cli.run(copy)
    await cli.run(f"mirrors verify old -b {new.address}")
    await produce_records(new, name, numbered([9]))
    await cli.run(copy)
    assert await stored(target, name) == await stored(new, name)


@only_kraft
async def test_an_interrupted_portion_keeps_its_carried_records(new, cli, target, name, monkeypatch):
    async def fail(*_):
        raise KafkaError(ErrorCode.REQUEST_TIMED_OUT)

    monkeypatch.setattr(interrupted, "QUIET_SECONDS", 0)
    await promote(new)
    await produce_records(target, name, numbered([9]))
    await produce_records(new, name, numbered([9, 4]))
    copy = f"copy {name} -b {new.address} --to {target.address} --execute --append"
    with monkeypatch.context() as faults:
        faults.setattr(WayBackWriter, "_produce", fail)
        assert (await cli.run(copy, status=None)).status != 0
    await cli.run(copy)
    assert await stored(target, name) == await stored(new, name)
    await cli.run(f"mirrors verify old -b {new.address}")


@only_kraft
@pytest.mark.parametrize("sleeps_long", [False, True])
async def test_a_suspended_run_that_wakes_after_a_takeover_doubles_nothing(
    new, cli, start, target, name, monkeypatch, sleeps_long
):
    """After a long sleep the sequence numbers are no help: here the source has deleted a record meanwhile."""
    monkeypatch.setattr(interrupted, "QUIET_SECONDS", 0)
    await promote(new)
    await produce_records(new, name, numbered([4, 5, 6]))
    copy = f"copy {name} -b {new.address} --to {target.address} --execute"
    produce = WayBackWriter._produce
    suspended = threading.Event()
    woken = threading.Event()

    async def produce_after_a_suspension(writer, producer, matches, codecs):
        if not suspended.is_set():
            await produce(writer, producer, matches[:1], codecs[:1])
            await producer.flush()
            matches = matches[1:]
            codecs = codecs[1:]
            suspended.set()
            await asyncio.to_thread(woken.wait, PATIENCE)
        await produce(writer, producer, matches, codecs)

    monkeypatch.setattr(WayBackWriter, "_produce", produce_after_a_suspension)
    _, first_status = start(copy)
    assert await asyncio.to_thread(suspended.wait, PATIENCE)
    try:
        if sleeps_long:
            await cli.run(f"topics truncate {name} -b {new.address} -p 0 --before-offset 4 --execute --yes")
        second = await cli.run(copy)
        if sleeps_long:
            monkeypatch.setattr(interrupted, "SEND_WINDOW_MS", -1)
    finally:
        woken.set()
    assert await first_status == 1
    if sleeps_long:
        assert [record.key for record in (await stored(target, name))[0]] == [b"k0", b"k2", b"k4", b"k6"]
    else:
        assert "2 records copied" in second.stdout
        assert await stored(target, name) == await stored(new, name)


@only_kraft
async def test_deleted_records_give_one_warning_unless_all_groups_have_passed_them(new, cli, target, name):
    await promote(new)
    await produce_records(new, name, numbered(range(4, 8), 2))
    await cli.run(f"topics truncate {name} -b {new.address} --execute --yes")
    copy = f"copy {name} -b {new.address} --to {target.address}"
    assert (await cli.run(copy)).stderr.count("deleted") == 1
    await commit_offsets(new, name, {(name, 0): 4, (name, 1): 3})
    assert (await cli.run(f"{copy} --execute")).stderr.count("deleted") == 1
    await commit_offsets(new, name, {(name, 1): 4})
    await produce_records(new, name, numbered([8]))
    await commit_offsets(new, name, {(name, 0): 5})
    await cli.run(f"topics truncate {name} -b {new.address} --execute --yes")
    assert "deleted" not in (await cli.run(f"{copy} --execute")).stderr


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
