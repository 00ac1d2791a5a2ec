"""What a call has stored in the operating system's files survives a power loss."""

import stat
from pathlib import Path
from types import SimpleNamespace

import pytest

from cli.contexts.store import ClusterContext, editing_contexts, load_contexts
from cli.image.zookeeper import forming
from cli.image.zookeeper.seating import Seat
from kraft.credentials.initial_users import (
    INITIAL_USERS,
    initial_user,
    parse_initial_users,
    write_initial_users,
)
from kraft.credentials.private_files import replace_file
from kraft.server.config.machine import user_secret
from kraft.server.object_store.directory import DirectoryStore
from kraft.server.system.disks import open_storage
from logstore.disk.files import write_whole
from tests.power_losses import either_order
from tests.syncs.real_disk import RealDisk

pytestmark = pytest.mark.linux


def everywhere(_directory: Path) -> bool:
    return True


@either_order
def test_a_replaced_text(disk: RealDisk, tmp_path: Path, keeps_names: bool) -> None:
    open_storage(lambda *_: False).write_text_atomically(f"{tmp_path}/file", "text")
    disk.lose_power(lambda _: keeps_names)
    assert (tmp_path / "file").read_text() == "text"


@pytest.mark.parametrize("as_volume", [False, True])
def test_a_synced_file(disk: RealDisk, tmp_path: Path, as_volume: bool) -> None:
    storage = open_storage(None)
    write_whole(storage, f"{tmp_path}/file", b"bytes", durable=not as_volume)
    (storage.sync_volume if as_volume else storage.sync_directory)(str(tmp_path))
    disk.lose_power()
    assert (tmp_path / "file").read_bytes() == b"bytes"


def test_the_contexts(disk: RealDisk, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    with editing_contexts() as stored:
        stored.put(ClusterContext("production", "localhost:9092"))
    disk.lose_power(everywhere)
    assert load_contexts().names == ["production"]


def test_the_initial_users(disk: RealDisk, tmp_path: Path) -> None:
    users = [initial_user("admin", "password")]
    write_initial_users(tmp_path, users)
    disk.lose_power(everywhere)
    assert list(parse_initial_users((tmp_path / INITIAL_USERS).read_text())) == users


def test_a_private_file(disk: RealDisk, tmp_path: Path) -> None:
    replace_file(path := tmp_path / "node.key", "key")
    disk.lose_power()
    assert (path.read_text(), stat.S_IMODE(path.stat().st_mode)) == ("key", 0o600)


def test_the_secret_of_a_user(disk: RealDisk, tmp_path: Path) -> None:
    environment = {"XDG_STATE_HOME": str(tmp_path)}
    secret = user_secret(environment)
    disk.lose_power(everywhere)
    assert user_secret(environment).reveal() == secret.reveal()


def test_the_seat_of_a_container(disk: RealDisk, tmp_path: Path) -> None:
    start = SimpleNamespace(directory=str(tmp_path))
    seat = Seat("origin", "cluster", 1)
    forming._write_seat(start, seat)
    disk.lose_power()
    assert forming._read_seat(start) == seat


async def test_the_puts_and_deletions_of_a_bucket(disk: RealDisk, tmp_path: Path) -> None:
    def store() -> DirectoryStore:
        return DirectoryStore("file:///bucket", str(tmp_path / "bucket"))

    await store().put("logs/object", b"records")
    disk.lose_power()
    assert bytes(await store().get("logs/object")) == b"records"
    await store().delete(["logs/object"])
    disk.lose_power()
    assert [each async for each in store().list("logs")] == []
