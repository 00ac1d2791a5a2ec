"""`kraft topics`, on both kinds of cluster."""

import json

import pytest
import yaml

from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics import changes, removal
from tests.admin.support import CommandRunner


async def fill(target: Target, name: str, *counts: int, **configs: str) -> None:
    """Create a topic with `counts` records in its partitions. Record n has the time of n seconds."""
    settings = {"retention.ms": "-1", **configs}
    await changes.create_topic(target, name, partitions=len(counts), replication_factor=2, configs=settings)
    for partition, records in enumerate(counts):
        for number in range(records):
            await target.client.topic(name).send(
                b"v" * 100, key=b"k", partition=partition, timestamp=number * 1000
            )


def starts(described: dict) -> list[int]:
    return [each["start_offset"] for each in described["partitions"]]


def test_a_pipe_gets_the_released_lines_uncut(cli: CommandRunner, name: str) -> None:
    name = name.ljust(249, "t")
    created = cli("topics create --partitions 1 --replication-factor 1 --config retention.ms=1000", name)
    assert created.stdout == f"created {name}\n"
    names = cli("topics list").stdout.splitlines()
    assert name in names
    assert "__consumer_offsets" not in names
    assert "__consumer_offsets" in cli("topics list --internal").stdout.splitlines()
    title, config, header, row = cli("topics describe", name).stdout.splitlines()
    assert (title, config) == (f"{name}  1 partition", "  retention.ms=1000")
    assert " ".join(header.split()) == "topic partition leader epoch replicas in sync"
    leader = row.split()[2]
    assert row.split() == [name, "0", leader, "0", leader, leader]
    assert cli("topics delete", name).stdout == f"deleted {name}\n"


def test_each_broker_knows_a_change_when_the_command_ends(
    cli: CommandRunner, bootstrap: str, name: str
) -> None:
    for command, expected in (("create -p 1", [1]), ("alter -p 3", [3]), ("delete", [])):
        cli(f"topics {command}", name)
        for address in bootstrap.split(","):
            assert [
                each["partitions"] for each in cli.json("topics list", name, "-b", address)["topics"]
            ] == expected


async def test_a_list_has_sizes_rates_and_leaders_in_every_format(
    cli: CommandRunner, target: Target, name: str
) -> None:
    await fill(target, f"{name}-a", 1)
    await fill(target, f"{name}-b", 3, 0, 2)
    future = target.client.runtime.clock_ms() + 1_800_000
    await target.client.topic(f"{name}-a").send(b"recent", timestamp=future)
    shown = {
        form: (await cli.run(f"topics list {name}* --sort size -o", form)).stdout
        for form in ("json", "yaml", "name", "table")
    }
    large, small = json.loads(shown["json"])["topics"]
    assert (large["records"], large["rate"], small["rate"]) == (5, 0, 1 / 60)
    assert large["disk_size"] == 2 * large["size"] > 1000
    assert sum(large["leaders"].values()) == 3
    assert yaml.safe_load(shown["yaml"]) == json.loads(shown["json"])
    assert shown["name"] == f"{name}-b\n{name}-a\n"
    assert shown["table"].splitlines()[1].split()[:4] == [f"{name}-b", "3", "2", "<=5"]
    assert (
        "3 partitions, 2 replicas, at most 5 records"
        in (await cli.run(f"topics describe {name}-b -o table")).stdout
    )


def test_the_error_for_an_unknown_topic_suggests_the_nearest_name(cli: CommandRunner, name: str) -> None:
    cli("topics create", name)
    for command in ("describe", "alter -p 9", "truncate", f"delete {name}"):
        (line,) = cli(f"topics {command}", f"{name}x", status=1).stderr.splitlines()
        assert line.endswith(f"Did you mean '{name}'?")
    assert cli("topics delete --if-exists", f"{name}x", name, name).stdout == f"deleted {name}\n"


def test_an_existing_topic_is_kept(cli: CommandRunner, name: str) -> None:
    first = cli.json("topics create -p 2 -r 3", name)
    assert first == {"name": name, "partitions": 2, "replication_factor": 3, "created": True}
    assert "Choose another name" in cli("topics create", name, status=1).stderr
    assert cli.json("topics create -p 5 --if-not-exists", name) == first | {"created": False}


def test_several_topics_are_altered_together_or_not_at_all(cli: CommandRunner, name: str) -> None:
    names = (f"{name}-a", f"{name}-b")
    cli("topics create -p 1", *names)
    cli("topics alter -p 2", *names, f"{name}-absent", status=1)
    assert [plan["partitions_before"] for plan in cli.json("topics alter -p 2 --yes", *names)] == [1, 1]


def test_a_refused_or_previewed_alteration_changes_nothing(cli: CommandRunner, name: str) -> None:
    cli("topics create -p 2 -c retention.ms=5000", name)
    assert "partitions: 2 -> 4" in cli("topics alter -p 4 -c retention.ms=1 --dry-run", name).stdout
    assert "from 2 to 1" in cli("topics alter -p 1 -c retention.ms=1", name, status=2).stderr
    cli("topics alter -p 4 -c cleanup.policy=never", name, status=1)
    cli("topics alter", name, status=2)
    described = cli.json("topics describe", name)
    assert (len(described["partitions"]), described["configs"]) == (2, {"retention.ms": "5000"})


def test_configs_are_set_and_unset(cli: CommandRunner, name: str) -> None:
    cli("topics create -c retention.ms=5000", name)
    assert "Did you mean 'retention.ms'?" in cli("topics alter --unset retension.ms", name, status=2).stderr
    altered = cli("topics alter --unset retention.ms -c cleanup.policy=compact,delete", name)
    assert "retention.ms: 5000 -> 604800000 (inherited)" in altered.stdout
    assert cli.json("topics describe", name)["configs"] == {"cleanup.policy": "compact,delete"}


async def test_truncation_shows_a_preview_until_it_is_executed(
    cli: CommandRunner, target: Target, name: str
) -> None:
    await fill(target, name, 5, 1, 4)
    assert "Add --execute to delete at most 10 records" in (await cli.run("topics truncate", name)).stderr
    for flags, expected in (
        ("--before-offset 1 -p 2", [0, 0, 1]),
        ("--before 1970-01-01T00:00:02Z", [2, 1, 2]),
        ("--before-offset 1", [2, 1, 2]),
        ("", [5, 1, 4]),
    ):
        await cli.run(f"topics truncate {name} {flags} --execute")
        assert starts(await cli.run_json("topics describe", name)) == expected


async def test_a_wrong_truncation_says_what_to_do(cli: CommandRunner, target: Target, name: str) -> None:
    await fill(target, name, 1, **{"cleanup.policy": "compact"})
    for words, status, advice in (
        (name, 1, "Set cleanup.policy=compact,delete first."),
        (f"{name} -p 7", 1, "Choose from 0 to 0."),
        (f"{name} --before soon", 2, "Write it like '2h ago'"),
        (f"{name} --before now --before-offset 1", 2, "Give only one"),
        (f"{name} --before-offset 2", 2, "partition 0 ends at offset 1"),
        (f"{name} --before 2999-01-01", 2, "is in the future"),
        ("__consumer_offsets", 2, "Use `kraft groups`"),
    ):
        assert advice in (await cli.run(f"topics truncate --execute {words}", status=status)).stderr


async def test_a_late_refusal_names_the_truncated_partitions(cli, target, name):
    await fill(target, name, 1)
    plan = await removal.plan_truncation(target, name)
    await cli.run("topics alter -c cleanup.policy=compact", name)
    with pytest.raises(OperationError, match=r"only compacted.* Truncated partitions: none"):
        await removal.apply_truncation(target, plan)


async def test_a_plan_spares_a_later_topic_of_the_same_name(target: Target, name: str) -> None:
    await fill(target, name, 1)
    deletion = await removal.plan_topic_deletion(target, name)
    plans = {
        removal.apply_topic_deletion: deletion,
        removal.apply_truncation: await removal.plan_truncation(target, name),
        changes.apply_topic_change: await changes.plan_topic_change(target, name, partitions=2),
    }
    await removal.apply_topic_deletion(target, deletion)
    await changes.create_topic(target, name)
    for apply, plan in plans.items():
        with pytest.raises(OperationError, match="recreated after the preview"):
            await apply(target, plan)


def test_a_name_that_is_no_text_is_not_blamed_on_the_servers(cli: CommandRunner) -> None:
    assert (
        "'utf-8' codec can't encode character '\\udcff'" in cli("topics describe", "\udcff", status=2).stderr
    )


def test_text_that_no_request_can_hold_is_not_blamed_on_the_servers(cli: CommandRunner, name: str) -> None:
    for command in ("describe", "create", f"create {name} -c"):
        error = cli(f"topics {command}", "k=" + "v" * 40_000, status=1).stderr
        assert "is too long" in error
        assert len(error) < 500


def test_a_wrong_config_value_has_the_released_status(cli: CommandRunner, name: str) -> None:
    for config in ("retention.ms=5x", "retention.ms=6m", "retention.bytes=5x", "retention.ms=x"):
        cli("topics create", name, "--config", config, status=1)


async def test_no_plan_deletes_or_grows_an_internal_topic(target: Target) -> None:
    with pytest.raises(OperationError, match="is an internal topic"):
        await removal.plan_topic_deletion(target, "__consumer_offsets")
    with pytest.raises(OperationError, match="is an internal topic"):
        await changes.plan_topic_change(target, "__consumer_offsets", partitions=99)


async def test_a_deleted_late_record_does_not_make_newer_records_look_old(
    cli: CommandRunner, target: Target, name: str, kind: str
) -> None:
    await fill(target, name, 0, **{"segment.ms": "60000"})
    for timestamp in (9000, 1000, 900_000, 901_000):  # the third record begins a segment
        await target.client.topic(name).send(b"v", timestamp=timestamp)
    await cli.run("topics truncate --before-offset 1 --execute", name)
    status, start = (0, 2) if kind == "kraft" else (1, 1)
    found = await cli.run("consume --from 1970-01-01T00:00:05Z --exit", name, status=status)
    assert found.rows == ([] if status else ["v", "v"])
    await cli.run(f"copy {name} --as {name}-2 --until 1970-01-01T00:00:05Z", status=status)
    await cli.run(f"groups reset {name} --to 1970-01-01T00:00:05Z --topic", name, status=status)
    await cli.run("topics truncate --before 1970-01-01T00:00:05Z --execute", name, status=status)
    assert starts(await cli.run_json("topics describe", name)) == [start]
    await cli.run("topics truncate --before 1970-01-01T00:15:02Z --execute", name)
    assert starts(await cli.run_json("topics describe", name)) == [4]
