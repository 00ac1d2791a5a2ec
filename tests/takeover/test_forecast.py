"""What the dry run foretells: deletions, space, and features that stop. Kafka may run meanwhile."""

import errno
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kafkawire.records import build_batch
from kraft.server.takeover import logs, start
from kraft.server.takeover.expiry import expiring
from logstore.config import LogConfig
from logstore.disk.storage import LocalStorage
from logstore.log import Log
from tests.example_counts import scaled
from tests.takeover.kafka_files import (
    ONE_NODE,
    append_records,
    assert_refused,
    command,
    digests,
    largest_log,
    unpack,
)

DAY_MS = 86_400_000


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    return unpack(ONE_NODE, tmp_path)[0]


def report(directory: Path, *flags: str) -> str:
    status, output = command("check", [directory], *flags)
    assert status == 0, output
    return output


def with_age(directory: Path, days: float) -> Path:
    """Leave one batch of this age in each user's log. Returns a log that has no retention of its own."""
    timestamp = int(time.time() * 1000 - days * DAY_MS)
    for folder in directory.glob("[!_]*-[0-9]"):
        for path in folder.glob("0*"):
            path.unlink()
        batch = build_batch([(timestamp, b"k", b"v")] * 3, base_offset=1000, leader_epoch=0)
        (folder / f"{1000:020}.log").write_bytes(batch)
    for folder in directory.glob("_t*-[0-9]"):
        for path in folder.glob("0*.log"):
            path.write_bytes(b"")
    return directory


@pytest.mark.parametrize("days", [400, 6.5], ids=["imported", "about to expire"])
def test_a_default_must_not_delete_records_whatever_the_times_of_the_files(days, directory: Path) -> None:
    with_age(directory, days)
    status, output = command("check", [directory], keeps_all=False)
    assert (status, "default retention of 7 days would delete up to 3 of" in output) == (1, True), output


def test_the_topics_that_a_setting_compacts_are_named(directory: Path) -> None:
    def compacted(*flags: str) -> str:
        return "".join(re.findall(r"^compacts .*", report(directory, *flags), re.MULTILINE))

    with_policy = compacted("--set=log.cleanup.policy=compact")
    assert with_policy not in ("", compacted())
    assert "__" not in with_policy


def test_a_default_that_deletes_nothing_yet_is_named(directory: Path) -> None:
    status, output = command("check", [with_age(directory, 1)], keeps_all=False)
    assert (status, "assumes    the default retention of 7 days" in output) == (0, True), output
    assert "assumes" not in report(directory)


def test_a_given_retention_is_obeyed_and_its_deletions_are_counted(directory: Path) -> None:
    assert "deletes" not in report(with_age(directory, 400))
    assert re.search(r"deletes +up to \d+ records of", report(directory, f"--set=log.retention.ms={DAY_MS}"))


def test_the_default_policy_must_not_delete_a_log_that_kafka_has_compacted(directory: Path) -> None:
    for path in with_age(directory, 400).glob(f"*/{1000:020}.log"):
        path.rename(path.with_name(f"{990:020}.log"))  # compaction has removed the first records
    retention = f"--set=log.retention.ms={DAY_MS}"
    assert_refused([directory], "the default cleanup.policy=delete would delete", retention)
    report(directory, retention, "--set=log.cleanup.policy=compact")


@settings(max_examples=scaled(40), deadline=None)
@given(
    segments=st.lists(st.lists(st.integers(1, 9), min_size=1, max_size=3), min_size=1, max_size=4),
    retention_ms=st.integers(-1, 9),
    retention_bytes=st.integers(-1, 600),
    has_indexes=st.booleans(),
)
def test_the_forecast_is_what_retention_then_deletes(
    segments, retention_ms, retention_bytes, has_indexes, tmp_path_factory: pytest.TempPathFactory
) -> None:
    folder = tmp_path_factory.mktemp("log") / "t-0"
    end = 0
    folder.mkdir()
    for times in (*segments, []):
        batches = [
            build_batch([(it, b"k", b"v")], base_offset=end + at, leader_epoch=0)
            for at, it in enumerate(times)
        ]
        (folder / f"{end:020}.log").write_bytes(b"".join(batches))
        end += len(times)
    config = LogConfig(retention_ms=retention_ms, retention_bytes=retention_bytes)

    def opened() -> Log:
        return Log.open(LocalStorage(), str(folder), config, now_ms=10, recovery_point=0, clean=False)

    if has_indexes:
        opened().close(clean=True)
    forecast = expiring(logs.examine_log(folder), config, 10)
    log = opened()
    log.apply_retention(10, end)
    assert forecast == log.start_offset
    log.close(clean=False)


def test_the_disks_guard_must_admit_writes(directory: Path) -> None:
    assert_refused([directory], "rejects writes below its reserve", f"--set=log.dir.reserve.bytes={1 << 60}")


def test_the_room_until_the_release_is_compared_with_kafkas_records(directory: Path, monkeypatch) -> None:
    assert "fills up" not in report(directory)
    size = sum(each.stat().st_size for each in directory.glob("[!_]*/*.log"))
    needed = float(re.search(r"needs up to ([0-9.]+) MiB", report(directory))[1])
    append_records(largest_log(directory), [(b"k", bytes(1 << 20))])
    free = int(needed * 2**20) + (16 << 20) + size + (200 << 10)
    monkeypatch.setattr(LocalStorage, "space", lambda *_: (100 << 20, free))
    output = report(directory)
    assert re.search(
        r"has room +for [0-9.]+ KiB of new records until the release: .* at Kafka.s rate", output
    )
    assert "fills up" in output


def test_a_log_that_cannot_be_linked_needs_room_for_its_copy(directory: Path, monkeypatch) -> None:
    elsewhere = largest_log(directory)
    link = os.link

    def link_on_one_disk(source: Path, target: Path) -> None:
        if source.parent == elsewhere:
            raise OSError(errno.EXDEV, "Invalid cross-device link")
        link(source, target)

    append_records(elsewhere, [(b"k", bytes(5 << 20))])
    monkeypatch.setattr(LocalStorage, "space", lambda *_: (100 << 20, 24 << 20))
    assert "copies" not in report(directory)
    monkeypatch.setattr(os, "link", link_on_one_disk)
    assert_refused([directory], f"must copy logs that it cannot link, such as {elsewhere}")
    assert "copies     1 log of 5.0 MiB" in report(directory, "--set=log.dir.reserve.bytes=0")


def test_a_streams_group_is_named_until_it_is_deleted(directory: Path) -> None:
    offsets = min(directory.glob("__consumer_offsets-*"))
    key = b"\0\x11\0\x09wordcount"
    assert "stops" not in report(directory)
    append_records(offsets, [(key, b"\0\0")])
    assert re.search("stops .* wordcount.* group.protocol=classic", report(directory))
    append_records(offsets, [(key, None)])
    assert "stops" not in report(directory)


def test_a_key_store_that_the_node_cannot_load_prevents_the_takeover(directory: Path) -> None:
    (store := directory.with_name("keys.p12")).write_bytes(b"no key store")
    flags = "--set=listeners=SSL://localhost:9094", f"--set=ssl.keystore.location={store}"
    assert_refused([directory], "keys.p12", *flags)


@pytest.fixture
def live(directory: Path) -> Iterator[Path]:
    """The directory under Java's lock, in the middle of a compaction and of an append."""
    as_java = (
        "import fcntl, sys; fcntl.lockf(lock := open('.lock', 'w'), fcntl.LOCK_EX); print(); sys.stdin.read()"
    )
    (directory / ".kafka_cleanshutdown").unlink(missing_ok=True)
    (largest_log(directory) / f"{0:020}.log.swap").touch()
    with max(largest_log(directory).glob("*.log")).open("ab") as segment:
        segment.write(bytes(30))
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-uc", as_java], cwd=directory, **pipes) as kafka:
        kafka.stdout.readline()
        yield directory


@pytest.mark.cluster
def test_the_dry_run_only_reads_beside_a_running_kafka(live: Path) -> None:
    def changes() -> dict[Path, int]:
        return {each: each.stat().st_ctime_ns for each in (live, *live.rglob("*"))}

    before = changes()
    output = report(live)
    assert "not known  while Kafka runs: whether links work" in output
    assert "recovers" not in output
    assert changes() == before
    assert_refused([live], "belongs to Kafka's node 1", "--set=node.id=2")


@pytest.mark.cluster
def test_a_running_kafka_may_delete_a_segment_during_the_dry_run(live: Path, monkeypatch) -> None:
    folder = largest_log(live)
    examine = logs.examine_segment
    doomed = sorted(folder.glob("*.log"))[:-1]

    def examine_late(base: int, path: Path) -> logs.KafkaSegment:
        if path in doomed[:3]:
            path.unlink()
        return examine(base, path)

    monkeypatch.setattr(logs, "examine_segment", examine_late)
    report(live)
    assert not doomed[0].exists()


@pytest.mark.cluster
def test_a_log_that_kafka_is_still_creating_does_not_count_as_missing(live: Path, monkeypatch) -> None:
    folder = largest_log(live)
    later = folder.rename(live.with_name("later"))
    monkeypatch.setattr(start.time, "sleep", lambda _: later.rename(folder))
    report(live)


@pytest.mark.cluster
def test_the_takeover_itself_needs_a_stopped_kafka(live: Path) -> None:
    before = digests(live, with_own=True)
    words = [sys.executable, "-m", "kraft", "run", "--take-over", f"--log-dirs={live}"]
    assert "Kafka still runs" in subprocess.run(words, capture_output=True, text=True, check=False).stderr
    assert digests(live, with_own=True) == before
