"""`kraft mirrors` between two clusters."""

import asyncio

import pytest

from cli.contexts.store import ClusterContext, editing_contexts
from cli.embedded import complete
from kafkawire.private.mirrors import (
    ATTACH_MIRROR_TOPICS,
    TRUNCATE_MIRROR_TOPIC,
    MirrorTopics,
    TopicTruncation,
)
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.mirrors.calls import ask
from kraft.admin.operations.mirrors.promotion import Promotion
from kraft.admin.operations.records.producing import RecordDraft, TopicWriter
from kraft.admin.operations.target import Target
from kraft.admin.operations.tokens import TOKEN_FILE
from tests.admin.commands.clients.scenes import join_classic, open_transaction
from tests.admin.mirrors.sites import Site, two_brokers
from tests.waiting import PATIENCE, until

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("mirror commands")]

EXECUTE = f"--execute --wait {PATIENCE:g}s"
FIRST = {0: "a", 1: "b"}


async def mirror(old, new, name):
    """Mirror a topic of two partitions, with the records FIRST."""
    await old("topics create -p 2 -r 2", name)
    await old.write(name, *FIRST.values())
    await new(f"mirrors create {name} {name}* --source {old.address} --execute")
    await new.has(name, FIRST)


async def has_open_transaction(site, name):
    await until(lambda: site("mirrors describe", name), lambda seen: "a transaction is open" in seen.stdout)


async def test_a_move_from_the_preview_to_the_deletion(old, new, name):
    await old(f"topics create -p 2 {name} {name}-empty {name}-taken {name}-no")
    await new(f"topics create -p 1 {name}-empty {name}-taken")
    await new.write(f"{name}-taken", "own")
    await old.write(name, *FIRST.values())
    await commit_offsets(old.target, name, {(name, 0): 1})
    await old("users set", name, input="s3cret\n")
    await old("quotas set request_percentage=5 --user", name)
    await old("configs set consumer.session.timeout.ms=50000 --group", name)
    create = f"mirrors create {name} {name}* typo --exclude *-no --source {old.address}"
    plan = await new.json(create)
    assert [topic["name"] for topic in plan["topics"]] == [name, f"{name}-empty"]
    left = {item["kind"] for item in plan["left_behind"] if name in str(item["names"])}
    assert left == {"users", "quotas", "group configs"}
    assert ["'typo'" in warning for warning in plan["warnings"]] == [True]
    assert name not in (await new("mirrors list")).stdout

    assert f"{name}-taken: this cluster's topic has records" in (await new(create, "--execute")).stdout
    assert "read-only" in (await new("produce", name, "early", status=1)).stderr
    assert "exists" in (await new(create, status=1)).stderr
    assert await asyncio.to_thread(complete, ["mirrors", "verify", *new.flags], name) == [name]
    assert "still copies 2 topics" in (await new("mirrors delete", name, status=1)).stderr
    assert f"--exclude {name}-taken" in (await new("mirrors promote", name)).stdout
    assert (await new(f"mirrors promote {name} *-empty {EXECUTE} -o name")).rows == [f"{name}-empty"]
    settings = (await new.json(f"mirrors alter {name} --exclude *-taken --throttle 1MB"))["settings"]
    assert (settings["excluded"], settings["throttle"]) == (["*-no", "*-taken"], 10**6)

    (promoted,) = (await new.json(f"mirrors promote {name} {EXECUTE}"))["topics"]
    assert promoted["stop_offsets"] == {"0": 2, "1": 0}
    await new.write(name, "c")
    assert (await new.json("groups describe", name))["offsets"][0]["committed"] == 1
    assert f"{name} 2 0 0" in (await new("mirrors verify", name)).rows
    assert (await new.json(f"mirrors promote {name} {EXECUTE}"))["topics"] == []
    await new("mirrors delete", name)
    assert await new.values(name) == FIRST | {2: "c"}


async def test_a_promotion_waits_and_tells_of_late_records(old, new, name, monkeypatch):
    await mirror(old, new, name)
    await new("mirrors pause", name)
    assert "is paused" in (await new(f"mirrors promote {name} --execute --wait 0", status=1)).stderr
    await new("mirrors resume", name)
    producer = await open_transaction(old.target, name, name)
    await has_open_transaction(new, name)
    refused = await new(f"mirrors promote {name} --execute --wait 0", status=1)
    assert "Nothing was promoted" in refused.stderr
    await producer.commit()
    await producer.close()
    await commit_offsets(old.target, name, {(name, 0): 1})
    await join_classic(old.target, name, name)
    stop = Promotion.stop

    async def stop_and_write(promotion):
        await stop(promotion)
        async with Target(old.address, timeout=PATIENCE) as target, TopicWriter(target, name) as writer:
            await writer.send(RecordDraft(b"late", partition=0))

    monkeypatch.setattr(Promotion, "stop", stop_and_write)
    output = await new(f"mirrors promote {name} {EXECUTE}", status=1)
    assert f"{name} 0 4 1" in output.rows
    for warning in ("still has members", "still receives writes", "lack 1 record"):
        assert warning in output.stderr

    await old("topics alter --partitions 3", name)
    await old(f"produce {name} --partition 2 later")
    await commit_offsets(old.target, f"{name}-forgotten", {(name, 0): 2})
    expected = {f"{name} 0 4 1", f"{name} 2 0 1", f"{name}-forgotten {name} 0 - 2"}
    await until(lambda: new("mirrors verify", name, status=1), lambda seen: expected <= {*seen.rows})
    assert expected <= {*(await new("mirrors describe", name)).rows}
    await old("topics delete --execute", name)
    await until(
        lambda: new("mirrors verify", name, status=None), lambda seen: f"deleted them: {name}" in seen.stdout
    )


async def test_verify_goes_on_after_a_topic_that_was_deleted_and_promoted(old, new, name):
    await old(f"topics create -p 1 {name}-gone")
    await old.write(f"{name}-gone", "a")
    await mirror(old, new, name)
    await new.has(f"{name}-gone", {0: "a"})
    await old(f"topics delete {name}-gone --execute")
    await new.reports(name, "deleted")
    await new(f"mirrors promote {name} {name}-gone --force --execute")
    verified = await new("mirrors verify", name, status=1)
    assert f"the source has deleted them: {name}-gone" in verified.stdout
    assert f"{name} 2 0 0" in verified.rows
    await new(f"mirrors promote {name} {EXECUTE}")


async def test_a_group_that_the_source_deletes_loses_its_copied_offsets(old, new, name):
    await mirror(old, new, name)
    await new(f"mirrors alter {name} --refresh 200ms")
    await commit_offsets(old.target, name, {(name, 0): 1})
    await until(lambda: new("groups list -o name"), lambda seen: name in seen.rows)
    await old("groups delete --execute", name)
    await until(lambda: new("groups list -o name"), lambda seen: name not in seen.rows)
    await new(f"mirrors promote {name} {EXECUTE}")


async def test_a_forced_promotion_needs_no_source(new, name, offline_cli, tmp_path):
    async with two_brokers(tmp_path) as address:
        lost = Site(address, offline_cli)
        async with lost.target:
            await mirror(lost, new, name)
            await (await open_transaction(lost.target, name, name)).close()
            await has_open_transaction(new, name)
    output = await new(f"mirrors promote {name} --force --execute")
    assert f"{name}-0 from offset 2 on get aborted" in output.stderr
    await new.write(name, "c")
    assert await new.values(name) == FIRST | {4: "c"}


async def test_a_reversal_sets_records_aside_and_can_be_reversed(old, new, name):
    await mirror(old, new, name)
    await new(f"mirrors promote {name} --force --execute")
    await new.write(name, "new")
    await old.write(name, "alone")
    await (await open_transaction(old.target, name, name)).close()
    await old.write(name, "hidden")
    reverse = f"mirrors reverse {name} --to {old.address}"
    await new(f"topics create -p 1 {name}-since")
    preview = await new(reverse)
    assert f"{name} 0 2 3" in preview.rows
    assert f"would copy {name}-since in full" in preview.stdout
    await new(f"topics delete {name}-since")
    assert f"Saved 3 records in {name}.set-aside." in (await new(f"{reverse} {EXECUTE}")).rows
    await old.has(name, FIRST | {2: "new"})
    assert (await new.json(f"{reverse} {EXECUTE}"))["cuts"] == []
    assert [
        (record.value, *dict(record.headers).values()) for record in await old.records(f"{name}.set-aside")
    ] == [
        (b"alone", b"2"),
        (b"undecided", b"3", b"true"),
        (b"hidden", b"4", b"true"),
    ]

    await new.write(name, "last")
    assert (
        "No record was removed." in (await old(f"mirrors reverse {name} --to {new.address} {EXECUTE}")).rows
    )
    await new("produce", name, "refused", status=1)
    await old.write(name, "home")
    await new.has(name, FIRST | {2: "new", 3: "last", 4: "home"})
    assert (await old.json("mirrors describe", name))["late"]["records"] == []
    assert [topic["equal"] for topic in (await new.json("mirrors verify", name))["topics"]] == [5]


async def test_an_unfinished_reversal_can_be_given_up_or_continued(old, new, name):
    await mirror(old, new, name)
    producer = await open_transaction(old.target, name, name)
    reverse = f"mirrors reverse {name} --to {old.address}"
    assert "To give up" in (await new(f"{reverse} --execute --wait 0", status=1)).stderr
    await old(f"mirrors promote {name} --force --execute")
    await old.write(name, "c")
    await new(f"{reverse} --execute --wait 0", status=1)
    await old("produce", name, "refused", status=1)
    await producer.commit()
    await producer.close()
    with editing_contexts() as stored:
        stored.put(ClusterContext("a", old.address, protected=True))
        stored.put(ClusterContext("b", new.address, protected=True))
    await new(f"{reverse} {EXECUTE} --confirm a", status=7)
    await new(f"{reverse} {EXECUTE} --confirm a,b")
    assert await new.values(name) == FIRST | {2: "undecided", 3: "c"}


async def test_a_truncation_ends_a_divergence_and_a_gap_needs_none(old, new, name):
    await mirror(old, new, name)
    await new(f"mirrors promote {name} --force --execute")
    await new.write(name, "own")
    await old.write(name, *"cde")
    await ask(new.target, ATTACH_MIRROR_TOPICS, MirrorTopics(name, (name,)))
    await ask(new.target, TRUNCATE_MIRROR_TOPIC, TopicTruncation(name, name))  # removes no record
    (problem,) = await new.reports(name, "diverged")
    truncate = f"mirrors truncate {name} {name}"
    assert truncate in problem["remedy"]
    assert (await new.json("mirrors verify", name, status=1))["topics"][0]["differences"] == {"0": 2}
    await new(f"topics create -p 2 {name}.set-aside --config retention.ms=7d")
    assert "would not keep" in (await new(truncate, "--execute", status=1)).stderr
    await new(f"topics alter {name}.set-aside --config retention.ms=-1")
    for mode in ("--dry-run", "--execute"):
        assert f"{name} 0 2 1" in (await new(truncate, mode)).rows
    await new.has(name, dict(enumerate("abcde")))
    assert (await new(truncate, "--execute")).rows == ["No partition needs a truncation."]

    await new("mirrors pause", name)
    await old.write(name, "f")
    await old("topics truncate --execute", name)
    await old.write(name, "g")
    await new("mirrors resume", name)
    await new.has(name, {6: "g"})
    assert f"{name} 1" in (await new("mirrors describe", name)).rows  # the skipped offsets
    assert list((await new.values(f"{name}.set-aside")).values()) == ["own"]


async def test_a_login_comes_from_a_file_and_is_never_shown(secured, new, name, offline_cli, tmp_path):
    def config(settings):
        path = tmp_path / "source.properties"
        path.write_text("\n".join(map("=".join, settings.items())))
        return f"--source-config={path}"

    await offline_cli.run("topics create -p 1", name, *secured.flags("admin"))
    wrong = secured.settings("admin") | {"sasl.password": "wrong"}
    assert "login" in (await new("mirrors create", name, name, config(wrong), status=1)).stderr
    await new("mirrors create --execute", name, name, config(secured.settings("admin")))
    shown = await new.json("mirrors describe", name)
    assert shown["username"] == "admin"
    assert secured.password("admin") not in str(shown)
    (tmp_path / "token").write_text(secured.token("admin"))
    token = config(secured.listener | {TOKEN_FILE: str(tmp_path / "token")})
    assert "one fixed token" in (await new("mirrors alter", name, token)).stderr
    await offline_cli.run("produce", name, "a", *secured.flags("admin"))
    await new(f"mirrors promote {name} {EXECUTE}")
    assert await new.values(name) == {0: "a"}


async def test_bad_input_gets_one_line(old, new, name):
    await mirror(old, new, name)
    for line, status, words in (
        ("create other --all", 2, "Pass --source HOST:PORT"),
        (f"create other --source {old.address}", 2, "pass --all"),
        (f"create other --all --source {new.address}", 1, "own id"),
        (f"describe {name}x", 1, f"Did you mean '{name}'?"),
        (f"promote {name} nothing* --execute", 1, "no mirrored topic matches"),
        (f"truncate {name} nothing", 1, "has no topic 'nothing'"),
        (f"alter {name} --remove-topic other", 2, "no pattern 'other'"),
        (f"reverse {name} --to {new.address}", 2, "is not the mirror's source"),
    ):
        (error,) = (await new(f"mirrors {line}", status=status)).stderr.splitlines()
        assert words in error


@pytest.mark.apache
async def test_apache_kafka_is_a_source_without_a_reversal(apache_bootstrap, new, name, offline_cli):
    await mirror(Site(apache_bootstrap, offline_cli), new, name)
    refused = await new(f"mirrors reverse {name} --to {apache_bootstrap}", status=6)
    assert "kraft copy --follow" in refused.stderr
    await new(f"mirrors promote {name} {EXECUTE}")
    assert f"{name} 2 0 0" in (await new("mirrors verify", name)).rows
