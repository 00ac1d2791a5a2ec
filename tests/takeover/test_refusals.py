"""The dry run, and everything that prevents a takeover before any change."""

import os
import shutil
import struct
from collections.abc import Callable
from pathlib import Path
from zlib import crc32

import pytest

from kafkawire.records import build_batch, headers
from kraft.server.takeover import space
from tests.takeover.kafka_files import (
    ONE_NODE,
    assert_refused,
    command,
    kafkas_view,
    largest_log,
    unpack,
)


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    return unpack(ONE_NODE, tmp_path)[0]


def last_metadata(directory: Path) -> Path:
    return max((directory / "__cluster_metadata-0").glob("*.log"))


def append_metadata(directory: Path, value: bytes, *, is_corrupt: bool = False) -> None:
    path = last_metadata(directory)
    *_, (_, last) = headers(path.read_bytes())
    batch = build_batch(
        [(0, None, value)], base_offset=last.next_offset, leader_epoch=last.partition_leader_epoch
    )
    path.write_bytes(path.read_bytes() + (batch[:-1] + b"\xff" if is_corrupt else batch))


def corrupt_metadata(directory: Path) -> None:
    append_metadata(directory, b"\1\x14\0\0", is_corrupt=True)
    append_metadata(directory, b"\1\x14\0\0")


def lose_metadata(directory: Path) -> None:
    for path in (directory / "__cluster_metadata-0").glob("0*"):
        path.unlink()


def write_old_message(directory: Path) -> None:
    body = struct.pack(">bbqii", 1, 0, 0, -1, 1) + b"v"
    message = struct.pack(">qiI", 0, len(body) + 4, crc32(body)) + body
    min(largest_log(directory).glob("*.log")).write_bytes(message)


def pretend_zookeeper(directory: Path) -> None:
    meta = directory / "meta.properties"
    meta.write_text(meta.read_text().replace("version=1", "version=0").replace("node.id", "broker.id"))
    shutil.rmtree(directory / "__cluster_metadata-0")


def test_the_dry_run_tells_what_is_kept_and_changes_nothing(directory: Path) -> None:
    before = {*directory.rglob("*")}
    view = kafkas_view(ONE_NODE)
    status, output = command("check", [directory])
    assert status == 0, output
    assert f"{view['cluster id']}, node 1" in output
    assert f"{len(view['acls'])} ACL" in output
    assert {*directory.rglob("*")} == before


@pytest.mark.parametrize(
    ("spoil", "reason"),
    [
        (corrupt_metadata, "metadata log is damaged"),
        (lose_metadata, "metadata log is damaged"),
        (lambda it: append_metadata(it, b"\1\2\0\x7f"), "metadata log is damaged"),
        (lambda it: append_metadata(it, b"\1\x63\0\0"), "type 99 and version 0"),
        (lambda it: append_metadata(it, b"\1\3\x09\0"), "type 3 and version 9"),
        (lambda it: append_metadata(it, b"\1\x15\0\1\0"), "migration from ZooKeeper is unfinished"),
        (lambda it: shutil.rmtree(it / "__cluster_metadata-0"), "Set metadata.log.dir"),
        (lambda it: (it / f"t-0.{'a' * 32}-future").mkdir(), "move between log directories is unfinished"),
        (lambda it: (largest_log(it) / f"{0:020}.log.swap").touch(), "compaction is unfinished"),
        (lambda it: shutil.rmtree(largest_log(it)), "its log is missing on node 1"),
        (lambda it: (it / "meta.properties").unlink(), "no meta.properties"),
        (write_old_message, "from before Kafka 0.11"),
        (pretend_zookeeper, "set zookeeper.connect"),
    ],
)
def test_bad_files_prevent_the_takeover(spoil: Callable[[Path], None], reason: str, directory: Path) -> None:
    spoil(directory)
    assert_refused([directory], reason, "--set=node.id=1")


def test_only_a_kill_excuses_a_torn_end_of_the_metadata_log(directory: Path) -> None:
    append_metadata(directory, b"\1\x14\0\0", is_corrupt=True)
    (directory / ".kafka_cleanshutdown").unlink(missing_ok=True)
    assert command("check", [directory])[0] == 0
    (directory / ".kafka_cleanshutdown").touch()
    assert_refused([directory], "metadata log is damaged")


@pytest.mark.parametrize(
    ("ending", "is_kept"), [(b"\1\x18\0\0", True), (b"\1\x19\0\0", False), (None, False)]
)
def test_a_transaction_of_the_controller_counts_only_if_it_has_ended(
    ending, is_kept, directory: Path
) -> None:
    before = command("check", [directory])
    for value in filter(None, (b"\1\x17\0\0", b"\1\4\0\4\1\2x\2y\0", ending)):
        append_metadata(directory, value)
    assert (command("check", [directory]) != before) == is_kept  # the number of settings


def test_the_directories_must_be_of_one_node(directory: Path, tmp_path: Path) -> None:
    assert_refused([directory], "belongs to Kafka's node 1, this is node 2", "--set=node.id=2")
    assert_refused([directory], "Correct or remove cluster.id", "--set=cluster.id=other")
    assert_refused([tmp_path / "empty"], "holds no data of Apache Kafka", "--set=node.id=1")
    (tmp_path / "other").mkdir()
    (tmp_path / "other/meta.properties").write_text("#\nversion=1\nnode.id=1\ncluster.id=other\n")
    assert_refused([directory, tmp_path / "other"], "belong to different clusters")


def test_the_disk_must_have_room(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(space, "_SPARE_BYTES", 1 << 60)
    assert_refused([directory], "Free some space")


def test_the_refusal_of_another_owners_files_names_the_user(directory: Path, monkeypatch) -> None:
    owner = directory.stat()
    monkeypatch.setattr(os, "access", lambda path, _: Path(path).suffix != ".log")
    monkeypatch.setattr(os, "geteuid", lambda: owner.st_uid + 1)
    assert_refused([directory], f'user: "{owner.st_uid}:{owner.st_gid}"')
