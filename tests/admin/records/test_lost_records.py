"""Topics that lose records during a read or between two copies, by retention or an unclean election."""

from contextlib import aclosing

import pytest
from msgspec.structs import replace

from kafkawire.private.copy_journal import JOURNAL_TOPIC
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.records.copying.planning import CopyOptions, plan_copy
from kraft.admin.operations.records.copying.running import apply_copy
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.replay.planning import plan_replay
from kraft.admin.operations.records.replay.running import apply_replay
from kraft.admin.operations.records.search import search_records
from kraft.admin.operations.topics.lookup import require_topic
from tests.admin.records.stored import EPOCH, contents, create_placed, fill, numbered
from tests.waiting import until


async def test_records_that_are_deleted_during_a_search_make_it_fail(cli, target, name):
    await fill(target, name, numbered(range(3)))
    async with aclosing(search_records(target, RecordQuery(name))) as steps:
        await anext(steps)
        await cli.run(f"topics truncate {name} --execute")
        with pytest.raises(OperationError, match=f"offsets 0 to 2 of {name}-0 were deleted before they were"):
            [step async for step in steps]


async def test_a_replay_fails_if_previewed_records_have_vanished(target, name):
    await fill(target, name, numbered([0]))
    plan = replace(await plan_replay(target, RecordQuery(name), name), count=2)
    with pytest.raises(OperationError, match="only 1 of the 2 previewed records are left; 1 record written"):
        await apply_replay(target, plan)


async def test_a_copy_reports_deleted_records_of_a_partition_that_was_empty(cli, target, name):
    await fill(target, name, numbered([0], 2), 2)
    copy = f"copy {name} --as {name}-2 --execute"
    await cli.run(copy)
    await produce_records(target, name, numbered([1, 3], 2))
    await cli.run(f"topics truncate {name} --execute")
    await produce_records(target, name, numbered([5], 2))
    (note,) = (await cli.run_json(copy))["notes"]
    assert "offsets 0 to 1 of partition 1 are not copied" in note


async def test_a_copy_does_not_pass_records_that_its_filter_cannot_decode(cli, target, name):
    await fill(target, name, [RecordDraft(b"\0\0\0\0\1\xff"), *numbered([1])])
    copy = f"copy {name} --as {name}-2 --field odd=1 --execute"
    assert "--skip-undecodable" in (await cli.run(copy, status=1)).stderr
    output = await cli.run(f"{copy} --skip-undecodable")
    assert "the filter may miss records" in output.stderr
    assert "1 record copied" in output.stdout


@pytest.mark.parametrize(
    "stray",
    [f"produce {JOURNAL_TOPIC} x", f"replay {JOURNAL_TOPIC} --to {JOURNAL_TOPIC} --limit 1 --execute"],
)
async def test_other_records_in_the_journal_neither_stop_nor_repeat_a_copy(own_cluster, offline_cli, stray):
    target, _ = await own_cluster()
    await fill(target, "a", numbered([0]))
    for line in ("copy a --as b --execute", stray, "copy a --as b --execute"):
        await offline_cli.run(f"{line} -b {target.address} --timeout {target.timeout}")
    assert await contents(target, "b") == await contents(target, "a")


async def test_a_replay_warns_of_a_compacted_destination(cli, target, name):
    await fill(target, name, numbered([0]), cleanup_policy="compact")
    await fill(target, f"{name}-2")
    assert "is compacted" in (await cli.run(f"replay {name} --to {name}")).stderr
    assert "is compacted" not in (await cli.run(f"replay {name} --to {name}-2")).stderr


@pytest.fixture
async def diverging(own_cluster):
    """A target whose topic `a` has k0 to k2, and a function that replaces k1 and k2 by k7 to k9."""
    target, nodes = await own_cluster(
        3, unclean_leader_election_enable="true", min_insync_replicas="1", log_retention_ms="-1"
    )
    _, leader, follower = nodes.plan.nodes

    async def is_alone(node_id: int) -> bool:
        (partition,) = (await require_topic(target, "a")).partitions
        return (partition.leader, *partition.isr) == (node_id, node_id)

    async def diverge() -> None:
        await nodes.stop(leader)
        await nodes.start([follower])
        await until(lambda: is_alone(3))
        await produce_records(target, "a", numbered([7, 8, 9]))

    await create_placed(target, "a", [2, 3])
    await produce_records(target, "a", numbered([0]))
    await nodes.stop(follower)
    await until(lambda: is_alone(2))
    await produce_records(target, "a", numbered([1, 2]))
    return target, diverge


@pytest.mark.long
async def test_a_tail_shows_the_records_of_an_unclean_leader(diverging):
    target, diverge = diverging
    keys = []
    async with aclosing(search_records(target, RecordQuery("a", follow=True))) as steps:
        while not (step := await anext(steps)).following:
            keys += [each.key.text for each in step.records]
        await diverge()
        while "k9" not in keys:
            step = await anext(steps)
            keys += [each.key.text for each in step.records]
    assert keys == ["k0", "k1", "k2", "k7", "k8", "k9"]
    assert "a-0 has lost records" in step.notes[0]


@pytest.mark.long
async def test_a_copy_does_not_continue_behind_the_records_of_an_unclean_leader(diverging, target, name):
    source, diverge = diverging
    queries = {name: RecordQuery("a")}
    await apply_copy(source, target, await plan_copy(source, target, queries, CopyOptions()))
    await diverge()
    with pytest.raises(OperationError, match="a-0 has lost the copied records from offset 1 on"):
        await plan_copy(source, target, queries, CopyOptions())


@pytest.mark.long
async def test_a_copy_does_not_continue_in_a_destination_that_has_lost_records(diverging, target, name):
    receiver, diverge = diverging
    await fill(target, name, numbered(range(3)))
    await create_placed(receiver, JOURNAL_TOPIC, [1])
    queries = {"a": RecordQuery(name)}
    options = CopyOptions(append=True, transactions=False)
    await apply_copy(target, receiver, await plan_copy(target, receiver, queries, options))
    await diverge()
    with pytest.raises(OperationError, match="the destination a-0 has lost copied records"):
        await plan_copy(target, receiver, queries, options)


async def test_a_copy_warns_of_an_emptied_destination(cli, target, name):
    await fill(target, name, numbered([0]))
    copy = f"copy {name} --as {name}-2"
    await cli.run(f"{copy} --execute")
    await cli.run(f"topics truncate {name}-2 --execute")
    assert "are not copied again" in (await cli.run(copy)).stderr
    await cli.run(f"topics truncate {name} --execute")
    assert "are not copied again" not in (await cli.run(copy)).stderr


async def test_a_copy_warns_of_tombstones_that_it_may_miss(cli, target, name):
    await fill(target, name, numbered([0]), cleanup_policy="compact", delete_retention_ms="0")
    copy = f"copy {name} --as {name}-2"
    assert "the filter leaves out tombstones" in (await cli.run(f"{copy} --field odd=0")).stderr
    assert "tombstones" not in (await cli.run(f"{copy} --execute")).stderr
    await produce_records(target, name, numbered([1]))
    assert "tombstones may have expired" in (await cli.run(copy)).stderr


async def test_a_start_time_that_has_moved_on_skips_no_records(cli, target, name):
    await fill(target, name, numbered(range(3), 2), 2)
    copy = f"copy {name} --as {name}-2 --execute --from"
    await cli.run(f"{copy} @{EPOCH + 2000}")
    await produce_records(target, name, numbered(range(3, 6), 2))
    report = await cli.run_json(f"{copy} @{EPOCH + 5000}")
    assert await contents(target, f"{name}-2") == [each[1:] for each in await contents(target, name)]
    assert report["notes"] == []


@pytest.mark.parametrize(("first", "second"), [("end", "end"), (f"@{EPOCH + 1}", f"@{EPOCH + 5000}")])
async def test_a_copy_continues_behind_a_first_run_without_records(cli, target, name, first, second):
    await fill(target, name, numbered([0]))
    copy = f"copy {name} --as {name}-2 --execute --from"
    await cli.run(copy, first)
    await produce_records(target, name, numbered([1]))
    await cli.run(copy, second)
    assert await contents(target, f"{name}-2") == [each[1:] for each in await contents(target, name)]
