"""`kraft groups`: listing, members and deletion."""

import re

import pytest

from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.groups import removal
from kraft.admin.operations.groups.offsets import commit_offsets
from tests.admin.commands.clients.scenes import fill_topic, join_classic, join_consumer


async def test_list_shows_lag_and_filters_and_sorts(cli, target, topic, group):
    slow = f"{topic}-slow"
    await commit_offsets(target, slow, {(topic, 0): 0, (topic, 1): 10})
    await join_classic(target, slow, topic)
    listed = await cli.run(f"groups list --topic {topic} --sort lag --observe 0")
    assert [re.sub(r" \d+d(\d+h)?$", " AGE", row) for row in listed.rows] == [
        "group type state members lag topics lag time",
        f"{slow} classic Stable 1 10 {topic} AGE",
        f"{group} classic Empty 0 9 {topic} AGE",
    ]
    for flags, expected in {"": [group, slow], "--state Empty": [group], "--type share": []}.items():
        assert (await cli.run(f"groups list {topic}* -o name {flags}")).rows == expected


@pytest.mark.parametrize(("group_type", "join"), [("classic", join_classic), ("consumer", join_consumer)])
async def test_a_dead_member_is_shown_and_blocks_changes_until_it_is_removed(
    cli, target, topic, group, group_type, join, is_kafka_3
):
    if is_kafka_3 and group_type == "consumer":
        pytest.skip("KIP-848 needs Kafka 4")
    await join(target, group, topic)
    rows = (await cli.run("groups describe --observe 0", group)).rows
    assert {f"type {group_type}", "lag 9"} <= set(rows)
    assert any(re.fullmatch(rf"{topic} 1 7 10 3 worker-1@127.0.0.1 0 \d+d(\d+h)?", row) for row in rows)
    assert rows[-1].endswith(f" worker-1 kraft-admin 127.0.0.1 {topic}:0,1")
    assert "has members" in (await cli.run("groups reset --to end", group)).stderr
    for line in (f"reset {group} --to end --execute", f"delete {group}", f"delete-offsets {group} {topic}"):
        assert "Stop the group's consumers" in (await cli.run(f"groups {line}", status=1)).stderr
    assert "'worker-1'?" in (await cli.run("groups remove-member", group, "worker1", status=1)).stderr

    await cli.run("groups remove-member", group, "worker-1")
    described = await cli.run_json("groups reset --to end --execute", group)
    assert described["skipped"] == 9
    described = await cli.run_json("groups describe", group)
    assert (described["state"], described["members"], described["lag"]) == ("Empty", [], 0)


@pytest.mark.parametrize("protocol_type", ["consumer", "connect"])
async def test_a_member_with_an_unreadable_assignment_has_no_partitions(cli, target, name, protocol_type):
    await join_classic(target, name, name, protocol_type, assignment=b"\x00\x01{broken")
    described = await cli.run_json("groups describe", name)
    assert (described["members"][0]["assignment"], described["lag"]) == ({}, None)
    await cli.run("groups remove-member", name, status=2)
    removed = await cli.run("groups remove-member --all -o name", name)
    assert removed.rows == [described["members"][0]["member_id"]]


def test_no_group_is_deleted_if_a_name_is_wrong(cli, group):
    assert f"Did you mean '{group}'?" in cli("groups delete", group, f"{group}s", status=1).stderr
    assert cli("groups delete", group, group).rows == [f"deleted group {group}"]
    assert "does not exist" in cli("groups describe", group, status=1).stderr


async def test_a_deletion_that_succeeds_in_part_says_so(target, topic, group):
    await commit_offsets(target, topic, {(topic, 0): 1})
    plan = await removal.plan_group_deletion(target, [topic, group])
    await join_classic(target, group, topic)
    with pytest.raises(OperationError, match=f"{group}.*NON_EMPTY_GROUP.*1 of 2 groups were deleted"):
        await removal.apply_group_deletion(target, plan)


async def test_an_active_group_loses_its_offsets_in_a_topic_that_it_has_left(cli, target, topic, group):
    await fill_topic(target, f"{topic}-next")
    await join_classic(target, group, f"{topic}-next")
    await cli.run("groups delete-offsets", group, topic)
    assert (await cli.run_json("groups describe", group))["topics"] == [f"{topic}-next"]
    assert "has no offsets" in (await cli.run("groups delete-offsets", group, topic, status=1)).stderr


def test_terminal_escapes_in_a_group_id_stay_text(cli, topic):
    odd = f"{topic}\x1b[2J{{0}}\n"
    for line in (f"reset --topic {topic} --to end --execute", "describe", "delete"):
        assert rf"{topic}\x1b[2J{{0}}\n" in cli(f"groups {line}", odd).stdout


def test_an_id_beyond_the_limit_of_the_protocol_gives_one_line(cli):
    refused = cli("groups describe", "g" * 40_000, status=2)
    assert len(refused.stderr.splitlines()) == 1


async def test_a_protected_cluster_asks_before_each_change(protected_cli, target, topic, group):
    await join_classic(target, topic, topic)
    await protected_cli.run("groups reset --to end", group)
    for line in (
        f"reset {group} --to end --execute",
        f"delete {group}",
        f"delete-offsets {group} {topic}",
        f"remove-member {topic} --all",
    ):
        await protected_cli.run(f"groups {line}", status=7)
    groups = (await protected_cli.run_json("groups list", f"{topic}*"))["groups"]
    assert [(each["state"], each["lag"]) for each in groups] == [("Stable", None), ("Empty", 9)]


@pytest.mark.usefixtures("group")
def test_the_cleanup_of_the_offsets_topic_changes_only_by_force(cli):
    flags = "--topic __consumer_offsets --dry-run"
    for change in ("set cleanup.policy=delete", "unset cleanup.policy", "set retention.ms=1"):
        assert "--force" in cli(f"configs {change} {flags}", status=2).stderr
    cli("topics alter __consumer_offsets --config cleanup.policy=compact", status=2)
    cli(f"configs set cleanup.policy=compact --force {flags}")
    cli(f"configs set segment.ms=1d {flags}")
