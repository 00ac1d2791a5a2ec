"""A command gives the result that the user means, or one line that names the doubt."""

import asyncio
import json

import pytest
from confluent_kafka import Producer

from kraft.admin.operations.records.producing import RecordDraft
from tests.admin.records.stored import EPOCH, contents, fill, has_records, numbered
from tests.waiting import PATIENCE

KEYS = [f"user-{n}" for n in range(12)]


async def written_by_librdkafka(target, name: str, partitioner: str = "consistent_random") -> None:
    await fill(target, name, partitions=5, cleanup_policy="compact")
    producer = Producer({"bootstrap.servers": target.address, "partitioner": partitioner})
    for key in KEYS:
        producer.produce(name, b"v", key)
    assert await asyncio.to_thread(producer.flush, PATIENCE) == 0


async def live_keys(target, name: str) -> list[str]:
    newest = ({key: value for _, key, value, _ in each} for each in await contents(target, name))
    return sorted(key.decode() for each in newest for key, value in each.items() if value is not None)


async def test_a_tombstone_that_misses_its_key_says_how_to_meet_it(cli, target, name):
    await written_by_librdkafka(target, name)
    delete = f"produce {name} --key user-1 --tombstone"
    refusal = (await cli.run(delete, status=1)).stderr
    assert "key 'user-1' keeps its value in partition" in refusal
    assert "Pass --partitioner crc32." in refusal
    assert await has_records(target, name, len(KEYS))
    assert "keeps its value" in (await cli.run(delete, "--partitioner", "murmur2")).stderr
    assert (await cli.run(delete, "--partitioner", "crc32")).stderr == ""
    assert "user-1" not in await live_keys(target, name)
    assert "--partitioner" in (await cli.run(delete, "-X", "partitioner=consistent", status=2)).stderr


@pytest.mark.parametrize("partitioner", ["consistent_random", "fnv1a_random", "murmur2_random"])
async def test_each_partitioner_meets_the_keys_of_librdkafka(cli, target, name, partitioner):
    await written_by_librdkafka(target, name, partitioner)
    await fill(target, f"{name}-2", [RecordDraft(None, key.encode()) for key in KEYS[:6]])
    await cli.run(f"replay {name}-2 --to {name} --execute --partitioner {partitioner}")
    assert await live_keys(target, name) == sorted(KEYS[6:])
    lines = "".join(json.dumps({"key": key, "value": None, "partition": 0}) + "\n" for key in KEYS[6:])
    await cli.run(f"produce {name} -i records --partitioner {partitioner}", input=lines)
    assert await live_keys(target, name) == []


async def test_values_for_a_compacted_topic_are_checked_like_tombstones(cli, target, name):
    await written_by_librdkafka(target, name)
    await fill(target, f"{name}-2", [RecordDraft(b"new", b"user-1")])
    assert "keeps its value" in (await cli.run(f"replay {name}-2 --to {name}", status=1)).stderr
    assert "are placed by crc32" in (await cli.run(f"produce {name} v --key unseen", status=1)).stderr
    piped = await cli.run(f"produce {name} -K :", input="user-1:new\n", status=1)
    assert "keeps its value" in piped.stderr
    assert await has_records(target, name, len(KEYS))


async def test_a_preview_refuses_a_record_without_a_key_for_a_compacted_topic(cli, target, name):
    await fill(target, name, [RecordDraft(b"1", b"a"), RecordDraft(b"2")])
    await fill(target, f"{name}-2", cleanup_policy="compact")
    for command in (f"replay {name} --to {name}-2", f"copy {name} --as {name}-2"):
        assert f"offset 1 of {name}-0 has no key" in (await cli.run(command, status=1)).stderr
        await cli.run(command, "--key", "*")


async def test_a_tombstone_that_removes_nothing_says_so(cli, target, name):
    await fill(target, name, [RecordDraft(b"v", b"\0\xff")])
    notes = (await cli.run_json(f"produce {name} --key 0x00ff --tombstone"))["notes"]
    assert notes == [
        f"{name} is not compacted, so a tombstone removes no record",
        f"no value for key '0x00ff' was found in {name}",
    ]


async def test_records_past_the_retention_are_refused(cli, target, name, tmp_path):
    await fill(target, name, numbered(range(3)))
    await fill(target, f"{name}-2", retention_ms="604800000")
    replay = await cli.run(f"replay {name} --to {name}-2 --keep-timestamps --execute", status=1)
    assert "past the retention" in replay.stderr
    assert "warning" not in (await cli.run(f"replay {name} --to {name}-2")).stderr
    backup = (await cli.run(f"consume {name} --exit -o json")).stdout
    refusal = (await cli.run(f"produce {name}-2", input=backup, status=1)).stderr
    assert f"past the retention of {name}-2 (7d)" in refusal
    assert "--timestamp now" in refusal
    (file := tmp_path / "last-is-old.jsonl").write_text(json.dumps({"key": "a", "value": 1}) + "\n" + backup)
    await cli.run(f"produce {name}-2 -i records --file", file, status=1)
    await cli.run(f"copy {name} --as {name}-2 --execute", status=1)
    assert await has_records(target, f"{name}-2", 0)
    assert (await cli.run(f"produce {name}-2 --allow-expired", input=backup)).stderr == ""
    assert (await cli.run(f"produce {name}-2 --timestamp now", input=backup)).stderr == ""
    assert (await cli.run(f"produce {name}", input=backup)).stderr == ""


@pytest.mark.parametrize(
    ("configs", "warning"),
    [
        ({"message_timestamp_type": "LogAppendTime"}, "replaces the given timestamps"),
        ({"retention_bytes": "10"}, "the first records may be deleted"),
        ({}, "the kept partitions do not match the keys"),
    ],
)
async def test_an_import_that_the_topic_changes_gives_a_warning(cli, target, name, configs, warning):
    await fill(target, name, partitions=3, **configs)
    lines = (
        json.dumps({"key": key, "value": 1, "partition": n % 2, "timestamp": EPOCH})
        for n, key in enumerate(KEYS)
    )
    assert warning in (await cli.run(f"produce {name} -i records", input="\n".join(lines))).stderr


async def test_a_file_beyond_the_size_of_the_retention_is_refused(cli, target, name, tmp_path):
    await fill(target, name, retention_bytes="10")
    (file := tmp_path / "lines").write_text("123456\n123456\n")
    assert "retention.bytes" in (await cli.run(f"produce {name} --file", file, status=1)).stderr
    assert await has_records(target, name, 0)
    assert (await cli.run(f"produce {name} --allow-expired --file", file)).stderr == ""


async def test_a_condition_without_effect_is_named(cli, target, name):
    await fill(target, name, numbered(range(3)))
    warnings = {
        "--field nn=1": "no searched record has the field nn",
        "--field od=1": "no searched record has the field od. Did you mean 'odd'?",
        "--field n>1,000": "no searched record has a text in the field n, to compare with '1,000'",
        "--field n=1,odd=1": "compares n with the literal text '1,odd=1'",
        "--field n=>1": "compares n with the literal text '>1'",
        "--header source!=web": "no searched record has the header 'source!'",
        "--value n>1": "not as a condition on a field",
        "--from 2 --until 1": "the range is empty",
        "--from -1 --until -2": "the range is empty",
    }
    for flags, warning in warnings.items():
        assert warning in (await cli.run(f"consume {name} --exit {flags}")).stderr
    assert "the field nn" in (await cli.run(f"replay {name} --to {name} --field nn=1")).stderr
    for flags in ("--field n=7", "--field 'n>0 and odd=0'", "--last 1 --field n", "--until 500"):
        assert (await cli.run(f"consume {name} --exit {flags}")).stderr == ""


async def test_no_flag_is_ignored(cli, target, name):
    await fill(target, name)
    for line in (
        f"consume {name} --exit --key a --key b",
        f"replay {name} --value a --value b",
        f"copy {name} --as {name}-2 --value ''",
        f"produce {name} a --key-field ''",
        f"produce {name} a --key-separator ''",
        f"""produce {name} '{{"id":1}}' --key-field id=2""",
        f"""produce {name} '{{"value":1}}' --input records --key-separator :""",
    ):
        await cli.run(line, status=2)
    assert await has_records(target, name, 0)


async def test_a_file_name_that_misleads_is_named(cli, target, name, tmp_path):
    await fill(target, name)
    file = tmp_path / "a.xlsx"
    assert "would get JSON lines" in (await cli.run(f"consume {name} --file", file, status=2)).stderr
    await cli.run(f"consume {name} -o json --file", file)
    assert "with --file" in (await cli.run(f"produce {name}", file, status=2)).stderr
    await cli.run(f"produce {name} --input lines", file)
