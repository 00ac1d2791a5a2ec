"""Imports and mirrors between clusters of processes."""

import asyncio
from base64 import b64encode
from uuid import UUID

import pytest

from kraft.admin.operations.records.producing import RecordDraft, TopicWriter
from kraft.admin.operations.target import Target
from tests.mirrors.sides import running_side
from tests.registry.moving.foreign_records import entry, schema, tombstone
from tests.registry.rest_client import Refused, Rest, record, reference
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.cluster

EVERYTHING = "/schemas?deleted=true&subjectPrefix=:*:"
GUID = UUID(int=42)
PATIENTLY = f"--timeout {PATIENCE}"
TO_THE_END = f"--execute --wait {PATIENCE:.0f}s {PATIENTLY}"
ORDER = record(item="Item")
ITEM = record(name="Item")
LOG = (
    schema("orders/%", 3, 20, ORDER, references=reference("Item", "item")),
    schema("item", 1, 10, ITEM, md5=b64encode(GUID.bytes).decode()),
    schema("broken", 1, 30, "{ nonsense"),
    schema(":.eu:item", 1, 10, deleted=True),
    schema("gone", 1, 5000),
    tombstone("gone", 1),
    entry("CONFIG", ":.eu:", {"compatibilityLevel": "FULL"}),
    entry("MODE", None, {"mode": "READONLY"}),
)


@pytest.fixture
async def old(tmp_path):
    async with running_side(tmp_path / "old", settings={"log.cleaner.backoff.ms": "100"}) as side:
        yield side


@pytest.fixture
async def new(tmp_path):
    async with running_side(tmp_path / "new") as side:
        yield side


def rest_of(side, but=None):
    return Rest(
        next(
            node.node_port for node in side.nodes.plan.nodes if "broker" in node.roles and node.node_id != but
        )
    )


async def write(side, *records):
    await side.kraft(f"topics create _schemas -p 1 --if-not-exists {PATIENTLY}")
    async with Target(side.bootstrap, timeout=PATIENCE) as target, TopicWriter(target, "_schemas") as writer:
        for key, value in records:
            await writer.send(RecordDraft(value, key))


async def shows(rest, path, expected):
    await until(lambda: asyncio.to_thread(rest.get, path), lambda seen: seen == expected)


async def reports(side, words):
    await until(lambda: side.json("mirrors describe old"), lambda seen: words in str(seen["problems"]))


def check_log_arrived(rest):
    found = {
        version["subject"]: (version["version"], version["id"], version["schema"])
        for version in rest.get(EVERYTHING)
    }
    assert found == {
        "orders/%": (3, 20, ORDER),
        "item": (1, 10, ITEM),
        "broken": (1, 30, "{ nonsense"),
        ":.eu:item": (1, 10, '"int"'),
    }
    assert rest.get("/subjects?deletedOnly=true") == [":.eu:item"]
    assert rest.get(f"/schemas/guids/{GUID}")["id"] == 10
    assert rest.get("/config/:.eu:") == {"compatibilityLevel": "FULL"}
    assert rest.register("broken", "{ nonsense") == 30
    assert rest.register("orders%2F%25", ORDER + " ", references=reference("Item", "item")) == 20


async def test_an_import_from_a_topic_and_on_by_the_api(old, new):
    await write(old, *LOG)
    ours = rest_of(new)
    theirs = rest_of(old)
    line = f"schemas import --source {old.bootstrap} {PATIENTLY}"
    assert "would import 4 versions and 1 config" in (await new.kraft(line)).stdout
    assert ours.get(EVERYTHING) == []
    for words in ("imported 4 versions", "nothing is new"):
        result = await new.kraft(f"{line} --execute", status=1)
        assert words in result.stdout
        assert "'broken' with id 30 is stored unparsed" in result.stderr
        check_log_arrived(ours)

    await old.kraft(f"schemas import --source http://127.0.0.1:{ours.port} --execute {PATIENTLY}", status=1)
    check_log_arrived(theirs)
    taken = ours.register("own", '"long"')
    assert 5000 < taken < theirs.register("own", '"long"')

    line = f"{line} --topic _schemas --execute"
    before = ours.get(EVERYTHING)
    await write(old, schema("fine", 1, 40), schema("clash", 1, taken))
    (complaint,) = (await new.kraft(line, status=1)).stderr.splitlines()
    assert f"'clash' with id {taken}" in complaint
    assert ours.get(EVERYTHING) == before

    await write(old, tombstone("clash", 1), schema("twin", 1, 40, '"bytes"'))
    assert "incomplete" in (await new.kraft(line, status=1)).stderr
    assert ours.get("/schemas/ids/40")["schema"] == '"int"'

    await write(old, tombstone("twin", 1), tombstone("broken", 1))
    await new.kraft(line)


async def test_a_mirror_follows_the_topic_through_a_failover_and_a_conflict(old, tmp_path):
    async with running_side(tmp_path / "new", brokers=3) as new:
        assert rest_of(new).register("own", '"long"') == 1
        await new.kraft(
            f"mirrors create old x --source {old.bootstrap} --schemas-topic odd --execute {PATIENTLY}"
        )
        await reports(new, "no topic odd")
        await write(
            old, *LOG, schema("clash", 1, 1), schema("user", 1, 2, references=reference("x", "clash"))
        )
        await new.kraft(f"mirrors alter old --schemas --refresh 200ms {PATIENTLY}")
        await reports(new, "refers to a version that was refused")
        refused = await new.kraft(f"mirrors promote old --execute --wait 0s {PATIENTLY}", status=1)
        assert "Nothing was promoted" in refused.stderr

        leader = (await new.client.leader("__kraft_schemas", 0)).node_id
        await new.nodes.processes[leader].kill()
        ours = rest_of(new, but=leader)
        await write(old, schema("later", 1, 3, '"bytes"'))
        await shows(ours, "/subjects/later/versions", [1])
        assert ours.register("fresh", '"float"') == Refused(42205)
        ours.purge("/subjects/own")
        await shows(ours, "/subjects/user/versions", [1])

        await write(old, *(tombstone(subject, 1) for subject in ("user", "clash", "later")))
        await new.kraft(f"mirrors promote old {TO_THE_END}")
        check_log_arrived(ours)
        assert ours.register("fresh", '"float"') > 5000


async def test_a_mirror_follows_deletes_that_respell_a_schema_and_prune_deletes_nothing(old, new, tmp_path):
    """Karapace sorts the keys of a text that Confluent's registry wrote."""
    ours = rest_of(new)
    first = '{"type":"object","title":"x"}'
    again = '{"title":"x","type":"object"}'
    assert ours.register("own", '"long"') == 1
    await write(old, schema("own", 1, 1), tombstone("own", 1), schema("a", 1, 2, first, schemaType="JSON"))
    await new.kraft(f"mirrors create old x --source {old.bootstrap} --schemas --execute {PATIENTLY}")
    await shows(ours, "/subjects", ["a", "own"])
    (file := tmp_path / "cluster.yaml").write_text("schemas: {}")
    pruned = await new.kraft(f"apply {file} --prune --execute --yes {PATIENTLY}")
    assert "no subjects are changed" in pruned.stderr

    await write(old, schema("a", 1, 2, again, schemaType="JSON", deleted=True))
    await shows(ours, "/subjects", ["own"])
    assert ours.get("/schemas/ids/2")["schema"] == first
    await write(old, tombstone("a", 1))
    await shows(ours, "/subjects?deleted=true", ["own"])


@pytest.mark.parametrize("standstill", ["paused mirror", "frozen node"])
async def test_a_mirror_names_an_unparsed_schema_and_follows_a_compacted_deletion(old, new, standstill):
    async def records_left():
        return sorted(await old.values("_schemas"))

    await old.kraft(
        "topics create _schemas -p 1 --config cleanup.policy=compact --config delete.retention.ms=0 "
        f"--config segment.ms=1 --config min.cleanable.dirty.ratio=0 {PATIENTLY}"
    )
    ours = rest_of(new)
    assert ours.register("own", '"long"') == 1
    await write(old, schema("broken", 1, 30, "{ nonsense"), schema("gone", 1, 31))
    await new.kraft(f"mirrors create old x --source {old.bootstrap} --schemas --execute {PATIENTLY}")
    await until(lambda: new.json("mirrors describe old"), lambda seen: seen["schema_versions"] == 2)
    nodes = new.nodes.processes.values()
    if standstill == "paused mirror":
        await new.kraft(f"mirrors pause old {PATIENTLY}")
    else:  # the mirror keeps what it has read, as in an outage of the network
        for node in nodes:
            node.pause()
    key, _ = schema("gone", 1, 31)  # compaction compares the bytes of keys
    await write(old, (key, None))

    async def compacted():
        await write(old, entry("MODE", None, {"mode": "READONLY"}))  # rolls the segment
        return {1, 2}.isdisjoint(await records_left())

    await until(compacted)
    if standstill == "paused mirror":
        await new.kraft(f"mirrors resume old {PATIENTLY}")
    else:
        for node in nodes:
            node.resume()
    await shows(ours, "/subjects?deleted=true", ["broken", "own"])
    for verb in ("describe", "verify"):
        await until(
            lambda verb=verb: new.kraft(f"mirrors {verb} old {PATIENTLY}"),
            lambda seen: "'broken' with id 30 is stored unparsed" in seen.stderr,
        )


async def test_a_standby_has_the_schemas_and_gives_them_back(old, new):
    theirs = rest_of(old)
    ours = rest_of(new)
    creation = f"--source {old.bootstrap} --all --schemas --refresh 200ms --execute {PATIENTLY}"
    assert "The registry follows" in (await new.kraft(f"mirrors create old {creation}")).stdout
    assert (
        "follows mirror 'old'" in (await new.kraft(f"mirrors create second {creation}", status=None)).stderr
    )
    theirs.register("a", record())
    await shows(ours, EVERYTHING, theirs.get(EVERYTHING))

    await new.kraft(f"mirrors pause old {PATIENTLY}")
    lost = theirs.register("a", record("lost"))
    kept = theirs.register("kept", '"int"')
    assert ours.register("a", record("new")) == ours.call("POST", "/schemas/import", b"{}") == Refused(42205)
    await new.kraft(f"mirrors promote old --force {TO_THE_END}")
    assert ours.register("a", record("new")) > max(lost, kept)

    await new.kraft(f"mirrors reverse old --to {old.bootstrap} {TO_THE_END}")
    await reports(old, f"already has the id {lost}")
    assert theirs.register("b", '"long"') == Refused(42205)
    theirs.purge("/subjects/a/versions/2")
    ours.delete("/subjects/a/versions/1")
    ours.put("/config/a", compatibility="NONE")
    await until(lambda: old.json("mirrors describe old"), lambda seen: seen["schema_versions"] == 2)
    await shows(theirs, "/config/a", {"compatibilityLevel": "NONE"})

    await old.kraft(f"mirrors reverse old --to {new.bootstrap} {TO_THE_END}")
    assert theirs.get("/subjects/a/versions") == [2]
    assert not isinstance(theirs.register("b", '"long"'), Refused)
    theirs.purge("/subjects/a")
    await shows(ours, "/subjects?deleted=true", ["b", "kept"])
