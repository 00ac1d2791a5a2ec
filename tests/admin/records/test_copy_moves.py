"""`kraft copy` as a move: offsets, codecs, inherited configs, and records or topics that stand in the way."""

import random
from contextlib import aclosing

import pytest

from kafkawire.compression import Compression
from kraft.admin.operations.groups.listing import describe_group, list_groups
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.records.copying import running
from kraft.admin.operations.records.copying.group_offsets import GroupCopy, plan_groups
from kraft.admin.operations.records.copying.planning import CopyOptions, plan_copy
from kraft.admin.operations.records.copying.topic_configs import FUTURE_LIMIT, NO_LIMIT
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.range_reader import SMALL_FETCH, RangeReader, ReadTrail
from kraft.admin.operations.records.scanning.ranges import resolve_ranges
from kraft.client.admin import Admin
from kraft.client.producing.outbox import ignore, wall_clock_ms
from tests.admin.records.stored import contents, create_placed, fill, numbered, stored
from tests.admin.support import only_kraft
from tests.waiting import until


def of_tomorrow() -> RecordDraft:
    return RecordDraft(b"", b"k", timestamp=wall_clock_ms() + 86_400_000)


async def codecs(target, name: str) -> list[Compression]:
    """The codec of each record of partition 0."""
    resolved = await resolve_ranges(target, RecordQuery(name))
    found = []
    async with aclosing(RangeReader(target, resolved.topic, SMALL_FETCH, ReadTrail())) as reader:
        reader.read(0, resolved.ranges[0])
        while reader.unread:
            for records in [each for part in await reader.poll() for each in part.responses]:
                found += [batch.header.compression for batch, indexes in records.spans() for _ in indexes]
    return found


@only_kraft
async def test_new_offsets_are_said_and_an_old_offset_is_translated(cli, target, name):
    await fill(target, name, numbered(range(3)))
    await cli.run(f"topics truncate {name} --execute")
    copy = f"copy {name} --as {name}-2"
    assert "`kraft mirrors` keeps offsets" in (await cli.run(copy)).stderr
    await cli.run(f"{copy} --execute")
    assert (await cli.run(f"{copy} --translate 0:3")).rows[-1] == "0 3 0"
    for numbers in ([3, 4], [5, 6]):
        await produce_records(target, name, numbered(numbers))
        assert "at new offsets" in (await cli.run(f"{copy} --execute")).stdout
    (copied,) = await stored(target, f"{name}-2")
    for offset in (4, 6, 7):
        (found,) = await cli.run_json(f"{copy} --translate 0:{offset}")
        assert sum(each.offset >= found["destination"] for each in copied) == 7 - offset
    for wrong, status, words in (
        ("0:8", 1, "has reached offset 8"),
        ("0:4 --key k4", 1, "the same filter"),
        ("1:0", 1, "no partition 1"),
        ("4", 2, "like 0:2000"),
        ("0:4,0:5", 2, "twice"),
        ("0:4 --follow", 2, "excludes"),
    ):
        assert words in (await cli.run(f"{copy} --translate {wrong}", status=status)).stderr


async def test_each_record_keeps_its_codec_unless_a_codec_is_chosen(cli, target, name, tmp_path):
    await fill(target, name)
    written = [*Compression, Compression.NONE]
    for codec in written:
        async with target.with_settings(compression_type=codec.name.lower()) as writer:
            await produce_records(writer, name, [RecordDraft(bytes(500))])
    file = tmp_path / "client.properties"
    file.write_text("compression.type=lz4\n")
    for copy, flags, expected in (
        (f"{name}-2", "", written),
        (f"{name}-3", "--compression none", [Compression.NONE] * 6),
        (f"{name}-4", f"--to {target.address} --to-config {file}", [Compression.LZ4] * 6),
    ):
        await cli.run(f"copy {name} --as {copy} --execute {flags}")
        assert await codecs(target, copy) == expected
    assert "not a codec" in (await cli.run(f"copy {name} --compression rar", status=2)).stderr


async def test_inherited_settings_come_along(own_cluster, cli, target, name):
    source, _ = await own_cluster(
        log_message_timestamp_after_max_ms=str(NO_LIMIT),
        min_insync_replicas="2",
        log_cleaner_delete_retention_ms="123456789",
    )
    await fill(source, name, [of_tomorrow()], cleanup_policy="compact")
    await cli.run(f"copy {name} -b {source.address} --to {target.address} --replication-factor 3 --execute")
    assert await contents(target, name) == await contents(source, name)
    expected = {FUTURE_LIMIT: str(NO_LIMIT), "min.insync.replicas": "2", "delete.retention.ms": "123456789"}
    assert expected.items() <= (await Admin(target.cluster).topic_configs(name)).items()


@only_kraft
async def test_records_that_are_older_than_their_topics_rules_do_not_stop_the_copy(cli, target, name):
    drafts = [RecordDraft(b"no key"), RecordDraft(random.Random(0).randbytes(9000), b"large"), of_tomorrow()]
    await fill(target, name, drafts, message_timestamp_after_max_ms=str(NO_LIMIT))
    rules = {"cleanup.policy": "compact", "max.message.bytes": "5000", FUTURE_LIMIT: "3600000"}
    await cli.run(f"configs set --topic {name} --execute --yes", *map("=".join, rules.items()))
    output = await cli.run(f"copy {name} --as {name}-2 --execute")
    assert "1 without a key left out" in output.stdout
    assert "offset 0 of partition 0" in output.stderr
    assert await contents(target, f"{name}-2") == [(await contents(target, name))[0][1:]]
    assert rules.items() <= (await Admin(target.cluster).topic_configs(f"{name}-2")).items()


@only_kraft
async def test_failed_topics_stop_neither_the_other_topics_nor_their_groups(cli, target, name):
    topics = [f"{name}-{each}" for each in "abc"]
    taken, strict, sound = topics
    for each in topics:
        await fill(target, each, [RecordDraft(bytes(9000))])
    await fill(target, f"{taken}2", numbered([0]))
    await fill(target, f"{strict}2", max_message_bytes="5000")
    await commit_offsets(target, name, {(each, 0): 1 for each in topics})
    output = await cli.run(f"copy --as {{topic}}2 --group {name} --execute", *topics, status=1)
    for words in ("--append", "max.message.bytes of the destination", "2 topics failed"):
        assert words in output.stderr
    assert await contents(target, f"{sound}2") == await contents(target, sound)
    assert [each.topic for each in (await describe_group(target, name)).offsets] == [*topics, f"{sound}2"]


@pytest.mark.long
async def test_unknown_details_of_a_group_are_no_reason_to_refuse(own_cluster):
    target, nodes = await own_cluster(2)
    for topic, broker in (("__consumer_offsets", 1), ("a", 1), ("offline", 2)):
        await create_placed(target, topic, [broker])
    await commit_offsets(target, "g", {("a", 0): 0, ("offline", 0): 0})
    await nodes.stop(nodes.plan.nodes[1])
    await until(lambda: list_groups(target), lambda listed: listed.gaps == ("a partition has no leader",))
    assert await plan_groups(target, ["a"], None) == ((GroupCopy("g", {"a": {0: 0}}),), ())


@only_kraft
async def test_the_notes_of_a_run_have_a_limit(target, monkeypatch):
    monkeypatch.setattr(running, "MAX_NOTES", 2)
    run = running.CopyRun(target, target, await plan_copy(target, target, {}, CopyOptions()), ignore)
    run.note(*"aabcd")
    assert run.report.notes == ("a", "b", "further warnings are left out")
