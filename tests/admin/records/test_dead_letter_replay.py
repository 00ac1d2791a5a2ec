"""`kraft replay` and the SDK return each dead letter to its origin once, whichever of them comes first."""

import asyncio
import random

import pytest

from kraft.admin.operations.access.acl_selection import AclSelection
from kraft.admin.operations.access.acls import create_acls
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.records.replay.letter_sending import read_marks
from kraft.admin.operations.target import Target
from kraft.sdk.flows.replay import sending
from tests.admin.queues.test_queue_commands import dead_letter as letter_of_queue
from tests.admin.records.stored import dead_letter, fill, fill_with_dead_letters, stored
from tests.admin.support import CommandRunner, only_apache, only_kraft
from tests.waiting import until


async def numbers(target: Target, topic: str) -> list[int]:
    return [int(each.value) for records in await stored(target, topic) for each in records]


@only_kraft
async def test_dead_letters_return_to_their_own_topics_and_partitions(cli, target, name):
    failed = f"{name}.failed"
    other = f"{name}-2"
    await fill(target, name, partitions=3)
    await fill(target, other)
    await fill(target, failed, [dead_letter(name, 0, 2), dead_letter(other, 1), dead_letter(name, 2, 2)])
    assert f"{name}, {other}" in (await cli.run(f"replay {failed}")).stdout
    assert (await cli.run(f"replay {failed} --execute")).stderr == ""
    *others, returned = await stored(target, name)
    assert others == [[], []]
    assert [each[2:] for each in returned] == [(b"k%d" % n, b"%d" % n, [("trace", b"t")]) for n in (0, 2)]
    assert (await numbers(target, other), await numbers(target, failed)) == ([1], [0, 1, 2])


@only_apache
async def test_with_acls_dead_letters_return_only_to_an_evident_origin(cli, target, name):
    """The tests' Apache Kafka has an authorizer."""
    failed = f"{name}.failed"
    other = f"{name}-2"
    await fill(target, name, partitions=3)
    await fill(target, other)
    await fill(target, failed, [dead_letter(name, 0, 2), dead_letter(name, 1, 2)])
    await cli.run(f"replay {failed} --execute")
    assert [len(records) for records in await stored(target, name)] == [0, 0, 2]

    await produce_records(target, failed, [dead_letter(other, 2)])
    refused = await cli.run(f"replay {failed} --execute", status=2)
    assert ("may have forged" in refused.stderr, await numbers(target, other)) == (True, [])


async def test_each_way_leaves_out_what_another_way_has_replayed(cli, target, name):
    failed = target.client.topic(f"{name}.failed")
    await fill(target, name)
    await fill_with_dead_letters(target, name, 6)
    replay = f"replay {failed.name} --execute"
    assert (
        await cli.run(f"{replay} --key k3")
    ).stdout == f"1 record written to {name}, partition 0, offset 0\n"
    for _ in range(2):
        await cli.run(f"{replay} --limit 2 --to {name}")
    assert await failed.replay() == 1
    output = await cli.run(replay)
    assert "6 dead letters replayed before" in output.stderr
    assert "warning" not in output.stderr
    for each in (output, await cli.run(f"replay {failed.name}")):
        assert failed.name not in each.stdout, "the topic of the dead letters is no destination"
    assert await numbers(target, name) == [3, 0, 1, 2, 4, 5]

    await cli.run(f"{replay} --again --last 1 --rate 1000")
    assert await failed.replay(again=True) == 6
    assert (await numbers(target, name))[6:] == [5, *range(6)]


async def test_a_replay_says_that_its_limit_leaves_records_out(cli, target, name):
    await fill(target, name, [RecordDraft(b"%d" % number) for number in range(3)])
    assert "the rest is not replayed" in (await cli.run(f"replay {name} --to {name} --limit 1")).stderr
    assert "warning" not in (await cli.run(f"replay {name} --to {name}")).stderr


async def test_a_replay_warns_only_of_a_dead_letter_whose_task_is_gone(cli, target, name):
    await fill(target, name, [RecordDraft(b"task")])
    await fill(target, f"dlq.{name}")
    for offset, is_gone in ((0, False), (99, True)):
        await produce_records(target, f"dlq.{name}", [letter_of_queue(name, name, offset)])
        output = await cli.run(f"replay dlq.{name} --to {name} --execute")
        assert ("the task is gone" in output.stderr) == is_gone


async def test_dead_letters_are_never_written_back_among_the_dead_letters_unasked(cli, target, name):
    of_connect = RecordDraft(b"1", headers=(("__connect.errors.exception.message", b"no"),))
    await fill(target, f"{name}-2")
    await fill(target, name, [dead_letter(f"{name}-2", 0), of_connect, RecordDraft(b"2")])
    for flags in ("", "--from 1 --until 2", "--from 2"):
        assert "--to" in (await cli.run(f"replay {name} --execute {flags}", status=2)).stderr
    for _ in range(2):
        await cli.run(f"replay {name} --to {name}-2 --execute")
    assert (await numbers(target, name), await numbers(target, f"{name}-2")) == ([0, 1, 2], [0, 1, 2, 2])


async def test_transaction_markers_leave_no_holes_in_the_marks(cli, target, name):
    failed = f"{name}.failed"
    await fill(target, name)
    await fill(target, failed)
    for number in range(3):
        async with target.client.transaction() as tx:
            await tx.send(
                target.client.topic(failed), b"%d" % number, headers=dead_letter(name, number).headers
            )
    await until(lambda: numbers(target, failed), lambda found: len(found) == 3)
    for value in (2, 0, 1):
        await cli.run(f"replay {failed} --value {value} --execute")
    marks = (await read_marks(target, failed))[0]
    assert (marks.first_unmarked, marks.metadata()) == (5, "")


async def test_replays_at_the_same_time_send_each_dead_letter_once(target, name, monkeypatch):
    monkeypatch.setattr(sending, "BURST_BYTES", 200)
    await fill(target, name)
    await fill_with_dead_letters(target, name, 30)
    counts = await asyncio.gather(*(target.client.topic(f"{name}.failed").replay() for _ in range(3)))
    assert (sum(counts), await numbers(target, name)) == (30, [*range(30)])


async def test_a_replay_stops_before_it_sends_what_it_cannot_remember(cli, target, name, monkeypatch):
    monkeypatch.setattr(sending, "MAX_METADATA", 50)
    origins = random.Random(1).choices([name, f"{name}-2"], k=200)
    await fill(target, name)
    await fill(target, f"{name}.failed", [dead_letter(each, number) for number, each in enumerate(origins)])
    replay = f"replay {name}.failed --header kraft.failure.topic={name} --execute"
    assert "0 dead letters replayed" in (await cli.run(replay, status=2)).stderr
    await cli.run(f"{replay} --again")
    assert len(await numbers(target, name)) == origins.count(name)


@pytest.mark.cluster
async def test_with_acls_a_header_alone_chooses_no_topic_and_marks_need_their_rights(secured, name):
    async def grant(operations: list[str], *resources: tuple[str, str]) -> None:
        await create_acls(admin, AclSelection([name], list(resources), operations).expand())

    failed = f"{name}.failed"
    other = f"{name}-2"
    cli = CommandRunner()
    await secured.add_user(name)
    async with secured.target() as admin:
        for topic in (name, other):
            await fill(admin, topic)
        await fill_with_dead_letters(admin, name, 1)
        await grant(["read", "write"], ("topic", name), ("topic", failed))
        unchecked = await cli.run(f"replay {failed} --execute", *secured.flags(name), status=5)
        assert "cannot be read" in unchecked.stderr
        assert "DESCRIBE_CONFIGS" in unchecked.stderr
        await grant(["describe-configs"], ("topic", name), ("topic", failed))
        replay = (f"replay {failed} --execute", *secured.flags(name))
        assert "remembering them needs READ on the group" in (await cli.run(*replay)).stderr
        await grant(["read"], ("group", f"kraft-replay.{failed}"))
        assert "WRITE on the transactional id" in (await cli.run(*replay)).stderr
        await grant(["write"], ("transactional-id", f"kraft-replay.{failed}-replay"))
        assert (await cli.run(*replay)).stderr == ""
        await cli.run(*replay)
        assert await numbers(admin, name) == [0] * 3

        await produce_records(admin, failed, [dead_letter(other, 1)])
        refused = await cli.run(f"replay {failed} --execute", *secured.flags("admin"), status=2)
        assert ("may have forged" in refused.stderr, await numbers(admin, other)) == (True, [])
