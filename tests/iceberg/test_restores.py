"""A table that is the only copy of its rows, through deletions, restores, moves and damage."""

import asyncio
import json
import shutil
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack

import pytest
from confluent_kafka import Producer

from kraft.admin.operations.iceberg.losses import row_losses
from kraft.admin.operations.iceberg.sql import run_query
from kraft.admin.operations.target import Target
from tests.iceberg.lakes import running_lake
from tests.waiting import PATIENCE, eventually

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("iceberg restores")]

UPSERTS = "cleanup.policy=compact,delete"
ROWS = [1, 2, 3, 4, 5, 6]


@pytest.fixture(scope="module")
def lake(tmp_path_factory):
    with running_lake(tmp_path_factory.mktemp("lake")) as running:
        running.flush(running.topic(name="keeps-the-writer"))
        yield running


def archive(lake):
    """An upsert table with ROWS and a delete file. The topic has only the last record."""
    topic = lake.topic(UPSERTS)
    for numbers in (range(6), [6]):
        lake.produce(topic, *((b"%d" % (n % 6), {"n": n}) for n in numbers))
        lake.flush(topic)
    lake.kraft("topics truncate --partition 0 --before-offset 6 --execute --yes", topic)
    return topic


def back_up(lake):
    return lake.json("backups create --execute")["restore_point"]["number"]


def folder_of(lake, topic):
    return lake.folder / "iceberg" / lake.load(topic).location().rpartition("/")[2]


def said(result):
    return " ".join((result.stdout + result.stderr).split())


def test_a_deleted_topic_returns_with_its_table_which_then_stands_alone(lake):
    topic = archive(lake)
    old_folder = folder_of(lake, topic)
    assert "with 6 rows. `kraft backups restore` can restore" in said(
        lake.kraft("topics delete --yes", topic)
    )
    assert lake.json("backups restore --execute", topic)["table_rows"] == 6
    assert lake.column(topic, "n") == ROWS
    shutil.rmtree(old_folder)
    lake.produce(topic, (b"1", {"n": 7}))
    assert lake.column(topic, "n") == [*ROWS[1:], 7]


def test_a_dropped_and_disabled_table_returns_under_another_name_unless_a_file_is_lost(lake):
    topic = archive(lake)
    lake.set(topic, "iceberg.enable=false")
    point = back_up(lake)
    folder = folder_of(lake, topic)
    lake.kraft("iceberg drop --execute --yes", topic)
    lake.kraft(f"backups restore {topic} --at {point} --as again --execute")
    assert lake.sql("select sum(n)::int as n from again") == [{"n": sum(ROWS)}]
    eventually(lambda: not lake.status("again")["awaits_copy"])
    assert sorted(lake.load("again").scan().to_arrow()["n"].to_pylist()) == ROWS
    shutil.rmtree(folder / "data")
    assert "6 rows is not restored" in said(lake.kraft(f"backups restore {topic} --at {point} --as third"))


def test_a_query_begins_again_if_its_table_leaves_its_folder(lake):
    lake.produce(topic := lake.topic(), {"n": 1})
    lake.flush(topic)
    lake.set(topic, "iceberg.enable=false")
    lake.produce(topic, {"n": 2})
    undropped = [topic]

    def drop(*_):
        if undropped:
            with ThreadPoolExecutor() as thread:
                thread.submit(lake.kraft, "iceberg drop --execute --yes", undropped.pop()).result()

    async def query():
        async with Target(lake.bootstrap) as target:
            return await run_query(target, f"select n from {topic} order by n", on_progress=drop)

    assert asyncio.run(query()).table["n"].to_pylist() == [1, 2]


def test_a_changed_bit_fails_each_reader_and_each_check(lake):
    topic = archive(lake)
    back_up(lake)
    lake.kraft("backups verify --topic", topic)
    file = min(folder_of(lake, topic).glob("data/*"))
    intact = file.read_bytes()
    file.write_bytes(intact[:40] + bytes([intact[40] ^ 1]) + intact[41:])
    for command in (
        f"sql 'from {topic}'",
        f"backups verify --topic {topic}",
        f"iceberg flush {topic} --wait 1ms",
    ):
        assert lake.kraft(command, status=None).status != 0
    assert f"{file.name} is damaged" in lake.problem(topic)
    assert (
        f"kraft iceberg drop {topic}"
        in lake.kraft("backups repair --execute --topic", topic, status=1).stdout
    )
    with pytest.raises(OSError):
        lake.load(topic).scan().to_arrow()
    file.write_bytes(intact)
    assert lake.column(topic, "n") == ROWS


def test_a_query_says_that_it_has_read_a_file_whose_checksums_are_lost(lake):
    topic = lake.topic()
    lake.produce(topic, (b"key", {"n": 1}))
    lake.flush(topic)
    (checksums,) = folder_of(lake, topic).glob("checksums/data/*")
    intact = checksums.read_bytes()
    checksums.unlink()
    result = lake.kraft(f"sql 'select sum(n) + 41 as total from {topic}'")
    assert "42" in result.stdout
    assert "1 of the table's files could not be verified" in said(result)
    checksums.write_bytes(intact)
    assert not lake.kraft(f"sql 'select sum(n) from {topic}'").stderr


def test_the_writer_finds_damage_in_a_file_whose_checksums_are_lost(lake):
    topic = lake.topic()
    number = 0x1122334455
    lake.produce(topic, (b"key", {"n": number}))
    lake.flush(topic)
    back_up(lake)
    folder = folder_of(lake, topic)
    stored = number.to_bytes(8, "little")
    (checksums,) = folder.glob("checksums/data/*")
    (file,) = folder.glob("data/*")
    checksums.unlink()
    intact = file.read_bytes()
    file.write_bytes(intact.replace(stored, b"\x54" + stored[1:], 1))
    lake.kraft(f"backups restore {topic} --as {topic}-copy --execute", status=None)
    eventually(lambda: f"{file.name} is damaged" in (lake.problem(f"{topic}-copy") or ""))
    file.write_bytes(intact)
    eventually(lambda: not lake.status(f"{topic}-copy")["awaits_copy"])
    assert lake.column(f"{topic}-copy", "n") == [number]


@pytest.mark.parametrize("setting", ["iceberg.retention.ms=1d", "iceberg.debezium.enable=true", UPSERTS])
def test_a_setting_that_removes_rows_says_so_first(lake, setting):
    lake.produce(topic := lake.topic(), {"n": 1}, {"n": 2})
    lake.flush(topic)
    assert "the 2 rows of the Iceberg table" in said(
        lake.kraft("configs set --dry-run --topic", topic, setting)
    )


def test_the_preview_of_a_retention_counts_the_old_rows_that_are_not_deleted(lake):
    topic = lake.topic("cleanup.policy=compact", enabled=False)
    lake.produce(topic, *((b"%d" % n, {"n": n}) for n in range(6)), timestamp=1000)
    lake.produce(topic, (b"new", {"n": 6}))
    lake.set(topic, "iceberg.enable=true")
    for key, timestamp in ((b"a", 1000), (b"0", 0)):  # 0 stands for now
        lake.flush(topic)
        lake.produce(topic, (key, {"n": 7}), timestamp=timestamp)
    lake.flush(topic)
    preview = lake.kraft("configs set iceberg.retention.ms=1d --dry-run --topic", topic)
    assert "at most 6 of the 8 rows" in said(preview)


def test_the_preview_of_a_default_names_the_tables_that_inherit_it(lake):
    for topic in (lake.topic(name="heir"), lake.topic("cleanup.policy=delete", name="pinned")):
        lake.produce(topic, {"n": 1})
        lake.flush(topic)
    preview = said(lake.kraft("configs set --cluster log.cleanup.policy=compact --dry-run"))
    assert "1 row of the Iceberg table heir" in preview
    assert "pinned" not in preview


def test_no_command_warns_of_a_connector_without_evidence(lake):
    topic = lake.topic()
    setting = "iceberg.debezium.enable=true"
    for command in (
        f"topics create captured --dry-run -c {setting}",
        f"topics alter {topic} --dry-run -c {setting}",
        f"configs set --topic {topic} {setting}",
        f"iceberg flush {topic}",
        "iceberg status",
        f"sql 'from {topic}'",
    ):
        assert "skipped.operations" not in said(lake.kraft(command)), command


def test_the_doctor_and_a_query_check_the_stored_settings_of_connectors(lake):
    lake.flush(lake.topic("iceberg.debezium.enable=true", name="shop.public.orders"))
    plain = {"connector.class": "io.debezium.connector.mysql.MySqlConnector", "topic.prefix": "shop"}
    wrong = plain | {"value.converter": "JsonConverter", "unavailable.value.placeholder": "hunter2"}
    lake.produce(
        lake.topic(name="connect-configs", enabled=False),
        *((b"connector-" + name, {"properties": wrong}) for name in (b"wrong", b"mended", b"deleted")),
        (b"connector-mended", {"properties": plain | {"skipped.operations": "none"}}),
        (b"connector-deleted", None),
        (b"connector-unrelated", {"properties": wrong | {"topic.prefix": "other"}}),
    )
    report = json.dumps(lake.json("doctor", status=None))
    assert report.count("the connector ") == report.count("the connector wrong ") == 3
    assert "hunter2" not in report
    output = said(lake.kraft("sql 'select count(*) from shop.public.orders'"))
    assert output.count("the connector ") == output.count("the connector wrong ") == 3
    assert "hunter2" not in output
    mended = plain | {"value.converter": "JsonConverter", "skipped.operations": "none"}
    mended["value.converter.replace.null.with.default"] = "false"
    lake.produce("connect-configs", (b"connector-wrong", {"properties": mended}))
    assert "the connector " not in said(lake.kraft("sql 'select count(*) from shop.public.orders'"))


def test_the_doctor_says_that_it_cannot_check_a_connector(lake):
    topic = lake.topic("iceberg.debezium.enable=true", name="hr.staff")
    configs = lake.topic(name="hr-configs", enabled=False)
    plain = {"connector.class": "io.debezium.Any", "topic.prefix": "hr", "skipped.operations": "none"}
    complete = plain | {"value.converter": "AvroConverter"}
    for settings in ({}, plain, complete | {"skipped.operations": "${env:SKIPPED}"}, complete):
        lake.produce(configs, (b"connector-hr", {"properties": settings}))
        findings = lake.json("doctor --observe 0", status=None)["findings"]
        unchecked = (each["subjects"] for each in findings if each["rule"] == "iceberg-connector-unchecked")
        assert (topic in next(unchecked, ())) == (settings != complete)


def test_connectors_of_one_name_in_two_config_topics_are_both_checked(lake):
    topic = lake.topic("iceberg.debezium.enable=true", name="crm.leads")
    plain = {"connector.class": "io.debezium.Any", "topic.prefix": "crm", "value.converter": "AvroConverter"}
    for name, mistake in (
        ("a", {}),
        ("b", {"skipped.operations": "none", "unavailable.value.placeholder": "?"}),
    ):
        configs = lake.topic(name=f"crm-configs-{name}", enabled=False)
        lake.produce(configs, (b"connector-crm", {"properties": plain | mistake}))
    output = said(lake.kraft("sql", f"select count(*) from {topic}"))
    for name in "ab":  # other tests run the doctor on this cluster
        lake.produce(f"crm-configs-{name}", (b"connector-crm", None))
    assert output.count("the connector crm ") == 2


async def test_a_preview_says_that_it_could_not_count_the_rows(tmp_path):
    async with AsyncExitStack() as stack:
        with running_lake(tmp_path) as stopping:
            target = await stack.enter_async_context(Target(stopping.bootstrap))
        target.timeout = 0.2
        target.broker_timeout = 0.2
        losses = await row_losses(target, {"t": {"iceberg.retention.ms": "1"}, "u": {"segment.ms": "1"}})
    assert list(losses) == ["t"]
    assert "could not be counted" in losses["t"]


def test_a_flush_names_the_open_transaction_that_holds_it_back(lake):
    topic = lake.topic()
    slow = Producer({"bootstrap.servers": lake.bootstrap, "transactional.id": "slow", "log_level": 0})
    slow.init_transactions(PATIENCE)
    slow.begin_transaction()
    slow.produce(topic, b'{"n": 1}')
    slow.flush(PATIENCE)
    lake.produce(topic, {"n": 2})
    failed = lake.kraft("iceberg flush --wait 300ms", topic, status=None)
    assert failed.status != 0
    assert f"an open transaction at offset 0 of {topic}-0 holds back 2 offsets" in said(failed)
    assert lake.status(topic)["lag"] == 2
    slow.commit_transaction(PATIENCE)
    assert lake.column(topic, "n") == [1, 2]


def test_behind_a_proxy_with_tls_the_files_are_read_with_tls(lake):
    url = f"{lake.url()}/v1/namespaces/topics/tables/keeps-the-writer"
    request = urllib.request.Request(url, headers={"X-Forwarded-Proto": "https"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
        assert json.load(response)["config"]["s3.endpoint"] + "iceberg" == lake.url(scheme="https")


def test_a_restored_cluster_has_the_rows_from_before_a_wrong_update_or_reports_a_gap(tmp_path):
    """The point's version of `legacy` is deleted, as a writer did before 0.14.0."""
    with running_lake(tmp_path / "old") as old:
        exact = archive(old)
        legacy = archive(old)
        point = back_up(old)
        versions = list(folder_of(old, legacy).glob("metadata/*.json"))
        for topic in (exact, legacy):
            old.produce(topic, (b"1", {"n": -1}))
            old.flush(topic)
    for version in versions:
        version.unlink()
    keys = {"restore.url": old.folder.as_uri(), "restore.point": str(point), "object.storage.url": ""}
    with running_lake(tmp_path / "new", settings=keys) as new:
        new.kraft(f"configs set --cluster object.storage.url={new.folder.as_uri()} --execute --yes")
        assert (new.column(exact, "n"), new.status(exact)["gaps"]) == (ROWS, [])
        assert new.flush(legacy)["gaps"] == [{"partition": 0, "start": 0, "end": 6}]
        shutil.rmtree(old.folder)
        back_up(new)
        assert "Iceberg" not in new.kraft("backups verify").stderr


def test_a_restored_cluster_has_the_tables_of_topics_without_a_backup(tmp_path):
    with running_lake(tmp_path / "old") as old:
        topics = [old.topic("backup.enable=false", *more) for more in ((), (UPSERTS,))]
        for topic in topics:
            old.produce(topic, *((b"%d" % n, {"n": n}) for n in ROWS))
            old.flush(topic)
        back_up(old)
    keys = {"restore.url": old.folder.as_uri(), "object.storage.url": ""}
    with running_lake(tmp_path / "new", settings=keys) as new:
        new.kraft(f"configs set --cluster object.storage.url={new.folder.as_uri()} --execute --yes")
        for topic in topics:
            new.produce(topic, (b"7", {"n": 7}))
            assert (new.column(topic, "n"), new.status(topic)["gaps"]) == ([*ROWS, 7], [])
