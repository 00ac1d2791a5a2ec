"""`kraft groups reset`."""

import pytest

from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.groups.reset import apply_reset, plan_reset
from kraft.admin.operations.groups.reset_goals import ToOffset
from kraft.admin.operations.units import format_time
from tests.admin.commands.clients.scenes import FIRST_TIME, join_classic


def committed(cli, group: str) -> list[int]:
    return [each["committed"] for each in cli.json("groups describe", group)["offsets"]]


def test_a_reset_is_a_preview_until_execute(cli, topic, group):
    preview = cli("groups reset --to 5", group)
    assert preview.rows[1:] == [
        f"{topic} 0 4 5 5 skips 1",
        f"{topic} 1 7 5 5 reads 2 again",
        f"would reset group {group}: 2 offsets to read again, 1 to skip",
    ]
    assert "--execute" in preview.stderr
    assert committed(cli, group) == [4, 7]
    cli(f"groups reset --to 5 --topic {topic}:1 --execute", group)
    assert committed(cli, group) == [4, 5]


def test_each_goal_gives_offsets_inside_the_log(cli, topic, group):
    cli("topics truncate --before-offset 2 --execute", topic)
    for goal, offsets, is_clamped in (
        ("--to beginning", [2, 2], False),
        ("--to end", [10, 10], False),
        ("--to 99", [10, 10], True),
        ("--to 2023-11-14T22:13:22.5Z", [3, 3], False),
        ("--to '2h ago'", [10, 10], False),
        ("--shift-by -3", [2, 4], True),
        ("--shift-by 0", [4, 7], False),
    ):
        plan = cli.json(f"groups reset {group} {goal}")
        assert ([each["new"] for each in plan["changes"]], bool(plan["warnings"])) == (offsets, is_clamped), (
            goal
        )


def test_offsets_come_back_from_a_file_and_go_to_another_group(cli, topic, group, tmp_path):
    saved = tmp_path / "saved.json"
    saved.write_text(cli("groups describe -o json", group).stdout)
    cli("groups delete", group)
    assert "does not exist" in cli("groups reset --execute", group, "--to-file", saved).stderr
    cli("groups reset --execute", topic, "--to-group", group)
    assert committed(cli, topic) == [4, 7]


def test_a_shift_needs_an_offset_in_each_partition_with_records(cli, topic):
    cli(f"groups reset {topic} --topic {topic}:0 --to 1 --execute")
    refusal = cli(f"groups reset {topic} --shift-by 2 --execute", status=2).stderr
    assert f"no offset to shift in {topic}-1" in refusal
    cli(f"groups reset {topic} --topic {topic}:0 --shift-by 2 --execute")
    assert committed(cli, topic) == [3, None]


def test_lag_and_reset_cover_the_partitions_without_an_offset(cli, topic):
    cli(f"groups reset {topic} --topic {topic}:0 --to 1 --execute")
    described = cli.json("groups describe", topic)
    assert (described["lag"], described["note"]) == (19, "no offset in 1 partition")
    assert [group["lag"] for group in cli.json("groups list", topic)["groups"]] == [19]
    *_, summary = cli(f"groups reset {topic} --to @{FIRST_TIME // 1000 + 8} --execute").rows
    assert summary == (
        f"reset group {topic} to {format_time(FIRST_TIME + 8000)}: "
        "0 offsets to read again, 7 to skip, 2 to read and 8 to skip in partitions without an offset"
    )
    assert committed(cli, topic) == [8, 8]


def test_saved_offsets_of_a_deleted_topic_are_not_passed_over(cli, topic, group, tmp_path):
    saved = tmp_path / "saved.json"
    saved.write_text(cli("groups describe -o json", group).stdout.replace('"partition": 1', '"partition": 9'))
    assert (
        f"{topic}-9, which does not exist" in cli("groups reset", group, "--to-file", saved, status=1).stderr
    )


def test_mistakes_give_one_line_and_change_nothing(cli, topic, group):
    for words, status, message in (
        (group, 2, "exactly one target"),
        (f"{group} --to end --shift-by 0", 2, "exactly one target"),
        (f"{group} --to soon", 2, "'2h ago'"),
        (f"{group} --to end --topic {topic}:", 2, "orders:0,2"),
        (f"{group} --to end --topic {topic}:2", 1, "no partition 2"),
        (f"{group} --to end --topic {topic}x", 1, f"'{topic}'?"),
        (f"{group} --to-file '{__file__}'", 2, "does not describe a group"),
        (f"{group}x --to end", 1, f"'{group}'?"),
        (f"'' --to end --topic {topic}", 2, "empty"),
    ):
        (line,) = cli(f"groups reset --execute {words}", status=status).stderr.splitlines()
        assert message in line
    assert committed(cli, group) == [4, 7]


async def test_a_plan_is_stale_after_a_commit(target, topic, group):
    plan = await plan_reset(target, group, ToOffset(0))
    await commit_offsets(target, group, {(topic, 0): 5})
    with pytest.raises(OperationError, match="changed since the preview"):
        await apply_reset(target, plan)


async def test_a_plan_is_stale_after_its_topic_was_recreated(cli, target, topic):
    plan = await plan_reset(target, topic, ToOffset(9), [topic])
    await cli.run("topics delete", topic)
    await cli.run("topics create --partitions 2", topic)
    with pytest.raises(OperationError, match="changed since the preview"):
        await apply_reset(target, plan)


async def test_a_refused_commit_counts_the_offsets_that_were_written(target, topic, group):
    with pytest.raises(OperationError, match=f"{topic}-9; 1 of 2 changes took effect"):
        await commit_offsets(target, group, {(topic, 0): 1, (topic, 9): 1})
    await join_classic(target, group, topic)
    with pytest.raises(OperationError, match=r"0 of 1 changes took effect\. Stop the group's consumers"):
        await commit_offsets(target, group, {(topic, 0): 2})


@pytest.mark.parametrize("number", [FIRST_TIME, FIRST_TIME // 1000])
def test_a_unix_time_in_place_of_an_offset_skips_nothing(cli, group, number):
    assert f"@{FIRST_TIME}" in cli("groups reset --execute", group, "--to", number, status=2).stderr
    assert committed(cli, group) == [4, 7]


def test_an_undo_skips_nothing_in_a_partition_that_had_no_offset(cli, topic, tmp_path):
    cli(f"groups reset {topic} --topic {topic}:0 --to 1 --execute")
    saved = tmp_path / "saved.json"
    saved.write_text(cli("groups describe -o json", topic).stdout)
    for choice in ("", f"--topic {topic}"):
        cli(f"groups reset {topic} --to end --execute")
        undo = cli(f"groups reset {topic} {choice} --execute --to-file", saved)
        assert committed(cli, topic) == [1, 0]
        assert "1 of 2 partitions have no saved offset" in undo.stderr
