"""`kraft consume`."""

import asyncio
import json
import os

import pytest
import yaml

from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.topics.lookup import require_topic
from tests.admin.frame.screen import Screen
from tests.admin.records.stored import EPOCH, fill, has_records, numbered
from tests.waiting import eventually, until


def numbers(output) -> list[int]:
    return [json.loads(line)["n"] for line in output.stdout.splitlines()]


async def test_ranges_and_filters(cli, target, name):
    await fill(target, name, [*numbered(range(6), 2), RecordDraft(b'{"n":6}', None, (("h", b"x"),), 0)], 2)
    expected = {
        "--exit": [0, 1, 2, 3, 4, 5, 6],
        "--from 1 --partition 1 --exit": [3, 5],
        "--from -1 -p 0,1 --exit": [5, 6],
        "--from -10 --until -2 -p 0-1": [0, 1, 2],
        "--from '2h ago' --exit": [6],
        f"--from @{EPOCH + 500} --until @{EPOCH + 3000}": [1, 2],
        "--from end --exit": [],
        "--last 2 --field odd=0 --exit": [2, 4],
        "--key k3 --limit 1": [3],
        "--header h=x --value :6 --exit": [6],
    }
    assert {flags: numbers(await cli.run(f"consume {name} {flags}")) for flags in expected} == expected


async def test_outputs_and_files(cli, target, name, tmp_path):
    await fill(target, name, numbered([7]))
    record = await cli.run_json(f"consume {name} -e")
    place = {"topic": name, "partition": 0, "offset": 0, "timestamp": EPOCH + 7000}
    assert record == place | {"key": "k7", "value": {"n": 7, "odd": 1}, "headers": []}
    assert yaml.safe_load((await cli.run(f"consume {name} -e -o yaml")).stdout) == [record]
    assert (await cli.run(f"consume {name} -e -o name")).stdout == f"{name}-0@0\n"
    assert "1 record written" in (await cli.run(f"consume {name} --file", tmp_path / "out")).stderr
    assert "exists" in (await cli.run(f"consume {name} --from end --file", tmp_path / "out", status=2)).stderr
    assert json.loads((tmp_path / "out").read_text()) == record


async def test_mistakes_get_one_line(cli, target, name):
    await fill(target, name)
    mistakes = {
        "x": (1, f"Did you mean '{name}'?"),
        " -p 1": (1, "has no partition 1"),
        " -p 0,x": (2, "is not a list of partitions"),
        " -p 0-99999999": (2, "is not a list of partitions"),
        " --group g --last 1": (2, "kraft groups reset"),
        " --from soon": (2, "is not a position"),
        " --last 1000001": (2, "1 to 1,000,000"),
        " --from 5": (0, "beyond the end"),
    }
    for rest, (status, message) in mistakes.items():
        (line,) = (await cli.run(f"consume {name}{rest} --exit", status=status)).stderr.splitlines()
        assert message in line


async def test_a_tail_on_a_screen_is_highlighted_and_cut_but_a_pipe_is_not(
    cli, start, target, name, monkeypatch
):
    monkeypatch.setenv("TERM", "xterm")
    await fill(target, name, [RecordDraft(b"earlier")])
    terminal, status = start(f"consume {name} --from end --limit 2", out=Screen())
    await asyncio.to_thread(eventually, lambda: "waiting" in terminal.err.getvalue())
    await produce_records(target, name, [RecordDraft(b'{"n":1}'), RecordDraft(b"x" * 10_240)])
    assert await status == 0
    document, long = terminal.out.getvalue().splitlines()
    assert document.endswith('{\x1b[34m"n"\x1b[0m:\x1b[36m1\x1b[0m}')
    assert "<cut: 10.0 KiB in all>" in long
    assert (await cli.run(f"consume {name} --last 1 --exit -o table")).stdout.endswith("x" * 10_240 + "\n")


async def test_files_are_written_and_read_with_a_progress_bar(start, target, name, tmp_path, monkeypatch):
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.chdir(tmp_path)
    await fill(target, name, numbered(range(3)))
    for command in ("consume", "produce"):
        terminal, status = start(f"{command} {name} --file saved", err=Screen())
        assert await status == 0
        assert "100%" in terminal.err.getvalue()


async def test_a_tail_ends_silently_when_its_pipe_is_closed(start, target, name):
    await fill(target, name)
    reading, writing = os.pipe()
    os.close(reading)
    with open(writing, "w") as pipe:
        terminal, status = start(f"consume {name}", out=pipe)
        assert (await status, terminal.err.getvalue()) == (1, "")


@pytest.mark.long
async def test_a_tail_finds_new_partitions_and_ends_with_its_topic(cli, start, target, name):
    await fill(target, name, numbered([0]))
    terminal, status = start(f"consume {name}")
    await asyncio.to_thread(eventually, terminal.out.getvalue)
    await cli.run(f"topics alter {name} --partitions 2")
    await produce_records(target, name, numbered([1], 2))
    await asyncio.to_thread(eventually, lambda: '"n":1' in terminal.out.getvalue())
    await cli.run(f"topics delete {name}")
    assert await status == 1
    assert "does not exist" in terminal.err.getvalue()


@pytest.mark.long
async def test_the_last_records_of_a_compacted_topic_are_counted_as_records(own_cluster, offline_cli):
    target, _ = await own_cluster(log_cleaner_backoff_ms="3600000")
    drafts = numbered([0, 1, *[2] * 500])
    await fill(target, "t", drafts, cleanup_policy="compact", segment_ms="1", min_cleanable_dirty_ratio="0")
    await produce_records(target, "t", numbered([9]))
    # The shorter pause also ends the pause that has begun.
    await offline_cli.run("configs set --cluster log.cleaner.backoff.ms=20 --timeout 60 -b", target.address)
    await until(lambda: has_records(target, "t", 4))
    for flags, expected in {"--last 3 -e": [1, 2, 9], "--until 100": [0, 1], "--from 100 -e": [2, 9]}.items():
        assert (
            numbers(await offline_cli.run(f"consume t {flags} --timeout 60 -b", target.address)) == expected
        )


@pytest.mark.long
async def test_a_dead_leader_leaves_a_marked_gap(own_cluster, offline_cli):
    target, nodes = await own_cluster(2)
    await fill(target, "t", numbered([0, 1], 2), 2)
    (alive,) = (each.index for each in (await require_topic(target, "t")).partitions if each.leader == 1)
    await nodes.stop(nodes.plan.nodes[1])
    output = await offline_cli.run("consume t --exit --timeout 60 -b", target.address, status=4)
    assert numbers(output) == [alive]
    assert f"t-{1 - alive} was not read" in output.stderr
    refused = await offline_cli.run("replay t --execute --timeout 60 -b", target.address, status=1)
    assert "no leader serves" in refused.stderr
