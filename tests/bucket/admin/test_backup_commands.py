"""`kraft backups` on a running cluster, and on its bucket alone."""

import re

import pytest

from cli.commands.backups import new_url
from kafkawire.private.table import PRIVATE_CALLS
from kraft.admin.operations.backups.status import backup_status, problem_lines
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.topics.offsets import list_offsets
from replication.backups.names import CatalogName
from tests.admin.mirror_views.scenes import send
from tests.bucket.admin.scenes import back_up
from tests.docs.snippets import ROOT
from tests.waiting import PATIENCE, until

KEY = "object.storage.secrets.key"
VERBS = ("create", "create --execute", "list", "describe", "verify", "repair", "restore orders --as new")
HARMS = {
    "missing": lambda path: path.unlink(),
    "truncated": lambda path: path.write_bytes(path.read_bytes()[:20]),
    "damaged": lambda path: path.write_bytes(path.read_bytes()[::-1]),
}


def one_line(output):
    (line,) = output.stderr.splitlines()
    return line


async def test_a_cluster_without_a_bucket_and_an_older_cluster_say_so(bare, cli, monkeypatch):
    assert "no bucket" in (await cli.run("backups status")).stdout
    for verb in VERBS:
        assert "object.storage.url" in one_line(await cli.run(f"backups {verb}", status=1))
    for name in [call for call in PRIVATE_CALLS if call.startswith("backups.")]:
        monkeypatch.delitem(PRIVATE_CALLS, name)
    for verb in ("status", *VERBS):
        assert "need kraft-node 0.10.0" in one_line(await cli.run(f"backups {verb}", status=6))
    for line in ("topics list -o table", "topics describe orders -o table", "cluster --timeout 120"):
        assert not re.search("bucket|backup", str(await cli.run(line, status=None)))


async def test_a_url_that_does_not_work_is_named_when_it_is_set(bare, cli, folder, monkeypatch):
    monkeypatch.setattr(new_url, "WAIT", PATIENCE)
    line = "configs set --cluster object.storage.url="
    assert one_line(await cli.run(f"{line}{folder}", status=1)).endswith("Correct the value.")
    assert "does not exist" in one_line(await cli.run(f"{line}{folder.as_uri()}/no/such/"))
    assert "turns backups on" not in (await cli.run("backups status", status=3)).stdout
    assert "up to 1ms" in (await cli.run("backups create --execute --wait 1ms", status=1)).stderr
    assert (await cli.run(f"{line}{folder.as_uri()}/")).stderr == ""
    assert (await backup_status(bare)).url == folder.as_uri()


async def test_an_unfinished_move_is_shown_and_can_be_cancelled(site, cli, folder, monkeypatch):
    monkeypatch.setattr(new_url, "WAIT", PATIENCE)
    await cli.run("topics create clicks -c remote.storage.enable=true")
    unmounted = (folder.parent / "unmounted/shop").as_uri()
    warnings = (await cli.run(f"configs set --cluster object.storage.url={unmounted}")).stderr
    assert "Mount the volume" in warnings
    assert f"keep {folder.as_uri()}" in warnings
    assert "moving to" in (await cli.run("backups status -o table", status=3)).stdout
    cancelled = await cli.run(f"configs set --cluster object.storage.url={folder.as_uri()}")
    assert "this cancels the move" in cancelled.stderr
    await until(lambda: backup_status(site), lambda status: not (status.moving_to or status.problems))


async def test_a_new_url_names_the_kept_points_that_stay_behind(site, cli, folder, monkeypatch):
    monkeypatch.setattr(new_url, "WAIT", PATIENCE)
    preview = f"configs set --cluster object.storage.url={folder.as_uri()}-2 --dry-run"
    assert "kept" not in (await cli.run(preview)).stderr
    await cli.run("backups keep audit --execute")
    assert f"{folder.as_uri()} has 1 kept point" in (await cli.run(preview)).stderr


async def test_a_verification_names_the_topics_that_are_left_out(site, cli):
    await cli.run("configs set --topic orders backup.enable=false --execute --yes")
    await cli.run("backups create --execute")
    assert "no records of orders" in one_line(await cli.run("backups verify"))


async def test_a_deleted_topic_and_an_earlier_moment_come_back(site, cli):
    first = (await cli.run("backups list")).rows[1].split()
    await send(site, "orders", "d")
    await cli.run("backups create --execute")
    assert "--as" in one_line(await cli.run("backups restore orders", status=1))
    assert "kraft backups restore" in (await cli.run("topics delete orders --dry-run")).stderr
    await cli.run("topics delete orders")
    await cli.run("backups create --execute")
    preview = await cli.run("backups restore orders")
    assert "would restore orders" in preview.stdout
    assert "expire 1d after the restore" in preview.stderr
    assert (await cli.run("topics list")).rows == []
    for name, flags, values in (
        ("orders", "", "abcd"),
        ("x", f"--at {first[0]}", "abc"),
        ("y", f"--at {first[1]}", "abc"),
    ):
        await cli.run(f"backups restore orders --execute --as {name} {flags}")
        assert (await cli.run(f"consume {name} --exit")).rows == [*values]
    assert "oldest" in one_line(await cli.run("backups restore orders --as z --at '2h ago'", status=1))
    assert "nothing" in one_line(await cli.run("backups restore nothing", status=1))


async def test_the_bucket_alone_gives_the_same_answers(site, cli, folder, tmp_path, monkeypatch):
    await cli.run("users set shop", input="s3cret\n")
    assert KEY in (await cli.run("backups create --execute")).stderr
    await cli.run(f"configs set --cluster {KEY}={'a' * 64}")
    assert KEY not in (await cli.run("backups create --execute")).stderr
    answers = {verb: await cli.run_json(f"backups {verb}") for verb in ("list", "describe", "verify")}
    assert [(topic["name"], topic["records"]) for topic in answers["describe"]["topics"]] == [("orders", 3)]
    await site.nodes.stop(site.nodes.plan.nodes[-1])
    assert "name the bucket's URL" in one_line(await cli.run("backups list", status=1))
    assert "not decrypted" in one_line(await cli.run("backups verify", folder.as_uri()))
    wrong = await cli.run(f"backups verify {folder.as_uri()} --set {KEY}={'b' * 64}", status=1)
    assert "is not the key" in one_line(wrong)
    monkeypatch.setenv("KRAFT_OBJECT_STORAGE_SECRETS_KEY", "a" * 64)
    (file := tmp_path / "node.properties").write_text(f"node.id=1\nobject.storage.url={folder.as_uri()}\n")
    for verb, answer in answers.items():
        assert await cli.run_json(f"backups {verb} --config", file) == answer


async def test_the_advice_of_a_verification_repairs_the_backup(site, cli, folder):
    for word, harm in HARMS.items():
        harm(path := max(folder.glob("data/*")))
        report = await cli.run("backups verify --topic 'ord*'", status=1)
        assert report.rows[1].startswith(f"orders 0 0-2 data/{path.name} is {word}")
        (advice,) = re.findall("`kraft (.+)`", report.stdout)
        assert "can upload these again" in (await cli.run(advice)).stdout
        assert (await cli.run("backups verify -o name", status=1)).rows == [f"data/{path.name}"]
        assert path.name in (await cli.run("backups status", status=3)).stdout
        assert path.name in (await cli.run("doctor", status=None)).stdout
        assert "is intact" in (await cli.run(advice, "--execute")).stdout
    await cli.run("backups restore orders --as copy --execute")
    assert (await cli.run("consume copy --exit")).rows == [*"abc"]


async def test_the_advice_for_a_bad_catalog_gives_a_new_catalog(site, cli, folder):
    for word, harm in HARMS.items():
        harm(max(folder.glob("catalogs/*")))
        line = one_line(await cli.run("backups verify", status=1))
        assert word in line
        await cli.run(*re.findall("`kraft (.+)`", line))
        await cli.run("backups verify")


async def test_a_store_that_is_away_ends_the_wait_with_its_cause(site, cli, folder):
    away = folder.rename(folder.with_name("away"))
    folder.write_text("no folder")
    await send(site, "orders", "d")
    await until(
        lambda: cli.run("backups create --execute --wait 0", status=1),
        lambda seen: str(folder) in seen.stderr,
    )
    assert "Problems" in (await cli.run("backups status", status=3)).stdout
    folder.unlink()
    away.rename(folder)
    await cli.run("backups create --execute")


async def test_a_restore_names_its_missing_object_and_is_no_problem_itself(site, cli, folder):
    (path := max(folder.glob("data/*"))).unlink()
    ended = await cli.run("backups restore orders --as copy --execute --wait 0", status=1)
    assert f"{path.name} is missing" in ended.stderr.splitlines()[-1]
    overview = await cli.run("cluster", status=None)
    assert "restoring 1 topic" in overview.stdout
    assert overview.rows[-1] != "healthy"
    await cli.run("configs set --cluster backup.interval.ms=100")
    status = await until(
        lambda: backup_status(site), lambda status: any(problem.is_backlog for problem in status.problems)
    )
    assert "being restored" not in str(problem_lines(status.problems))


@pytest.fixture
async def tiered(site, cli):
    """The topic `old` has ten records of 100 kB that are only in the bucket."""
    await cli.run("topics create old -p 1 -c remote.storage.enable=true -c local.retention.ms=1")
    await send(site, "old", *["x" * 100_000] * 10)
    await back_up(site)
    topics = await fetch_topics(site, ["old"])
    await until(lambda: list_offsets(site, topics, -4), lambda seen: seen.offsets == {("old", 0): 10})
    return site


async def test_plans_count_the_records_in_the_bucket(tiered, cli):
    size = (await cli.run_json("topics delete old --dry-run"))["topics"][0]["bucket_size"]
    halved = await cli.run(f"topics alter old --dry-run -c retention.bytes={size // 2}")
    assert "deletes about 5 of at most 10 records" in halved.stderr
    for kept, warns in (("1d", True), ("30d", False)):
        planned = await cli.run(f"configs set --cluster backup.retention.ms={kept} --dry-run")
        assert ("delete the restore points" in planned.stderr) == warns
    for change in ("-c remote.storage.enable=false", "--unset remote.storage.enable"):
        ended = await cli.run(f"topics alter old --dry-run -c remote.log.delete.on.disable=true {change}")
        assert re.search("only in the bucket.* 10 of at most 10 records", ended.stderr)


async def test_the_documented_steps_bring_a_tiered_topic_back_to_the_disks(tiered, cli, folder, tmp_path):
    await cli.run("groups reset reports --topic old --to 4 --execute")
    await send(tiered, "old", "not uploaded yet")
    records = (await cli.run("consume old --exit -o json")).stdout
    section = (ROOT / "docs/bucket/tiering.md").read_text().split("## Back to the disks")[1].split("\n## ")[0]
    saved = tmp_path / "reports.json"
    for step in re.findall("`kraft ([^`]+)`", section):
        line, _, redirection = step.replace("clicks", "old").partition(" > ")
        output = await cli.run(line.replace(saved.name, str(saved)))
        if redirection:
            saved.write_text(output.stdout)
    await cli.run("configs set --cluster object.storage.url=")  # refused while a topic needs the bucket
    folder.rename(folder.with_name("away"))
    assert (await cli.run("consume old --exit -o json")).stdout == records
    assert records.count('"offset"') == 11
    (position,) = (await cli.run_json("groups describe reports"))["offsets"]
    assert (position["topic"], position["committed"]) == ("old", 4)


async def test_the_advice_for_lost_tiered_records_gives_them_up(tiered, cli, folder):
    max(folder.glob("data/*"), key=lambda path: path.stat().st_size).unlink()
    preview = await cli.run_json("backups repair")
    assert preview["lost"]
    assert (await cli.run_json("backups repair --execute", status=1))["lost"] == preview["lost"]
    report = await cli.run("backups repair --execute", status=1)
    for line in re.findall("(?m)^  kraft (.+)", report.stdout):
        await cli.run(line)
    await cli.run("backups verify")


def test_a_long_list_shows_its_newest_points_and_its_range(cli, folder):
    (folder / "catalogs").mkdir(parents=True)
    for number in range(1, 1001):
        (folder / str(CatalogName(number, number * 10**9, "a", number != 999))).touch()
    (folder / str(CatalogName(1000, 10**12 + 1, "b", False))).touch()
    listed = cli("backups list", folder.as_uri())
    assert [row.split()[::3] for row in listed.rows[1:3]] == [["1000", "whole"], ["999", "partial"]]
    assert (len(listed.rows), "1,000 points. The oldest is 1 of" in listed.stderr) == (11, True)
    assert cli(f"backups list -o name --last 2 --before @{500 * 10**9}", folder.as_uri()).rows == [
        "500",
        "499",
    ]


@pytest.mark.parametrize(
    ("words", "status", "cause"),
    [
        ("list orders", 2, "file://"),
        ("list --set object.storage.region=x", 2, "Name its URL"),
        ("list {} --set object.storage.regoin=x", 2, "Did you mean 'object.storage.region'"),
        ("list {} --set object.storage.secrets.key=short", 2, "key=***"),
        ("list {} --config absent.properties", 2, "absent.properties"),
        ("describe {} --at soon", 2, "soon"),
        ("verify {}", 1, "has no backup"),
        ("list {}/no/such", 1, "no/such"),
    ],
)
def test_bad_input_gets_one_line(cli, tmp_path, words, status, cause):
    assert cause in one_line(cli(f"backups {words.format(tmp_path.as_uri())}", status=status))
