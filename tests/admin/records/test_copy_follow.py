"""`kraft copy --follow`."""

from itertools import groupby

import pytest

from kraft.admin.operations.groups.listing import find_group
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.records.copying import following, writer
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.records.scanning.range_reader import STEP_RECORDS
from kraft.admin.operations.topics.lookup import wait_for_topic
from tests.admin.records.stored import contents, fill, has_records, numbered, stored, unread_keys
from tests.admin.support import only_kraft
from tests.waiting import until


@pytest.fixture(autouse=True)
def _short_pauses(monkeypatch):
    monkeypatch.setattr(following, "LOOK_SECONDS", 0.05)
    monkeypatch.setattr(following, "SLOW_SECONDS", 0.2)


async def arrived(target, name: str, count: int, partitions: int = 1) -> None:
    await wait_for_topic(target, name, lambda topic: bool(topic) and len(topic.partitions) == partitions)
    await until(lambda: has_records(target, name, count))


@only_kraft
async def test_new_records_partitions_topics_and_offsets_follow(own_cluster, cli, start, target, name):
    source, _ = await own_cluster()
    await fill(source, name, numbered(range(2)))
    terminal, status = start(f"copy --all --follow -b {source.address} --to {target.address} --execute")
    await arrived(target, name, 2)
    await cli.run(f"topics alter {name} --partitions 2 -b {source.address} --execute --yes")
    await produce_records(source, name, numbered([2, 3], 2))
    await fill(source, f"{name}-2", numbered([0]))
    await arrived(target, name, 4, 2)
    await arrived(target, f"{name}-2", 1)
    await commit_offsets(source, name, {(name, 0): 1})
    await until(lambda: find_group(target, name), lambda group: group and group.offsets)
    assert await unread_keys(target, name, name) == [b"k1", b"k2"]
    terminal.interrupt()
    assert await status == 0
    assert "5 records copied exactly once" in terminal.out.getvalue()
    assert await contents(target, name) == await contents(source, name)


@only_kraft
async def test_the_stop_copies_the_last_records_and_offsets(start, target, name, monkeypatch):
    monkeypatch.setattr(following, "LOOK_SECONDS", 3600)
    monkeypatch.setattr(following, "SLOW_SECONDS", 3600)
    await fill(target, name, numbered([0]))
    await commit_offsets(target, name, {(name, 0): 0})
    terminal, status = start(f"copy {name} --as {name}-2 --group {name} --follow --execute")
    await arrived(target, f"{name}-2", 1)
    await produce_records(target, name, numbered([1, 2]))
    await commit_offsets(target, name, {(name, 0): 2})
    terminal.interrupt()
    assert await status == 0
    assert await unread_keys(target, name, f"{name}-2") == [b"k2"]


@only_kraft
async def test_a_failed_topic_is_retried_while_the_others_go_on(cli, start, target, name):
    await fill(target, f"{name}-a", [*numbered([0]), RecordDraft(bytes(9000))])
    await fill(target, f"{name}-a2", max_message_bytes="5000")
    await fill(target, f"{name}-b")
    terminal, status = start(f"copy {name}-a {name}-b --as {{topic}}2 --follow --execute")
    await until(lambda: "MESSAGE_TOO_LARGE" in terminal.err.getvalue())
    await produce_records(target, f"{name}-b", numbered([0]))
    await arrived(target, f"{name}-b2", 1)
    await cli.run(f"configs set --topic {name}-a2 max.message.bytes=10000 --execute")
    await arrived(target, f"{name}-a2", 2)
    terminal.interrupt()
    assert await status == 0
    assert await contents(target, f"{name}-a2") == await contents(target, f"{name}-a")


@only_kraft
async def test_topics_with_backlogs_take_turns(own_cluster, start, monkeypatch):
    monkeypatch.setattr(following, "TOPICS_AT_ONCE", 1)
    monkeypatch.setattr(following, "TURN_SECONDS", 0)
    monkeypatch.setattr(writer, "CHECKPOINT_RECORDS", 1)
    target, _ = await own_cluster()
    for each in "ab":
        await fill(target, each, numbered(range(STEP_RECORDS + 1)))
    terminal, status = start(f"copy --all --as {{topic}}2 --follow -b {target.address} --execute")
    for each in "ab":
        await arrived(target, f"{each}2", STEP_RECORDS + 1)
    terminal.interrupt()
    assert await status == 0
    assert "2,002 records copied" in terminal.out.getvalue()
    (entries,) = await stored(target, "__kraft_copy")
    assert len(list(groupby(each.key for each in entries))) >= 4
