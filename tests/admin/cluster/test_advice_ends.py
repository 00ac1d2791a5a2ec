"""Follows the advice of the doctor and of the commands, word for word, until nothing is left to do."""

import re
from pathlib import Path
from typing import Any

import pytest

from kraft.admin.operations.cluster import autopilot
from tests.admin.cluster.conftest import OwnCluster
from tests.admin.support import CommandRunner
from tests.waiting import until

pytestmark = pytest.mark.cluster

PILOTED = {"autopilot.enable": "true", "autopilot.stabilization.ms": "0"}


def commands(text: str) -> list[str]:
    return re.findall(r"`kraft ([^`]+)`", " ".join(text.split()))


async def findings(cli: CommandRunner) -> dict[str, Any]:
    report = await cli.run_json("doctor --observe 0", status=None)
    return {each["rule"]: each for each in report["findings"]}


async def finding(cli: CommandRunner, rule: str) -> Any:
    return (await until(lambda: findings(cli), lambda found: rule in found))[rule]


async def until_gone(cli: CommandRunner, *rules: str) -> None:
    await until(lambda: findings(cli), lambda found: found.keys().isdisjoint(rules))


@pytest.mark.parametrize("is_forced", [False, True])
async def test_the_only_replica_is_lost_for_good(
    own: OwnCluster, offline_cli: CommandRunner, monkeypatch: pytest.MonkeyPatch, is_forced: bool
) -> None:
    cli = offline_cli
    monkeypatch.setattr(autopilot, "STUCK_POLLS", 2)
    await own.start({1: {}, 2: {}})
    await cli.run("topics create one --partitions 2 --replication-factor 1")
    await own.stop(2)
    (drain,) = commands((await finding(cli, "broker-down"))["advice"])
    steps = commands((await cli.run(drain, 2, status=1)).stderr)[:2]
    assert steps == ["reassign plan --drain 2 --execute", "elect --unclean --execute"]
    refused = await cli.run("elect --unclean --execute", status=1)
    assert commands(refused.stderr.replace("BROKER", "2")) == steps
    if is_forced:
        await cli.run("brokers unregister 2 --force --execute --yes")
        assert commands((await finding(cli, "offline"))["advice"]) == steps

    assert steps[1] in commands((await cli.run(steps[0], "--yes")).stderr)
    await cli.run(steps[1], "--yes")
    await cli.run("produce one --partition 0", input="a\n")
    await cli.run("produce one --partition 1", input="b\n")
    if not is_forced:
        (last,) = commands((await cli.run("brokers drain 2")).stdout)
        await cli.run(last, "--yes")
    await until_gone(cli, "offline", "broker-down")


async def test_a_topic_that_got_more_replicas_returns_to_the_autopilot(
    own: OwnCluster, offline_cli: CommandRunner
) -> None:
    cli = offline_cli
    await own.start({1: PILOTED, 2: {}})
    await cli.run("topics create one --partitions 1 --replication-factor 1")
    found = await finding(cli, "one-replica")
    assert commands(found["advice"]) == ["autopilot release"]
    moved = await cli.run(found["command"].removeprefix("kraft "), "--execute", "--yes")
    assert "autopilot release one" in commands(moved.stderr)
    assert (await cli.run("autopilot release one --dry-run")).rows == ["would release topic one"]
    await cli.run("autopilot release one")
    await own.start({3: {}})
    assert (await cli.run("brokers drain 2")).stdout.startswith("Broker 2 is empty.")
    await until_gone(cli, "one-replica")


async def test_the_removal_of_a_voter_names_what_the_autopilot_does_next(
    own: OwnCluster, offline_cli: CommandRunner
) -> None:
    cli = offline_cli

    async def until_voters(count: int) -> None:
        async def has_them() -> bool:
            return len((await cli.run_json("quorum", status=None))["voters"]) == count

        await until(has_them)

    await own.start({1: {**PILOTED, "controller.quorum.standalone": "true"}})
    await own.add_controllers(102, 103, 104, 105)
    await until_voters(5)
    removed = await cli.run("quorum remove 103 --yes")
    assert "it may leave 3 voters" in removed.stderr
    await until_voters(3)
    await cli.run(*commands(removed.stderr))
    await until_voters(5)


async def test_the_records_that_an_unclean_election_truncated_are_kept_until_their_removal(
    own: OwnCluster, offline_cli: CommandRunner
) -> None:
    cli = offline_cli
    await own.start({1: {}, 2: {}, 3: {}})
    await cli.run("topics create two --partitions 1 --replication-factor 2 --config min.insync.replicas=1")
    await cli.run("reassign plan --drain 1 --execute --yes")
    await own.stop(3)
    await cli.run("produce two", input="only-on-broker-2\n")
    await own.stop(2)
    await own.start({3: {}})
    await cli.run((await finding(cli, "offline"))["command"].removeprefix("kraft "), "--execute", "--yes")
    await own.start({2: {}})

    found = await finding(cli, "records-cut")
    (segment,) = Path(found["subjects"][0].split()[2]).iterdir()
    assert b"only-on-broker-2" in segment.read_bytes()
    await cli.run(found["command"].removeprefix("kraft "), "--execute", "--yes")
    await until_gone(cli, "records-cut", "stray-logs", "offline")
