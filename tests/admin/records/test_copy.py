"""`kraft copy`, within a cluster and between kraft-node and either kind of cluster."""

import asyncio
import signal
import sys
from contextlib import aclosing
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kafkawire.errors import KafkaError
from kraft.admin.operations.coordinators import Coordinators
from kraft.admin.operations.groups.offsets import commit_offsets, fetch_offsets
from kraft.admin.operations.records.copying.journal import (
    add_to_runs,
    copy_id,
    translate_offset,
)
from kraft.admin.operations.records.copying.planning import CopyOptions, plan_copy
from kraft.admin.operations.records.copying.running import apply_copy
from kraft.admin.operations.records.copying.writer import CHECKPOINT_RECORDS, CopyWriter
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.range_reader import STEP_RECORDS
from kraft.admin.operations.topics.lookup import fetch_topics, require_topics
from kraft.client.admin import Admin
from kraft.client.coordinators import CoordinatorType
from tests.admin.records.stored import AWKWARD, contents, fill, numbered, stored, unread_keys
from tests.admin.support import only_apache
from tests.example_counts import scaled
from tests.sdk.servers.apache import PASSWORD, USER

SEVERAL_CHECKPOINTS = CHECKPOINT_RECORDS + STEP_RECORDS


async def test_a_filtered_copy_continues_and_translates_offsets_into_earlier_runs(cli, target, name):
    await fill(target, name, numbered(range(8)))
    await commit_offsets(target, name, {(name, 0): 2})
    copy = f"copy {name} --as {name}-2 --field odd=1 --group {name}"
    assert "create, replication factor 1" in (await cli.run(copy)).stdout
    assert await fetch_topics(target, [f"{name}-2"]) == []
    assert "4 records copied exactly once" in (await cli.run(copy, "--execute")).stdout
    assert await unread_keys(target, name, f"{name}-2") == [b"k3", b"k5", b"k7"]
    await produce_records(target, name, numbered([8, 9]))
    for committed, count in ((7, "1 record"), (0, "0 records")):  # the group is not moved back
        await commit_offsets(target, name, {(name, 0): committed})
        assert f"{count} copied" in (await cli.run(copy, "--execute")).stdout
        assert await unread_keys(target, name, f"{name}-2") == [b"k7", b"k9"]
    assert await contents(target, f"{name}-2") == [(await contents(target, name))[0][1::2]]


async def test_a_whole_cluster_keeps_configs_partitions_timestamps_and_groups(own_cluster, cli, target, name):
    source, _ = await own_cluster(log_retention_bytes="1234567890")
    drafts = [RecordDraft(each, b"%d" % n, (("h", each),), 1) for n, each in enumerate(AWKWARD)]
    await fill(source, "a", drafts, 2, message_timestamp_type="LogAppendTime", segment_ms="7777777")
    await fill(source, "b", cleanup_policy="compact")
    await commit_offsets(source, name, {("a", 1): 20, ("b", 0): 0})
    output = await cli.run(
        f"copy --all --groups --as {name}.{{topic}} -b {source.address} --to {target.address} --execute"
    )
    assert "becomes CreateTime" in output.stderr
    assert "new topics: 2" in output.stdout
    assert await contents(target, f"{name}.a") == await contents(source, "a")
    assert await unread_keys(target, name, f"{name}.a") == await unread_keys(source, name, "a")
    configs = await Admin(target.cluster).topic_configs(f"{name}.a")
    assert (configs["segment.ms"], configs["retention.bytes"]) == ("7777777", "1234567890")
    assert (await Admin(target.cluster).topic_configs(f"{name}.b"))["cleanup.policy"] == "compact"


async def test_unfit_destinations_are_refused_and_a_weaker_guarantee_is_said(cli, target, name):
    await fill(target, name, numbered([0]))
    await fill(target, f"{name}-2", numbered([1]), 2)
    assert "onto itself" in (await cli.run(f"copy {name}", status=2)).stderr
    assert "fewer partitions" in (await cli.run(f"copy {name}-2 --as {name}", status=1)).stderr
    assert "--append" in (await cli.run(f"copy {name} --as {name}-2", status=1)).stderr
    output = await cli.run(f"copy {name} --as {name}-2 --append --no-transactions --execute")
    assert "1 record copied at least once" in output.stdout
    assert "may repeat records" in output.stderr


async def test_a_preview_refuses_a_destination_that_cannot_take_records(cli, target, name):
    await fill(target, name, numbered([0]))
    assert "not a topic name" in (await cli.run(f"copy {name} --as 'a b'", status=2)).stderr
    assert "internal" in (await cli.run(f"copy {name} --as __share_group_state", status=2)).stderr
    await cli.run(f"replay {name} --to __consumer_offsets", status=2)


async def test_offsets_that_no_run_copies_are_named(cli, target, name):
    await fill(target, name, numbered(range(8)))
    copy = f"copy {name} --as {name}-2"
    assert "2 records copied" in (await cli.run(f"{copy} --from 2 --until 4 --execute")).stdout
    assert "offsets 0 to 1 of partition 0 are not copied" in (await cli.run(copy)).stderr
    assert "offsets 4 to 5 of partition 0 are not copied" in (await cli.run(f"{copy} --from 6")).stderr


@pytest.mark.long
async def test_a_group_with_members_fails_the_command_after_the_records_are_copied(cli, target, name):
    await fill(target, name, numbered(range(2)))
    await commit_offsets(target, name, {(name, 0): 1})
    async with target.client.read(name, group=name) as member:
        await anext(member)
        output = await cli.run(f"copy {name} --as {name}-2 --group {name} --execute", status=1)
    assert "Stop the group's consumers" in output.stderr
    assert "2 records copied" in output.stderr


@pytest.mark.parametrize("groups", ["--groups", "--group {name}"])
async def test_a_commit_keeps_its_metadata(cli, target, name, groups):
    await fill(target, name, numbered(range(2)))
    await commit_offsets(target, name, {(name, 0): 1}, {(name, 0): "stream time"})
    await cli.run(f"copy {name} --as {name}-2 {groups.format(name=name)} --execute")
    stored = await fetch_offsets(Coordinators(target, CoordinatorType.GROUP), {name: "classic"})
    assert stored.values[name][f"{name}-2", 0].metadata == "stream time"


async def test_a_config_that_the_destination_does_not_know_is_left_out(target, name):
    await fill(target, name)
    plan = await plan_copy(target, target, {f"{name}-2": RecordQuery(name)}, CopyOptions())
    plan.topics[0].create.configs["vendor.retention.ms"] = "1"
    (note,) = (await apply_copy(target, target, plan)).notes
    assert "vendor.retention.ms is left out" in note


async def test_neither_an_earlier_run_nor_an_earlier_plan_repeats_records(target, name):
    await fill(target, name, numbered(range(3)))
    await fill(target, f"{name}-2")
    plan = await plan_copy(target, target, {f"{name}-2": RecordQuery(name)}, CopyOptions())
    key = copy_id(*await require_topics(target, [name, f"{name}-2"]), RecordQuery(name))
    async with aclosing(CopyWriter(target, f"{name}-2", key)) as earlier:
        await earlier.use_transactions()
        await earlier.send([(0, record) for record in (await stored(target, name))[0]])
        await apply_copy(target, target, plan)
        with pytest.raises(KafkaError):
            await earlier.commit({0: 3})
    await apply_copy(target, target, plan)
    assert await contents(target, f"{name}-2") == await contents(target, name)


async def killed(line: str, function: str) -> None:
    program = [sys.executable, "-m", "tests.admin.records.killed_copy", str(SEVERAL_CHECKPOINTS), function]
    process = await asyncio.create_subprocess_exec(*program, *line.split(), cwd=Path(__file__).parents[3])
    assert await process.wait() == -signal.SIGKILL


@pytest.mark.long
@pytest.mark.cluster
@pytest.mark.parametrize("inbound", [True, False])
async def test_a_copy_is_exactly_once_across_a_kill_before_a_commit(own_cluster, cli, target, name, inbound):
    own, _ = await own_cluster()
    source, receiver = (own, target) if inbound else (target, own)
    await fill(source, name, numbered(range(SEVERAL_CHECKPOINTS), 2), 2)
    await commit_offsets(source, name, {(name, 0): 10, (name, 1): SEVERAL_CHECKPOINTS // 2 - 10})
    copy = f"copy {name} --group {name} -b {source.address} --to {receiver.address} --execute"
    await killed(copy, "end_request")
    assert 0 < (await cli.run_json(copy))["records"][name] < SEVERAL_CHECKPOINTS
    assert await contents(receiver, name) == await contents(source, name)
    assert await unread_keys(receiver, name, name) == await unread_keys(source, name, name)


@pytest.mark.long
@pytest.mark.cluster
async def test_a_killed_copy_without_transactions_loses_nothing(cli, target, name):
    await fill(target, name, numbered(range(SEVERAL_CHECKPOINTS)))
    copy = f"copy {name} --as {name}-2 --no-transactions --execute"
    await killed(copy, "add_to_runs")
    await cli.run(copy)
    (copied,) = await stored(target, f"{name}-2")
    assert len({each.key for each in copied}) == SEVERAL_CHECKPOINTS < len(copied) < 2 * SEVERAL_CHECKPOINTS


@only_apache
async def test_a_login_without_the_right_to_transactions_copies_at_least_once(
    cli, target, name, apache_kafka
):
    await fill(target, name, numbered(range(3)))
    await fill(target, f"{name}-2")
    key = copy_id(*await require_topics(target, [name, f"{name}-2"]), RecordQuery(name))
    await cli.run(f"acls create --deny --principal User:{USER} --operation all --transactional-id {key}")
    login = f"-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username={USER}"
    login += f" -X sasl.password={PASSWORD} -b {apache_kafka.addresses['SASL_PLAINTEXT']}"
    output = await cli.run(f"copy {name} --as {name}-2 --execute {login}")
    assert "refuses transactions (TRANSACTIONAL_ID_AUTHORIZATION_FAILED)" in output.stderr
    assert "3 records copied at least once" in output.stdout


@settings(max_examples=scaled(50))
@given(st.sets(st.integers(0, 12)), st.sets(st.integers(0, 12)), st.integers(0, 13))
def test_a_translated_offset_leaves_the_same_records_unread(sources, destinations, committed):
    pairs = list(zip(sorted(sources), sorted(destinations), strict=False))
    runs = []
    for pair in pairs:
        add_to_runs(runs, *pair)
    translated = translate_offset(runs, committed)
    assert all((source >= committed) == (destination >= translated) for source, destination in pairs)


@only_apache
async def test_records_pass_over_tls_with_a_login(cli, target, name, apache_kafka, tmp_path):
    await fill(target, name, numbered([0]))
    address = apache_kafka.addresses["SASL_SSL"]
    login = tmp_path / "client.properties"
    login.write_text(
        f"security.protocol=SASL_SSL\nssl.ca.location={apache_kafka.certificates}/ca.pem\n"
        f"sasl.mechanism=PLAIN\nsasl.username={USER}\nsasl.password={PASSWORD}\n"
    )
    await cli.run(f"copy {name} --as {name}-2 --execute --to {address} --to-config", login)
    await cli.run(f"produce {name}-2 next -b {address} --command-config", login)
    output = await cli.run(f"consume {name}-2 --exit -b {address} --command-config", login)
    assert output.stdout == '{"n":0,"odd":0}\nnext\n'


@pytest.mark.parametrize("earlier", [0, 1])
async def test_a_group_is_not_moved_past_unread_records_of_other_producers(cli, target, name, earlier):
    await fill(target, name, numbered(range(3)))
    await fill(target, f"{name}-2")
    await commit_offsets(target, name, {(name, 0): 2, (f"{name}-2", 0): 0})
    copy = f"copy {name} --as {name}-2 --append --execute"
    await cli.run(f"{copy} --until {earlier}")
    (other,) = (await produce_records(target, f"{name}-2", numbered([9]))).partitions
    output = await cli.run(f"{copy} --group {name}", status=None)
    assert b"k9" in await unread_keys(target, name, f"{name}-2")
    assert output.status == 1
    assert f"would skip offset {other.last_offset} of {name}-2-0" in output.stderr
    await commit_offsets(target, name, {(f"{name}-2", 0): other.last_offset + 1})
    await cli.run(f"{copy} --group {name}")
    assert await unread_keys(target, name, f"{name}-2") == [b"k2"]


async def test_a_filter_in_another_format_reads_the_source_again(cli, target, name):
    await fill(target, name, [RecordDraft(b"", (7).to_bytes(4))])
    copy = f"copy {name} --as {name}-2 --key 7 --execute"
    assert "0 records copied" in (await cli.run(copy)).stdout
    assert "1 record copied" in (await cli.run(f"{copy} --key-format int")).stdout


async def test_a_destination_that_keeps_less_than_the_source_is_named(cli, target, name):
    await fill(target, name)
    await fill(target, f"{name}-2", retention_ms="1000", cleanup_policy="compact,delete")
    warnings = (await cli.run(f"copy {name} --as {name}-2")).stderr
    assert "retention.ms=1000 may delete" in warnings
    assert "cleanup.policy=compact,delete may delete" in warnings
    assert "may delete" not in (await cli.run(f"copy {name}-2 --as {name}")).stderr


def test_a_malformed_destination_is_blamed_on_its_flag(cli, name):
    assert "--to: 'bak:x'" in cli("copy --to bak:x", name, status=2).stderr


async def test_all_topics_leave_out_their_copies_only_within_a_cluster(own_cluster, cli, target, name):
    source, _ = await own_cluster()
    copied = f"{name}.a"
    for cluster, topic in ((source, "a"), (source, copied), (target, copied)):
        await fill(cluster, topic)
    copy = f"copy --all --as {name}.{{topic}} -b {source.address} --output name"
    assert (await cli.run(copy)).stdout.split() == [copied]
    assert (await cli.run(f"{copy} --to {target.address}")).stdout.split() == [copied, f"{name}.{copied}"]
    assert "onto itself" in (await cli.run(f"copy --all -b {source.address}", status=2)).stderr


@pytest.mark.parametrize("pattern", ["{topic}-2", "NAME-2"])
async def test_a_copy_has_the_urgent_and_the_scheduled_tasks(cli, target, name, pattern):
    await fill(target, name)
    jobs = target.client.topic(name)
    await jobs.send(b"urgent", priority=1)
    await jobs.send(b"tomorrow", after=86_400)
    copied = await cli.run_json(f"copy {name} --execute --as", pattern.replace("NAME", name))
    assert copied["records"] == {f"{name}-2": 0, f"{name}-2.priority-plus-1": 1, f"kraft-delayed.{name}-2": 1}
