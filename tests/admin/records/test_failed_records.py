"""The unit of a replay is the failed record, which returns once, for the groups in which it failed."""

import random

import pytest
from msgspec.structs import replace

from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.sdk.flows.replay import failed_records, sending
from tests.admin.records.stored import EPOCH, dead_letter, fill, stored
from tests.admin.records.test_complete_reads import open_transaction

each_way = pytest.mark.parametrize("way", ["command", "sdk"])


def letter(origin: str, number: int, group: str) -> RecordDraft:
    draft = dead_letter(origin, number)
    added = (
        ("kraft.failure.group", f"{origin}-{group}".encode()),
        ("kraft.failure.timestamp", b"%d" % EPOCH),
    )
    return replace(draft, headers=(*draft.headers, *added))


async def replay(cli, target, name: str, way: str, **options: bool) -> None:
    if way == "sdk":
        await target.client.topic(f"{name}.failed").replay(**options)
    else:
        await cli.run(f"replay {name}.failed --execute", *(f"--{each.replace('_', '-')}" for each in options))


async def read_by(target, name: str, group: str, topic: str | None = None) -> list[int]:
    source = target.client.topic(topic or name)
    async with source.read(group=f"{name}-{group}", until_end=True) as records:
        return [int(value) async for batch in records.batches() for value in batch.values()]


@each_way
async def test_a_record_returns_once_and_only_for_its_groups(cli, target, name, way):
    failures = [(0, "bill"), (1, "mail"), (2, "bill"), (0, "mail"), (0, "bill")]
    await fill(target, name)
    await fill(target, f"{name}.failed", [letter(name, *each) for each in failures], partitions=2)
    preview = (await cli.run(f"replay {name}.failed")).stdout
    assert "2 further dead letters" in preview
    assert f"for {name}-bill, {name}-mail" in " ".join(preview.split())
    assert "Other clients" in " ".join(preview.split())
    for _ in range(2):
        await replay(cli, target, name, way)
    assert sorted(await target.client.topic(name).values()) == [b"0", b"1", b"2"]
    seen = [sorted(await read_by(target, name, group)) for group in ("bill", "mail", "other")]
    assert seen == [[0, 2], [0, 1], []]

    await produce_records(target, f"{name}.failed", [letter(name, 0, "other")])
    await replay(cli, target, name, way)
    assert [await read_by(target, name, group) for group in ("bill", "other")] == [[], [0]]

    await replay(cli, target, name, way, again=True, all_groups=True)
    assert sorted(await read_by(target, name, "bill")) == [0, 1, 2]


async def test_handlers_and_queues_skip_the_records_of_other_groups(target, name, is_kafka_3):
    await fill(target, name)
    await fill(target, f"{name}.failed", [letter(name, n, group) for n, group in enumerate("rqx" * 2)])
    await target.client.topic(f"{name}.failed").replay()
    topic = target.client.topic(name)
    handled = []
    tasks = []
    async with topic.read(group=f"{name}-r") as records:
        await records.handle(lambda record: handled.append(int(record.value)), until_end=True)
    assert handled == [0, 3]
    if is_kafka_3:
        pytest.skip("share groups need Kafka 4")
    async with topic.queue(f"{name}-q") as queue:
        await queue.handle(lambda task: tasks.append(int(task.value)), until_end=True)
    assert sorted(tasks) == [1, 4]


async def test_a_forwarded_address_hides_nothing_in_the_next_topic(target, name):
    await fill(target, name)
    await fill(target, f"{name}.failed", [letter(name, 0, "bill")])
    await target.client.topic(f"{name}.failed").replay()
    ((returned,),) = await stored(target, name)
    await fill(target, f"{name}-next", [RecordDraft(returned.value, headers=tuple(returned.headers))])
    assert await read_by(target, name, "mail", f"{name}-next") == [0]


async def test_another_record_at_the_same_offset_is_no_duplicate(target, name):
    of_recreated_topic = replace(letter(name, 0, "bill"), value=b"7")
    await fill(target, name)
    await fill(target, f"{name}.failed", [letter(name, 0, "bill"), of_recreated_topic])
    await target.client.topic(f"{name}.failed").replay()
    assert await read_by(target, name, "bill") == [0, 7]


@pytest.mark.parametrize("limit", [None, "marks", "records"])
async def test_each_group_gets_its_records_once_at_any_limit(target, name, monkeypatch, limit):
    monkeypatch.setattr(sending, "BURST_BYTES", 6000)
    if limit == "marks":
        monkeypatch.setattr(sending, "MAX_METADATA", 120)
    elif limit == "records":
        monkeypatch.setattr(failed_records, "MOST_RECORDS", 20)
    shuffled = random.Random(1).sample(range(150), 150)
    letters = [letter(name, n, "bill") for n in range(150)] + [letter(name, n, "mail") for n in shuffled]
    await fill(target, name)
    await fill(target, f"{name}.failed", letters)
    assert (await target.client.topic(f"{name}.failed").replay() == 150) == (limit is None)
    for group in ("bill", "mail"):
        assert sorted(await read_by(target, name, group)) == [*range(150)]


@each_way
async def test_a_compacted_topic_gets_no_address_and_keeps_its_newer_values(cli, target, name, way, caplog):
    stored = [RecordDraft(b"%d" % number, b"k%d" % number) for number in range(3)]
    newer = [RecordDraft(b"40", b"k0"), RecordDraft(None, b"k2")]
    await fill(target, name, [*stored, *newer], cleanup_policy="compact")
    await fill(target, f"{name}.failed", [letter(name, number, "bill") for number in range(3)])
    left_out = "Left out: 2 dead letters whose keys have a newer record"
    assert left_out in (await cli.run(f"replay {name}.failed")).stderr
    await replay(cli, target, name, way)
    assert way == "command" or left_out in caplog.text
    async with target.client.topic(name).read(group=f"{name}-other", until_end=True) as records:
        assert [record.raw_key async for record in records][5:] == [b"k1"]
    assert "3 dead letters replayed before" in (await cli.run(f"replay {name}.failed")).stderr


async def test_a_gap_at_the_failed_record_shows_that_its_key_had_a_newer_record(cli, target, name):
    await fill(target, name, [RecordDraft(b"0", b"k0")], cleanup_policy="compact")
    async with open_transaction(target, name, key=b"k1") as producer:
        await producer.abort()  # leaves a gap at once, for which the cleaner would need a while
    await produce_records(target, name, [RecordDraft(b"3", b"k3")])
    await fill(target, f"{name}.failed", [letter(name, number, "bill") for number in (0, 1)])
    assert "Left out: 1 dead letter" in (await cli.run(f"replay {name}.failed --execute")).stderr
    assert await target.client.topic(name).values() == [b"0", b"3", b"0"]


async def test_in_another_compacted_topic_the_timestamps_decide(cli, target, name):
    stored = [
        RecordDraft(b"old", b"k0", timestamp=EPOCH - 1),
        RecordDraft(b"new", b"k1", timestamp=EPOCH + 1),
    ]
    await fill(target, f"{name}-2", stored, cleanup_policy="compact")
    await fill(target, f"{name}.failed", [letter(name, number, "bill") for number in range(2)])
    await cli.run(f"replay {name}.failed --to {name}-2 --execute")
    assert await target.client.topic(f"{name}-2").values() == [b"old", b"new", b"0"]


async def test_the_group_of_the_replays_says_what_it_is(cli, target, name):
    await fill(target, name)
    await fill(target, f"{name}.failed", [letter(name, 0, "bill")])
    await replay(cli, target, name, "sdk")
    group = f"kraft-replay.{name}.failed"
    assert "remembers replays" in (await cli.run(f"groups describe {group}")).stdout
    assert group not in (await cli.run(f"topics describe {name}.failed")).stdout
    assert "remembers which dead letters" in (await cli.run(f"groups delete {group} --dry-run")).stderr


async def test_a_kept_timestamp_is_that_of_the_failed_record(cli, target, name):
    await fill(target, name)
    await fill(target, f"{name}.failed", [letter(name, 0, "bill")])
    await cli.run(f"replay {name}.failed --keep-timestamps --execute")
    assert (await stored(target, name))[0][0].timestamp == EPOCH


async def test_a_dead_letter_of_an_unknown_program_needs_a_destination(cli, target, name):
    await fill(target, name, [RecordDraft(b"tea", headers=(("dead-letter-topic", b"orders"),))])
    assert "--to" in (await cli.run(f"replay {name} --execute", status=2)).stderr
    assert len((await stored(target, name))[0]) == 1
