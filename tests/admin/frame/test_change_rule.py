"""One rule for all commands that change something: both flags, patterns, and a question before destroying."""

import asyncio
import io
import os
import re
from pathlib import Path

import pytest

from cli.embedded import run
from cli.frame.changes import ChangeMode
from cli.frame.connection import ConnectionOptions
from cli.frame.invocation import Invocation
from cli.terminal.streams import Terminal
from kraft.admin.operations.as_code.exporting import export_cluster
from kraft.admin.operations.as_code.resources import Kind
from kraft.admin.operations.cluster.autopilot import pause_autopilot
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.groups.listing import list_groups
from kraft.admin.operations.name_patterns import literal, matching
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.admin.operations.topics.listing import list_topics
from tests.admin.frame.screen import Screen, seated
from tests.admin.support import only_kraft
from tests.docs.command_lines import all_commands
from tests.repository.command_outputs import staged_commands
from tests.waiting import PATIENCE

COMMANDS = all_commands()
FLAGS = {name: {flag for each in command.params for flag in each.opts} for name, command in COMMANDS.items()}
CHANGING = {name for name, flags in FLAGS.items() if "--dry-run" in flags}
READING_VERBS = {"list", "describe", "get", "diff", "check", "show", "status", "explain", "hanging"}
UNCHANGING = {
    "schemas settings",
    *("cluster", "doctor", "autopilot", "log-dirs", "quorum", "export", "join-token create"),
    *("run", "dev", "top", "console", "queues dead-letters", "queues depth", "queues scheduled"),
    *("mirrors verify", "backups verify", "iceberg flush", "sql"),
}
"""Commands that only read or print, and those that run a program."""
DESTROYING = {
    *("topics delete", "topics truncate", "groups reset", "groups delete", "groups delete-offsets"),
    *("transactions abort", "quotas delete", "users delete", "quorum remove", "join-token rotate"),
    *("brokers unregister", "context delete", "schemas delete", "queues purge", "queues delete"),
    *("queues cancel", "mirrors reverse", "mirrors delete", "iceberg drop"),
}
OF_STOPPED_KAFKA = {"takeover release", "takeover discard"}
WITHOUT_PATTERNS = {
    *("topics create name", "users set user", "produce topic", "replay destination"),
    *("groups reset to_group", "transactions abort topic", "consume topic", "consume group"),
    *("queues create dead_letter_topic", "queues alter dead_letter_topic"),
    *("mirrors create schemas_topic", "mirrors alter schemas_topic", "schemas import topic"),
    "backups restore topic",
}
"""Parameters that name something new, a destination, or one source."""


def test_each_command_has_all_flags_of_a_change_or_changes_nothing() -> None:
    others = {name for name in COMMANDS.keys() - CHANGING if name.split()[-1] not in READING_VERBS}
    assert others == UNCHANGING
    for name, flags in FLAGS.items():
        assert flags & {"--execute", "--yes"} == ({"--execute", "--yes"} if name in CHANGING else set()), name


def test_each_name_of_a_changing_command_may_be_a_pattern() -> None:
    without = {
        f"{name} {each.name}"
        for name in CHANGING
        for each in COMMANDS[name].params
        if re.match(r"\[?(TOPIC|GROUP|USER|MEMBER|SUBJECT)", each.metavar or "")
        and "pattern" not in each.help
    }
    assert without - {"format add_scram"} == WITHOUT_PATTERNS


async def state() -> object:
    """Resources, offsets and local files. Only `drafts` is measured: other topics get late markers."""
    async with Target(os.environ["KRAFT_BOOTSTRAP"], timeout=PATIENCE) as target:
        document = (await export_cluster(target, set(Kind))).document
        topics = [
            (each.written, each.records)
            for each in (await list_topics(target)).topics
            if each.name == "drafts"
        ]
        groups = (await list_groups(target)).groups
    offsets = {each.group_id: [partition.committed for partition in each.offsets] for each in groups}
    paths = (each for folder in (".config", "certificates") for each in Path(folder).rglob("*"))
    return document, topics, offsets, {each: each.is_file() and each.read_bytes() for each in paths}


@pytest.mark.long
@pytest.mark.cluster
def test_no_command_changes_anything_in_a_preview_or_after_a_no() -> None:
    def outcome(words: list[str], terminal: Terminal) -> tuple[int, str]:
        return run(words, terminal), terminal.err.getvalue()

    seen = set()
    with staged_commands() as commands:
        for command, words in commands:
            if command not in CHANGING:
                continue
            seen.add(command)
            bare = [each for each in words if each not in ("--dry-run", "--execute")]
            before = asyncio.run(state())
            previewing = seated()
            status, errors = outcome([*bare, "--dry-run"], previewing)
            assert (status, "[y/N]" in errors) == (0, False), (words, errors)
            assert previewing.out.getvalue(), words
            assert outcome([*bare, "--dry-run", "--execute"], seated())[0] == 2, words
            if command in DESTROYING:
                status, errors = outcome([*bare, "--execute"], seated("n\n"))
                assert (status, errors.count("? [y/N]")) == (7, 1), (words, errors)
            assert asyncio.run(state()) == before, words
            status, errors = outcome(words, Terminal(io.StringIO(), io.StringIO(), io.StringIO("s3cret\n")))
            assert status == 0, (words, errors)
    assert CHANGING - seen == {"acls create", "acls delete", "format", "recover", *OF_STOPPED_KAFKA}


@pytest.mark.cluster
def test_acls_follow_the_rule(offline_cli, secured, name) -> None:
    def listed() -> str:
        return offline_cli("acls list -o name --principal", name, *secured.flags("admin")).stdout

    words = ["--principal", name, "--operation", "read", "--topic", name, *secured.flags("admin")]
    offline_cli("acls create --dry-run", *words)
    assert name not in listed()
    offline_cli("acls create --execute", *words)
    offline_cli("acls delete --dry-run", *words)
    assert run(["acls", "delete", "--execute", *words], seated("\n")) == 7
    assert name in listed()
    assert run(["acls", "delete", "--execute", "--yes", *words], seated()) == 0
    assert name not in listed()


def test_a_previewed_format_makes_no_directory(offline_cli, tmp_path) -> None:
    data = tmp_path / "data"
    assert offline_cli("format --node-id 1 --dry-run --log-dirs", data).stdout == f"would format {data}\n"
    offline_cli("format --node-id 1 --dry-run --execute --log-dirs", data, status=2)
    assert not data.exists()
    offline_cli("format --node-id 1 --execute --log-dirs", data)
    assert list(tmp_path.iterdir()) == [data]


@only_kraft
async def test_a_command_that_forgets_the_gate_can_change_nothing(cli, name) -> None:
    session = Invocation(seated(), ConnectionOptions(), mode=ChangeMode())
    async with session.resources:
        await session.connect()
        for change in (create_topic(session.target, name), pause_autopilot(session.target, paused=False)):
            with pytest.raises(OperationError, match="Report this bug"):
                await change
        assert session.proceeds("create a topic")
        assert (await create_topic(session.target, name)).created


@only_kraft
def test_only_a_person_is_asked(cli, name) -> None:
    for streams, flags in (
        ((Screen(), Screen(), io.StringIO()), []),
        ((io.StringIO(), Screen(), Screen()), []),
        ((Screen(), io.StringIO(), Screen()), []),
        ((Screen(), Screen(), Screen()), ["-y"]),
        ((Screen(), Screen(), Screen("YES\n")), []),
    ):
        cli("topic create", name)
        assert run(["topics", "delete", name, *flags], Terminal(*streams)) == 0


@only_kraft
def test_yes_does_not_answer_for_a_protected_context(protected_cli, name) -> None:
    protected_cli(f"topics create {name}-a {name}-b")
    protected_cli(f"topics truncate {name}-* --execute --yes", status=7)
    terminal = seated("live\n")
    assert run(["topics", "truncate", f"{name}-*", "--execute"], terminal) == 0
    assert terminal.err.getvalue().count("Type its name") == 1


def test_patterns_spare_the_names_of_tools_and_yield_to_a_name() -> None:
    known = {"_schemas", "a", "a*", "ab", "[b]*"}
    assert matching("topic", ["*", "new"], known) == ["[b]*", "a", "a*", "ab", "new"]
    assert matching("topic", ["_*", "a*"], known) == ["_schemas", "a*"]
    assert matching("topic", [literal("[b]*"), literal("?")], known, required=False) == ["[b]*"]


def test_topics_are_changed_by_pattern(cli, name) -> None:
    both = [f"{name}-a", f"{name}-b"]
    pattern = f"{name}-?"
    cli("topics create", both[0], "not a name", status=1)
    assert [each["name"] for each in cli.json("topics create -p 1 -r 1", *both)] == both
    assert cli("topics describe -o name", pattern).rows == cli("topics describe -o name", *both).rows == both
    cli("topics alter -p 3", both[1])
    assert f"{both[1]}: the partitions cannot go" in cli("topics alter -p 2", pattern, status=2).stderr
    assert [each["partitions_before"] for each in cli.json("topics alter -p 3", pattern)] == [1, 3]
    assert [
        each["name"] for each in cli.json("configs set segment.ms=1h --topic", pattern)["changes"]
    ] == both
    assert len(cli.json("reassign plan --replication-factor 2 --topic", pattern)["partitions"]) == 6
    for line in ("elect --execute --topic", "reassign cancel --topic", "topics truncate", "topics delete"):
        assert "no topic matches" in cli(line, f"{name}x*", status=1).stderr
    cli("produce", both[1], "tea")
    terminal = seated("y\n")
    assert run(["topics", "truncate", pattern, "--execute"], terminal) == 0
    assert f"delete at most 1 record of {both[1]}\nMake these 2 changes? [y/N]" in terminal.err.getvalue()
    assert cli("topics delete --dry-run", pattern).rows == [
        f"would delete {each} (0 records)" for each in both
    ]
    assert cli(f"topics delete --if-exists {name}x*", pattern).rows == [f"deleted {each}" for each in both]


def test_groups_users_and_quotas_are_changed_by_pattern(cli, name) -> None:
    both = [f"{name}-a", f"{name}-b"]
    pattern = f"{name}-*"
    cli("topics create -p 1", *both)
    for each in both:
        cli("groups reset --to 0 --execute --topic", f"{pattern}:0", each)
        cli("users set", each, input="s3cret\n")
        cli("quotas set request_percentage=5 --user", each)
    assert [len(each["changes"]) for each in cli.json("group reset --to end", pattern)] == [2, 2]
    assert cli("groups delete-offsets -o name", pattern, "*-a").rows == both
    assert cli("groups delete -o name", pattern).rows == both
    assert cli("users delete -o name", pattern).rows == both
    assert cli("quotas delete -o name --user", pattern).rows == [f"user={each}" for each in both]
    assert cli("export --only users,quotas -o name", pattern).stdout == ""
