"""What the commands do around a selection: the order of their output, later runs of a copy, and refusals."""

from contextlib import asynccontextmanager

import pytest

from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.client.transactions import TransactionalProducer, TransactionOptions
from kraft.sdk.reading import open_transactions
from tests.admin.console.calling import console_of, next_line
from tests.admin.records.stored import EPOCH, dead_letter, fill, stored
from tests.admin.support import only_kraft
from tests.waiting import until


def at(*seconds, partition=0):
    """Records whose values are their times, in seconds after EPOCH."""
    return [RecordDraft(b"%d" % second, None, (), partition, EPOCH + 1000 * second) for second in seconds]


def time(second):
    return f"@{EPOCH + 1000 * second}"


async def seconds_in(target, topic):
    return [int(record.value) for records in await stored(target, topic) for record in records]


@asynccontextmanager
async def open_transaction(target, topic, key=None):
    limits = TransactionOptions(timeout=600)
    async with TransactionalProducer(target.cluster, f"{topic}-id", transactions=limits) as producer:
        await producer.init()
        producer.begin()
        await (await producer.send(topic, b"-1", key=key, partition=0))
        yield producer


async def test_a_replay_that_must_see_the_newest_keys_offers_no_option(cli, target, name, monkeypatch):
    monkeypatch.setattr(open_transactions, "TRANSACTION_WAIT", 0.05)
    await fill(target, name, [RecordDraft(b"0", b"k0")], cleanup_policy="compact")
    await fill(target, f"{name}.failed", [dead_letter(name, 0)])
    async with open_transaction(target, name, key=b"k0"):
        output = await cli.run(f"replay {name}.failed --stable-only --execute", status=1)
    assert "End that transaction, because it may have newer records" in output.stderr
    assert "stable" not in output.stderr


@pytest.mark.parametrize("flags", ["", "--group {name}"])
async def test_readable_records_come_before_the_failure(cli, target, name, monkeypatch, flags):
    monkeypatch.setattr(open_transactions, "TRANSACTION_WAIT", 0.05)
    await fill(target, name, at(1) + at(5, partition=1), 2)
    await fill(target, f"{name}-2", at(7))
    async with open_transaction(target, name):
        await produce_records(target, name, at(2))
        output = await cli.run(f"consume {name} {name}-2 --exit {flags.format(name=name)}", status=1)
    assert sorted(output.stdout.split()) == ["1", "5", "7"]
    assert f"the open transaction '{name}-id' holds back {name}-0 from offset 1 on" in output.stderr
    assert "--stable-only" in output.stderr


async def test_a_command_says_what_it_waits_for(start, target, name):
    await fill(target, name, at(1))
    async with open_transaction(target, name) as producer:
        await produce_records(target, name, at(2))
        terminal, status = start(f"consume {name} --exit")
        await until(terminal.err.getvalue, lambda text: "waiting: the open transaction" in text)
        assert terminal.out.getvalue() == "1\n"
        await producer.commit()
    assert (await status, terminal.out.getvalue()) == (0, "1\n-1\n2\n")


async def test_a_tail_keeps_to_a_start_beyond_the_end(start, target, name):
    await fill(target, name, at(1))
    terminal, status = start(f"consume {name} --from 2 --limit 1")
    await until(terminal.err.getvalue, lambda text: "beyond the end" in text)
    await produce_records(target, name, at(2, 3))
    assert (await status, terminal.out.getvalue()) == (0, "3\n")


async def test_a_live_search_shows_new_records_with_old_timestamps(target, name):
    await fill(target, name, at(1))
    path = f"/api/topics/{name}/search?follow=true&last=5&look_back_ms=60000"
    async with console_of(target) as api, api.http.get(path) as response:
        await next_line(response, "progress")
        await produce_records(target, name, at(2))
        assert (await next_line(response, "record"))["record"]["value"]["text"] == "2"


async def test_a_date_is_not_taken_for_an_offset(cli, target, name):
    await fill(target, name, at(1))
    for flag in ("--from", "--until"):
        assert "Write a time like" in (await cli.run(f"consume {name} -e {flag} 20250131", status=2)).stderr


async def test_a_copy_of_sorted_times_goes_on_with_a_later_time(cli, target, name):
    await fill(target, name, at(1, 2, 5, 9))
    for flags, copied in (
        (f"--until {time(3)}", [1, 2]),
        (f"--until {time(6)}", [1, 2, 5]),
        ("", [1, 2, 5, 9]),
    ):
        await cli.run(f"copy {name} --as {name}-2 --execute {flags}")
        assert await seconds_in(target, f"{name}-2") == copied


async def test_a_copy_that_has_passed_later_records_refuses_a_later_time(cli, target, name):
    await fill(target, name, at(1, 9, 2))
    copy = f"copy {name} --as {name}-2 --execute"
    await cli.run(f"{copy} --until {time(3)}")
    for flags in ("", f"--until {time(10)}", "--append"):
        assert f"--until {time(3)}" in (await cli.run(f"{copy} {flags}", status=1)).stderr
    await produce_records(target, name, at(8, 0))
    await cli.run(f"{copy} --until {time(3)}")
    assert await seconds_in(target, f"{name}-2") == [1, 2, 0]


async def test_a_copy_keeps_the_start_time_of_its_first_run(cli, target, name):
    await fill(target, name, at(5, 1))
    copy = f"copy {name} --as {name}-2 --execute --from"
    await cli.run(copy, time(3))
    await produce_records(target, name, at(2, 4, 9))
    await cli.run(copy, time(8))
    assert await seconds_in(target, f"{name}-2") == [5, 4, 9]


@only_kraft
async def test_a_purge_counts_the_tasks_behind_an_open_transaction(cli, target, name):
    await fill(target, name, at(1))
    async with open_transaction(target, name):
        await produce_records(target, name, at(2))
        await cli.run(f"queues create {name} --topic {name} --no-dead-letters")
        purge = await cli.run(f"queues purge {name} --execute")
    assert purge.rows == [f"discarded at most 3 tasks of queue {name}"]
    assert (await cli.run_json(f"groups describe {name}"))["offsets"][0]["committed"] == 3
