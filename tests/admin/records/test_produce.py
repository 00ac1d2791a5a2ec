"""`kraft produce`, `kraft replay` and `kraft bench`."""

import json
import os
import re

import pytest

from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.records.bench import summarize_latencies
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.replay.planning import plan_replay
from kraft.admin.operations.records.replay.running import apply_replay
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.client.producing.partitioning import partition_for_key
from tests.admin.records.stored import AWKWARD, EPOCH, contents, fill, has_records, numbered, stored
from tests.waiting import until


async def test_arguments_lines_and_files(cli, target, name, tmp_path):
    await fill(target, name, partitions=2)
    produce = f"produce {name} --partition 1 --timestamp @{EPOCH}"
    first = await cli.run(produce, "a", "--key", "k", "-H", "h=1", "-H", "h= 2")
    assert first.stdout == f"1 record written to {name}, partition 1, offset 0\n"
    await cli.run(produce, "-K", r"\t", input="x\tb\tc\r\n\r\n")
    (tmp_path / "orders").write_text('{"id": 7}\n', "utf-16")
    await cli.run(produce, "--key-field", "id", "--file", tmp_path / "orders")
    await cli.run(produce, "--input", "whole", input=b"\0\r\n\xff")
    await cli.run(produce, "--key", "k", "--tombstone")
    assert (await contents(target, name))[1] == [
        (EPOCH, b"k", b"a", [("h", b"1"), ("h", b" 2")]),
        (EPOCH, b"x", b"b\tc", []),
        (EPOCH, b"7", b'{"id": 7}', []),
        (EPOCH, None, b"\0\r\n\xff", []),
        (EPOCH, b"k", None, []),
    ]


async def test_consume_and_produce_lose_nothing(cli, target, name):
    drafts = [
        RecordDraft(each, each, (("h", each), ("h", None)), n % 2, EPOCH - n)
        for n, each in enumerate(AWKWARD)
    ]
    await fill(target, name, drafts, 2)
    await fill(target, f"{name}-2", partitions=2)
    await cli.run(f"produce {name}-2", input=(await cli.run(f"consume {name} --exit -o json")).stdout)
    assert await stored(target, f"{name}-2") == await stored(target, name)


async def test_a_failure_says_how_many_records_were_written(cli, target, name, caplog):
    await fill(target, name, max_message_bytes="1000")
    (line,) = (
        await cli.run(f"produce {name}", input='{"a":1}\n\n2\n{"a":\n4\n', status=2)
    ).stderr.splitlines()
    assert f"line 4: Input data was truncated; 2 records written to {name}." in line
    (line,) = (await cli.run(f"produce {name}", "x" * 2000, status=1)).stderr.splitlines()
    assert line.endswith(
        f"0 records written to {name}, 1 not acknowledged. Raise the topic's max.message.bytes."
    )
    assert "closing the producer" not in caplog.text
    misplaced = '{"value":"a","partition":5}'
    assert "--repartition" in (await cli.run(f"produce {name} -i records", input=misplaced, status=1)).stderr
    await cli.run(f"produce {name} -i records --repartition", input=misplaced)
    assert await has_records(target, name, 3)


@pytest.mark.parametrize(("rate", "written"), [("", "2 records"), ("--rate 0.0001", "1 record")])
async def test_ctrl_c_while_waiting_for_input_or_the_rate_says_the_count(start, target, name, rate, written):
    await fill(target, name)
    reading, writing = os.pipe()
    with open(reading) as stdin, open(writing, "wb", buffering=0) as pipe:
        terminal, status = start(f"produce {name} {rate}", stdin=stdin)
        pipe.write(b"a\nb\n")
        await until(lambda: has_records(target, name, int(written[0])))
        terminal.interrupt()
        assert await status == 130
    assert f"{written} written to {name}." in terminal.err.getvalue()


async def test_the_advice_for_fewer_partitions_works(cli, target, name):
    await fill(target, name, numbered(range(4), 2), 2)
    assert "`kraft replay`" in (await cli.run(f"topics alter {name} --partitions 1", status=2)).stderr
    await cli.run(f"topics create {name}-2 --partitions 1")
    await cli.run(f"replay {name} --to {name}-2 --execute")
    assert (await cli.run(f"consume {name}-2 --exit")).stdout.count('"n"') == 4


async def test_replay_previews_and_then_writes_the_same_bytes(cli, target, name):
    failed = RecordDraft(b"\xff\x1b", b"key", (("error", b"\0"),), 0, EPOCH)
    await fill(target, name, [*numbered(range(2)), failed])
    await fill(target, f"{name}-2", partitions=3)
    replay = f"replay {name} --to {name}-2 --header error"
    assert "<binary> 0xff1b" in (await cli.run(replay)).stdout
    assert await has_records(target, f"{name}-2", 0)
    await cli.run(f"{replay} --execute")
    await cli.run(f"{replay} --execute --keep-partitions --keep-timestamps")
    copies = await contents(target, f"{name}-2")
    assert copies[0] == (await contents(target, name))[0][2:]
    ((timestamp, *rest),) = copies[partition_for_key(b"key", 3)]
    assert timestamp > EPOCH
    assert (EPOCH, *rest) == copies[0][0]


async def test_a_replay_writes_only_the_previewed_records(cli, target, name):
    await fill(target, name, numbered(range(4)))
    plan = await plan_replay(target, RecordQuery(name, last=2), name)
    await produce_records(target, name, numbered([4]))
    assert (await apply_replay(target, plan)).count == plan.count == 2
    assert [each.key for each in (await stored(target, name))[0][4:]] == [b"k4", b"k2", b"k3"]
    await cli.run(f"topics truncate {name} --execute")
    with pytest.raises(OperationError, match="deleted after the preview"):
        await apply_replay(target, plan)


async def test_a_protected_cluster_asks_before_records_are_overwritten_or_load_is_made(cli, target, name):
    await fill(target, name, numbered([0]))
    await cli.run("context add prod --protected -b", target.address)
    for line in (
        f"produce {name} -k k0 --tombstone",
        f"replay {name} --to {name} --execute",
        f"copy {name} --as {name}-2 --execute",
        "bench",
    ):
        await cli.run(line, "--context", "prod", status=7)
    assert await has_records(target, name, 1)


async def test_bench_draws_a_histogram_and_leaves_no_topic(cli, target):
    bench = "bench --records 50 --samples 5 --partitions 2 --replication-factor 1"
    assert "█" * 50 in (await cli.run(bench)).stdout
    report = await cli.run_json(bench)
    assert sum(each["count"] for each in report["end_to_end"]["histogram"]) == 5
    assert await fetch_topics(target, [report["topic"]]) == []


def test_percentiles_and_buckets():
    summary = summarize_latencies([4.0, *[1.0] * 90, *[1.2] * 9])
    assert (summary.p50_ms, summary.p90_ms, summary.p99_ms, summary.max_ms) == (1, 1, 1.2, 4)
    assert {each.up_to_ms: each.count for each in summary.histogram} == {1: 90, 1.5: 9, 2: 0, 3: 0, 5: 1}


async def test_a_protected_cluster_asks_before_a_tombstone_of_the_input(protected_cli, target, name):
    await fill(target, name)
    produce = f"produce {name} -i records"
    tombstone = '{"key":"k","value":null}'
    await protected_cli.run(produce, tombstone, status=7)
    await protected_cli.run(produce, input=tombstone, status=7)
    await protected_cli.run(f"{produce} --confirm live", input=tombstone)
    assert await has_records(target, name, 1)


async def test_an_empty_flag_neither_redirects_nor_widens_a_replay(cli, target, name):
    await fill(target, name, [RecordDraft(b"a")])
    for flag in ("--to", f"--to {name} --until", f"--to {name} --value"):
        await cli.run(f"replay {name} --execute {flag}", "", status=2)


async def test_a_replay_changes_headers(cli, target, name):
    headers = (("trace", b"1"), ("try.error", b"Timeout"), ("try.count", b"3"))
    await fill(target, name, [RecordDraft(b"order", b"k", headers, 0, EPOCH)])
    replay = f"replay {name} --to {name} --drop-header 'try.*' --add-header retry=1"
    assert "without try.*, with retry=1" in (await cli.run(replay)).stdout
    assert (await cli.run(f"{replay} --execute")).stderr == ""
    assert (await stored(target, name))[0][1].headers == [("trace", b"1"), ("retry", b"1")]
    assert "no record has a header 'error' to drop" in (await cli.run(f"{replay} --drop-header error")).stderr


async def test_a_file_with_a_mistake_writes_nothing(cli, target, name, tmp_path):
    await fill(target, name)
    good = '{"value":"a","partition":0}\n'
    path = tmp_path / "backup"
    mistakes = {'{"value":"b","partition":5}': (1, "--repartition"), '{"value":': (2, "truncated")}
    for line, (status, message) in mistakes.items():
        path.write_text(good * 3000 + line)
        refused = await cli.run(f"produce {name} -i records --file", path, status=status)
        assert "line 3001" in refused.stderr
        assert message in refused.stderr
    await cli.run(f"produce {name} -i records", good, '{"value":"b","partition":5}', status=1)
    await cli.run(f"produce {name} -i records", input=good + '{"value":"b","partition":5}\n', status=1)
    assert await has_records(target, name, 0)


async def test_the_advice_for_an_indented_array_works(cli, target, name, tmp_path):
    await fill(target, name)
    path = tmp_path / "orders.json"
    text = json.dumps([{"id": 1, "note": "ä b"}, {"id": 2}], indent=2)
    path.write_text(text, "utf-16", newline="\r\n")
    advice = re.findall(r"--input \w+", (await cli.run(f"produce {name} --file", path, status=2)).stderr)
    assert advice == ["--input array", "--input whole"]
    await cli.run(f"produce {name} --input array --key-field id --file", path)
    broken = await cli.run(f"produce {name} --input array", input=text.replace("2", "2,"), status=2)
    assert "line 8" in broken.stderr
    exported = (await cli.run(f"consume {name} --exit -o json")).stdout.splitlines()
    await cli.run(f"produce {name} --input array", input=f"[{exported[1]}]")
    assert [(each.key, each.value) for each in (await stored(target, name))[0]] == [
        (b"1", rb'{"id":1,"note":"\u00e4 b"}'),
        *[(b"2", b'{"id":2}')] * 2,
    ]
