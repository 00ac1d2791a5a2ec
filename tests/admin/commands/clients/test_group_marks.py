"""Lag as time, and the marks of groups, in the commands, the doctor, `kraft top` and the metrics."""

import asyncio
import itertools
import os
import re
import time

import pytest
from msgspec.structs import replace
from prometheus_client.parser import text_string_to_metric_families

from kafkawire.coordinator_keys import partition_of
from kraft.admin.operations.access.acl_selection import AclSelection
from kraft.admin.operations.access.acls import create_acls
from kraft.admin.operations.doctor.examination import examine_cluster
from kraft.admin.operations.doctor.findings import DoctorLimits
from kraft.admin.operations.groups import activity, ages, unread
from kraft.admin.operations.groups.listing import describe_group, list_groups
from kraft.admin.operations.groups.observation import observe_groups
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.topics.changes import create_topic
from kraft.admin.operations.topics.lookup import require_topic
from kraft.client.producer import IdempotentProducer
from tests.admin.commands.clients.scenes import FIRST_TIME, join_classic, open_transaction
from tests.admin.console.calling import console_of
from tests.admin.records.stored import transactions_ended
from tests.admin.support import only_kraft
from tests.admin.top.seat import top
from tests.waiting import PATIENCE, until


def now_ms() -> int:
    return time.time_ns() // 1_000_000


@pytest.fixture
def brief_watch(monkeypatch) -> None:
    for module in ("groups.stalls", "doctor.findings"):
        monkeypatch.setattr(f"kraft.admin.operations.{module}.SHORTEST_WATCH_MS", 1)


@pytest.fixture
async def marked(cli, target, topic, group):
    """The group has missed two records of partition 0, and is five beyond the end of partition 1."""
    await cli.run("topics truncate --partition 0 --before-offset 6 --execute", topic)
    await commit_offsets(target, group, {(topic, 1): 15})
    yield group
    await cli.run("groups delete", group)


@pytest.fixture
async def stuck(cli, target, topic, group, brief_watch):
    """The group's member commits nothing. Only partition 0 has lag."""
    await commit_offsets(target, group, {(topic, 1): 10})
    await join_classic(target, group, topic)
    yield group
    await cli.run("groups remove-member --all", group)


async def findings_about(target, group: str) -> dict[str, list[str]]:
    report = await examine_cluster(target, DoctorLimits(observe_ms=1))
    found = {
        each.rule: [text for text in each.subjects if text.startswith(group)] for each in report.findings
    }
    return {rule: subjects for rule, subjects in found.items() if subjects}


async def scrape(api, group: str) -> dict[tuple[str, str | None], float]:
    async with api.http.get("/metrics") as response:
        assert (response.status, response.content_type) == (200, "text/plain")
        families = text_string_to_metric_families(await response.text())
    return {
        (each.name, each.labels.get("partition")): each.value
        for family in families
        for each in family.samples
        if each.labels.get("consumergroup", group) == group and group.startswith(each.labels.get("topic", ""))
    }


async def test_lag_is_also_the_age_of_the_oldest_unread_record(cli, topic, group):
    before = now_ms()
    described = await cli.run_json("groups describe", group)
    after = now_ms()
    for each in described["offsets"]:
        assert before <= FIRST_TIME + 1000 * each["committed"] + each["lag_ms"] <= after
    assert (described["lag_ms"], described["note"]) == (described["offsets"][0]["lag_ms"], "")


@pytest.mark.usefixtures("brief_watch")
async def test_an_offset_outside_the_log_is_marked_and_found(cli, target, topic, marked):
    note = "2 deleted unread, 1 offset beyond the end"
    assert re.fullmatch(rf".* Empty 0 4 {topic} \S+ {note}", (await cli.run("groups list", marked)).rows[1])
    first, second = (await cli.run("groups describe", marked)).rows[-2:]
    assert re.fullmatch(rf"{topic} 0 4 10 4 - 6 \d+d\S* 2 deleted unread", first)
    assert second == f"{topic} 1 15 10 0 - 0 0s 5 beyond the end"
    assert (await cli.run("topics describe -o table", topic)).rows[-1].endswith(note)
    assert await findings_about(target, marked) == {
        "group-missed-records": [f"{marked} in {topic}-0 (2 deleted)"],
        "group-beyond-end": [f"{marked} in {topic}-1 (5 beyond)"],
    }


@pytest.mark.long
async def test_top_marks_an_offset_outside_the_log(bootstrap, marked):
    async with top(bootstrap, "groups") as seat:
        await seat.enter(f"/{marked}")
        await seat.sees(rf"{marked} +Empty +0 +4 +\S+ +missed")


async def test_the_console_serves_the_metrics_of_any_kafka(target, marked):
    async with console_of(target) as api:
        series = await scrape(api, marked)
    assert (
        series.items()
        >= {
            ("kafka_brokers", None): 3,
            ("kafka_topic_partitions", None): 2,
            ("kafka_topic_partition_oldest_offset", "0"): 6,
            ("kafka_topic_partition_current_offset", "0"): 10,
            ("kafka_consumergroup_current_offset", "0"): 4,
            ("kafka_consumergroup_lag", "0"): 6,
            ("kafka_consumergroup_lag", "1"): -5,
            ("kafka_consumergroup_lag_sum", None): 1,
            ("kraft_consumergroup_deleted_unread", "0"): 2,
            ("kraft_consumergroup_beyond_end", "1"): 5,
            ("kraft_consumergroup_lag_seconds", "1"): 0,
            ("kraft_consumergroup_stuck", "0"): 0,
        }.items()
    )


async def test_the_console_marks_a_partition_without_a_commit(target, topic):
    await commit_offsets(target, group := f"{topic}-partial", {(topic, 0): 4})
    async with console_of(target) as api:
        series = await scrape(api, group)
    for name, values in {"current_offset": [4, -1, 3], "lag": [6, -1, 6]}.items():
        prefix = f"kafka_consumergroup_{name}"
        assert [series[prefix, "0"], series[prefix, "1"], series[f"{prefix}_sum", None]] == values


async def test_the_metrics_of_an_unreachable_cluster_are_a_failed_scrape():
    async with console_of() as api, api.http.get("/metrics") as response:
        assert response.status == 503


async def test_a_stuck_partition_is_marked_and_found(cli, target, topic, stuck):
    listed = await cli.run("groups list --observe 1ms", stuck)
    assert listed.rows[1].endswith(" 1 partition stuck")
    assert "counts as stuck" in listed.stderr
    described = await cli.run_json("groups describe --observe 1ms", stuck)
    assert [each["stuck"] for each in described["offsets"]] == [True, False]
    assert not (await cli.run_json("groups describe --observe 0", stuck))["stuck"]
    (subject,) = (await findings_about(target, stuck))["group-stuck"]
    assert subject.startswith(f"{stuck} in {topic}-0 (offset 4, ")


@pytest.mark.long
async def test_the_live_views_mark_a_stuck_partition(bootstrap, target, stuck):
    async def is_marked() -> bool:
        return (await scrape(api, stuck)).get(("kraft_consumergroup_stuck", "0")) == 1

    async with console_of(target) as api:
        await until(is_marked)
    async with top(bootstrap, "groups") as seat:
        await seat.enter(f"/{stuck}")
        await seat.sees(rf"{stuck} +Stable +1 +6 +\d+d\S* +stuck")
        await seat.press("enter")
        await seat.sees("note 1 partition stuck", r" 6 +\d+d\S* +stuck")


async def test_a_commit_ends_the_watch_of_an_old_backlog(target, topic, stuck):
    described = await describe_group(target, stuck)
    behind = replace(described.offsets[0], committed=3)  # as if the member had committed since
    watching = observe_groups(target, [replace(described, offsets=(behind,))], observe_ms=10**9)
    (group,) = await asyncio.wait_for(watching, PATIENCE)
    assert (group.stuck, bool(group.lag_ms)) == (0, True)


async def test_a_commit_in_another_partition_of_the_member_ends_the_watch(target, topic, stuck):
    described = await describe_group(target, stuck)
    waiting, other = described.offsets
    before = replace(described, offsets=(waiting, replace(other, committed=9)))
    (group,) = await observe_groups(target, [before], observe_ms=1)
    assert (group.stuck, bool(group.lag_ms)) == (0, True)


async def test_markers_and_aborted_records_are_no_lag_but_an_open_transaction_is(cli, target, name):
    async def progress() -> tuple[int, int, bool]:
        (each,) = (await cli.run_json("groups describe", name))["offsets"]
        return each["lag"], each["markers"], each["lag_ms"] is not None

    await create_topic(target, name, partitions=1, replication_factor=1)
    producer = await open_transaction(target, name, name)
    try:
        await producer.commit()
        await transactions_ended(target, name)
        await commit_offsets(target, name, {(name, 0): 1})
        assert await progress() == (0, 1, True)
        assert (await cli.run("groups describe", name)).rows[-1].endswith(" 0s only markers left")
        producer.begin()
        await (await producer.send(name, b"undecided", partition=0))
        assert await progress() == (2, 0, True)
        await producer.abort()
        await transactions_ended(target, name)
        assert await progress() == (0, 3, True)
    finally:
        await producer.close()


async def test_ages_are_found_behind_large_batches_within_limits(target, name, monkeypatch):
    await create_topic(target, name, partitions=2, replication_factor=1, configs={"retention.ms": "-1"})
    async with IdempotentProducer(target.cluster) as producer:
        for offset in range(3):
            for partition in range(2):
                value = os.urandom(100_000)
                at = FIRST_TIME + offset
                await (await producer.send(name, value, partition=partition, timestamp_ms=at))
    for offset in range(3):
        await commit_offsets(target, f"{name}-{offset}", {(name, 0): offset, (name, 1): offset})
    groups = (await list_groups(target, where=lambda each: each.group_id.startswith(name))).groups

    known = ages.RecordAges(target)
    found = [each.lag_ms for group in await known.add_to(groups) for each in group.offsets]
    assert [found[0] - each for each in found] == [0, 0, 1, 1, 2, 2]
    few = await ages.RecordAges(target, max_bytes=1).add_to(groups)
    assert [(each.lag_ms is not None, each.lag_ms_is_partial) for each in few] == [(True, True)] + [
        (False, False)
    ] * 2
    monkeypatch.setattr(ages, "MAX_UNOWNED", len(groups))
    assert all(each.lag_ms_is_partial for each in await ages.RecordAges(target).add_to(groups))
    monkeypatch.setattr(unread, "MAX_ROUNDS", 0)
    assert all(each.lag_ms for each in await known.add_to(groups)), "known offsets need no request"


@pytest.mark.cluster
async def test_without_read_the_lag_has_no_time_and_no_warning(offline_cli, secured, name):
    admin = secured.flags("admin")
    await offline_cli.run("topics create", name, *admin)
    await offline_cli.run("produce", name, "tea", *admin)
    await offline_cli.run(f"groups reset {name} --topic {name} --to beginning --execute", *admin)
    await secured.add_user(name)
    async with secured.target() as target:
        await create_acls(
            target, AclSelection([name], [("topic", name), ("group", name)], ["describe"]).expand()
        )
    described = await offline_cli.run("groups describe", name, *secured.flags(name))
    assert ({"lag 1", "lag time -"} <= set(described.rows), described.stderr) == (True, "")
    assert "READ" in (await offline_cli.run("groups list --idle 1d", *secured.flags(name), status=5)).stderr
    (topic,) = (await offline_cli.run_json("topics list", name, *secured.flags(name)))["topics"]
    assert (topic["cleanup_policy"], topic["records_at_most"]) == (None, True)


async def test_groups_are_listed_by_the_time_of_their_last_activity(cli, target, topic, name):
    before = now_ms()
    await commit_offsets(target, name, {(topic, 0): 1})
    (listed,) = (await cli.run_json("groups list --idle 0", name))["groups"]
    assert (0 <= listed["idle_ms"] <= now_ms() - before, listed["idle_is_minimum"]) == (True, False)
    assert any(row.startswith("idle ") for row in (await cli.run("groups describe", name)).rows)
    unmatched = await cli.run("groups list --idle 7d", name)
    assert (unmatched.stdout, unmatched.stderr) == ("", "no groups\n")


@only_kraft
async def test_an_idle_time_beyond_the_search_is_a_lower_bound(target, topic, group, monkeypatch):
    count = len((await require_topic(target, activity.OFFSETS_TOPIC)).partitions)
    others = (f"{group}-{number}" for number in itertools.count())
    neighbour = next(each for each in others if partition_of(each, count) == partition_of(group, count))
    await commit_offsets(target, neighbour, {(topic, 0): 1})
    monkeypatch.setattr(activity, "_FIRST_WINDOW", 1)
    described = [await describe_group(target, group)]
    (bounded,), (exact,) = [await activity.with_idle_times(target, described, each) for each in (1, 1000)]
    assert (bounded.idle_is_minimum, exact.idle_is_minimum) == (True, False)
    assert bounded.idle_ms <= exact.idle_ms
