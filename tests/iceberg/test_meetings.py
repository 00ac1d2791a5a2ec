"""Tables beside retention, compaction, deletions, restores, mirrors, tiers and elections."""

import os
import shutil
import signal

import pytest

from tests.iceberg.lakes import running_lake
from tests.waiting import equal_to, eventually

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("iceberg meetings")]

RARELY = "iceberg.commit.interval.ms=3600000"
TINY_SEGMENTS = ("segment.ms=1", "file.delete.delay.ms=0")


@pytest.fixture(scope="module")
def lake(tmp_path_factory):
    with running_lake(tmp_path_factory.mktemp("lake"), settings={"backup.retention.ms": "2000"}) as running:
        running.flush(running.topic(name="keeps-the-writer"))
        yield running


def numbers(*values):
    return [{"n": value} for value in values]


def log_start(lake, topic):
    return lake.json("topics describe", topic)["partitions"][0]["start_offset"]


def files_with(lake, data):
    """Parquet's statistics have the least and the greatest value as plain text."""
    return [path for path in lake.folder.glob("iceberg/*/data/*") if data in path.read_bytes()]


def test_retention_waits_for_the_table_whose_rows_then_stay(lake):
    topic = lake.topic(RARELY, "retention.ms=1ms")
    control = lake.topic("retention.ms=1ms", enabled=False)
    lake.flush(topic)
    lake.produce(topic, *numbers(1, 2))
    lake.produce(control, *numbers(1))
    eventually(lambda: log_start(lake, control), equal_to(1))
    assert (log_start(lake, topic), lake.status(topic)["lag"]) == (0, 2)
    lake.flush(topic)
    eventually(lambda: log_start(lake, topic), equal_to(2))
    assert (lake.rows(topic), lake.sql(f"select n from {topic} order by n")) == (numbers(1, 2),) * 2
    assert lake.status(topic)["gaps"] == []


@pytest.mark.parametrize("pause", ["iceberg.enable=false", "iceberg.max.lag.ms=0"])
def test_records_that_pass_the_table_are_a_finding(lake, pause):
    """redpanda 24247 and 27393: the table goes on."""
    topic = lake.topic(RARELY, "retention.ms=1ms", pause if "lag" in pause else RARELY)
    lake.flush(topic)
    if "enable" in pause:
        lake.set(topic, pause)
    lake.produce(topic, *numbers(1, 2))
    eventually(lambda: log_start(lake, topic), equal_to(2))
    lake.set(topic, "iceberg.enable=true", "retention.ms=-1")
    lake.produce(topic, *numbers(3))
    assert lake.rows(topic) == numbers(3)
    line = f"the table {topic} lacks the offsets 0-1 of partition 0"
    for command in ("doctor --observe 0s", "iceberg status", f"iceberg flush {topic}", f"sql 'from {topic}'"):
        assert line in " ".join("".join(lake.kraft(command, status=None)[1:]).split())


def test_a_tombstone_that_was_purged_meanwhile_still_deletes_its_row(lake):
    compacting = (
        "cleanup.policy=compact",
        "delete.retention.ms=0",
        "min.cleanable.dirty.ratio=0",
        *TINY_SEGMENTS,
    )
    topic = lake.topic(*compacting)
    lake.produce(topic, (b"gone", {"n": 1}), (b"kept", {"n": 2}))
    lake.flush(topic)
    lake.set(topic, "iceberg.enable=false")
    lake.produce(topic, (b"gone", None))

    def keys():
        lake.produce(topic, (b"later", {"n": 3}))
        return lake.kraft("consume --exit -o json", topic).stdout

    eventually(keys, lambda found: "gone" not in found)
    lake.set(topic, "iceberg.enable=true")
    assert lake.rows(topic) == numbers(2, 3)


def test_the_cleaner_keeps_the_tombstones_that_the_table_lacks(lake):
    """Otherwise each purge would send a table that is behind back to the partition's start."""
    compacting = ("cleanup.policy=compact", "delete.retention.ms=0", "min.cleanable.dirty.ratio=0")
    topic, control = (lake.topic(RARELY, *compacting, *TINY_SEGMENTS, enabled=it) for it in (True, False))
    lake.flush(topic)

    def keys(name):
        return lake.kraft("consume --exit -o json", name).stdout

    def write(key, value):
        for name in (topic, control):
            lake.produce(name, (key, value))

    write(b"gone", None)
    eventually(lambda: write(b"later", {"n": 3}) or keys(control), lambda found: "gone" not in found)
    assert "gone" in keys(topic)


def test_a_recreated_topic_gets_a_new_table_and_the_old_files_go(lake):
    """redpanda 25139."""
    topic = lake.topic()
    lake.produce(topic, {"n": 1, "who": "Erika Mustermann"})
    lake.flush(topic)
    assert files_with(lake, b"Erika Mustermann")
    assert "also deletes its Iceberg table with 1 row" in lake.kraft("topics delete --dry-run", topic).stderr
    lake.kraft("topics delete --yes", topic)
    lake.produce(lake.topic(name=topic), *numbers(2))
    assert lake.rows(topic) == numbers(2)
    eventually(lambda: files_with(lake, b"Erika Mustermann"), equal_to([]), despite=FileNotFoundError)


def test_a_drop_during_writes_builds_the_table_anew_without_removed_records(lake):
    """redpanda 25866."""
    topic = lake.topic("iceberg.commit.interval.ms=100")
    lake.produce(topic, {"n": 0, "who": "Max Mustermann"})
    lake.flush(topic)
    lake.kraft("topics truncate --partition 0 --before-offset 1 --execute --yes", topic)
    for number in range(1, 4):
        lake.produce(topic, *numbers(number))
        eventually(lambda: lake.kraft("iceberg drop --execute --yes", topic, status=None).status, equal_to(0))
    assert lake.rows(topic) == numbers(1, 2, 3)
    eventually(lambda: files_with(lake, b"Max Mustermann"), equal_to([]), despite=FileNotFoundError)


def test_further_partitions_join_the_table(lake):
    topic = lake.topic()
    lake.produce(topic, *numbers(1))
    lake.flush(topic)
    lake.kraft("topics alter --partitions 2 --yes", topic)
    lake.produce(topic, *numbers(2), partition=1)
    assert lake.rows(topic) == numbers(1, 2)


def test_a_tiered_topic_is_read_from_the_bucket_and_a_restored_topic_gets_its_table(lake):
    topic = lake.topic("remote.storage.enable=true", "local.retention.ms=1ms", *TINY_SEGMENTS, enabled=False)
    for value in numbers(1, 2, 3):
        lake.produce(topic, value)
    first_segment = f"nodes/*/{topic}-0/{0:020}.log"
    eventually(lambda: list(lake.folder.parent.glob(first_segment)), equal_to([]))
    lake.set(topic, "iceberg.enable=true")
    assert lake.rows(topic) == numbers(1, 2, 3)
    lake.kraft("backups create --execute")
    lake.kraft(f"backups restore {topic} --as restored --untiered --execute")
    assert lake.rows("restored") == numbers(1, 2, 3)


def test_a_killed_writer_is_started_again(lake):
    topic = lake.topic()
    lake.produce(topic, *numbers(1))
    lake.flush(topic)
    os.kill(lake.writer_pids()[-1], signal.SIGKILL)
    lake.produce(topic, *numbers(2))
    assert lake.rows(topic) == numbers(1, 2)


def test_export_and_apply_carry_the_keys(lake, tmp_path):
    topic = lake.topic(RARELY)
    (file := tmp_path / "cluster.yaml").write_text(lake.kraft("export", topic).stdout)
    lake.kraft("topics delete --yes", topic)
    lake.kraft("apply --execute --yes", file)
    assert lake.flush(topic)["interval_ms"] == 3_600_000


def test_a_mirror_has_its_own_table_with_the_copied_schemas(lake, tmp_path):
    topic = lake.topic(name="mirrored")
    prefix = lake.register(
        topic, "avsc", {"type": "record", "name": "N", "fields": [{"name": "n", "type": "int"}]}
    )
    lake.produce(topic, prefix + b"\x02")
    with running_lake(tmp_path / "copy") as copy:
        copy.kraft(f"mirrors create old {topic} --source {lake.bootstrap} --no-schemas --execute")
        eventually(lambda: topic in copy.kraft("topics list").stdout)
        assert copy.status(topic) is None
        eventually(lambda: copy.json("topics describe", topic)["partitions"][0]["end_offset"])
        copy.set(topic, "iceberg.enable=true")
        assert "for its schema" in copy.problem(topic)
        copy.kraft("mirrors alter old --schemas --execute --yes")
        assert copy.rows(topic) == numbers(1)


def test_without_a_bucket_the_key_is_refused_and_no_writer_runs(tmp_path):
    with running_lake(tmp_path, settings={"object.storage.url": ""}) as bare:
        topic = bare.topic(enabled=False)
        assert (
            "needs a bucket" in bare.kraft("configs set iceberg.enable=true --topic", topic, status=1).stderr
        )
        assert "iceberg.enable=true" in bare.kraft("iceberg flush", topic, status=None).stderr
        assert (bare.json("iceberg status")["tables"], bare.writer_pids()) == ([], [])


def test_a_table_follows_a_new_bucket_and_a_restore_without_a_write_to_the_old_prefix(tmp_path):
    """iceberg 15293. The restored log is shorter than the table, whose first row has left the topic."""
    with running_lake(tmp_path / "old") as old:
        topic = old.topic(RARELY)
        old.produce(topic, *numbers(1, 2))
        old.flush(topic)
        old.kraft("topics truncate --partition 0 --before-offset 1 --execute --yes", topic)
        moved = tmp_path / "moved"
        old.kraft(f"configs set --cluster object.storage.url={moved.as_uri()} --execute --yes")
        eventually(lambda: list(moved.glob("iceberg/*/metadata/*.json")))
        assert old.rows(topic) == numbers(1, 2)
        shutil.rmtree(old.folder)
        assert old.rows(topic) == numbers(1, 2)
        point = old.json("backups create --execute")["restore_point"]["number"]
        old.produce(topic, *numbers(-1))
        old.flush(topic)
    for expired in sorted(moved.glob("iceberg/*/metadata/*.json"))[:-1]:
        expired.unlink()
    before = sorted(moved.rglob("*"))
    keys = {"restore.url": moved.as_uri(), "restore.point": str(point), "object.storage.url": ""}
    with running_lake(tmp_path / "new", settings=keys) as new:
        assert "no bucket" in new.problem(topic)
        new.kraft(f"configs set --cluster object.storage.url={new.folder.as_uri()} --execute --yes")
        new.produce(topic, *numbers(3))
        assert new.rows(topic) == numbers(1, 2, 3)
    assert sorted(moved.rglob("*")) == before


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_an_unclean_election_removes_the_rows_of_the_lost_records(tmp_path, policy):
    with running_lake(tmp_path, brokers=2) as lake:
        topic = "orders"
        processes = lake.nodes.processes
        keys = ("min.insync.replicas=1", f"cleanup.policy={policy}", "iceberg.enable=true")
        lake.kraft("topics create orders -p 1 -r 2", *(f"-c{key}" for key in keys))
        lake.produce(topic, (b"a", {"n": 1}))
        lake.run(processes[1].terminate())
        lake.produce(topic, (b"a", {"n": -1}), (b"b", {"n": -2}))
        assert lake.flush(topic)["offsets"] == [3]
        lake.run(processes[2].kill())
        lake.run(processes[1].start())
        eventually(
            lambda: lake.kraft("elect --unclean --topic orders", status=None).stderr,
            lambda preview: "table orders loses the rows of the lost records, an estimated 2 of" in preview,
        )
        eventually(
            lambda: (
                "elected" in lake.kraft("elect --unclean --topic orders --execute --yes", status=None).stdout
            )
        )
        lake.produce(topic, (b"c", {"n": 2}))
        assert lake.sql("select n from orders order by n") == numbers(1, 2)
        assert lake.rows(topic) == numbers(1, 2)
