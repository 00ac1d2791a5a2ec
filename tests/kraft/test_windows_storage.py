"""A node's storage for Windows behaves like Linux's files, on a simulated disk with Windows' rules."""

import random

import pytest

from chaos.simulation.windows_disk import BrokenRuleError, WindowsDisk
from kraft.server.broker.disks.name_guard import NameGuard
from kraft.server.system import windows_storage
from kraft.server.system.windows_storage import WindowsStorage
from logstore.disk.files import read_whole, write_whole
from logstore.disk.memory import MemoryStorage
from replication.replicas import NoRoomForLogError


def storage_on(memory: MemoryStorage) -> WindowsStorage:
    disk = WindowsDisk(memory, random.Random(1))
    return WindowsStorage(disk, pause=disk.pause)


@pytest.fixture
def memory() -> MemoryStorage:
    memory = MemoryStorage(random.Random(0))
    memory.make_directory("data/Orders-0")
    for path in ("data/Orders-0/a", "data/Orders-0/b", "data/meta.properties"):
        write_whole(memory, path, path[-1].encode())
    return memory


CHANGES = [
    lambda storage: storage.remove("data/Orders-0/a"),
    lambda storage: storage.rename("data/Orders-0/a", "data/Orders-0/c"),
    lambda storage: storage.rename("data/Orders-0/b", "data/Orders-0/a"),
    lambda storage: storage.rename("data/Orders-0", "data/gone"),
    lambda storage: storage.remove_directory("data/Orders-0"),
]


@pytest.mark.parametrize("change", CHANGES)
def test_a_reader_outlasts_a_change_that_the_bare_disk_refuses(memory: MemoryStorage, change) -> None:
    bare = WindowsDisk(memory, random.Random(0))
    bare.open("data/orders-0/A")
    with pytest.raises(BrokenRuleError):
        change(bare)
    storage = storage_on(memory)
    reader = storage.open("data/Orders-0/a")
    change(storage)
    assert read_whole(storage, "data/Orders-0/a") in (None, b"b")
    assert not any("removed" in name for name in (*storage.list("data"), *storage.list("data/Orders-0")))
    assert reader.read_at(0, 9) == b"a"
    reader.close()
    assert not any("removed" in name for name in (*memory.list("data"), *memory.list("data/Orders-0")))


def test_a_listing_removes_what_a_killed_process_has_hidden(memory: MemoryStorage) -> None:
    storage = storage_on(memory)
    storage.open("data/Orders-0/a")
    storage.remove("data/Orders-0/a")
    memory.kill()
    assert storage_on(memory).list("data/Orders-0") == memory.list("data/Orders-0") == ["b"]


def test_more_files_than_handles_stay_usable_beside_a_scanner(memory: MemoryStorage, monkeypatch) -> None:
    monkeypatch.setattr(windows_storage, "MOST_HANDLES", 2)
    storage = storage_on(memory)
    files = [storage.open(f"data/{number}", create=True) for number in range(100)]
    for file in files:
        file.write_at(0, file.path.encode())
    assert len(storage._handles) == 2
    assert all(file.read_at(0, 99) == file.path.encode() for file in files)


def test_a_broker_postpones_a_log_that_its_disk_cannot_name(memory: MemoryStorage) -> None:
    guard = NameGuard(storage_on(memory), ["data"])
    for name in ("orders-0", "con.events-0", "TEA-0"):
        with pytest.raises(NoRoomForLogError):
            guard.check(name, ["data"], ["tea-0"])
        NameGuard(memory, ["data"]).check(name, ["data"], ["tea-0"])
    guard.check("con-0", ["data"], [])
