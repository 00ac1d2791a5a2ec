"""The choice of the versions that stay, the invariants before a deletion, and the checksums of files."""

import itertools
import random
from uuid import UUID

import pytest

from chaos.simulation.object_store import MemoryStore
from kafkawire.private.iceberg import TableFileName
from kraft.server.object_store import table_folder
from kraft.server.object_store.table_folder import TableFolder
from logstore.invariants import ViolatedInvariantError
from logstore.remote.extents import DamagedObjectError
from metadata.records import IcebergTableRecord, IcebergVersion
from replication.backups.table_expiry import Needed, TablesAt, check_table_deletion, plan_folder

URL = "file:///bucket"


def name_of(version, size=1):
    return str(TableFileName(version, "0" * 16, size, "metadata.json"))


def table(version=0, folder="a", url=URL, **fields):
    return IcebergTableRecord(folder, UUID(int=1), url, 0, name_of(version) if version else "", **fields)


def point(*tables):
    live = {record.folder: record for record in tables if not record.is_dropped}
    return TablesAt({record.folder: record for record in tables}, live, keeps_files=True)


@pytest.mark.parametrize("oldest", [[], [point()], [point(table())], [point(table(1, url="file:///old"))]])
def test_all_files_stay_while_the_oldest_point_has_no_version_in_this_bucket(oldest):
    assert plan_folder("a", URL, oldest, [point(table(9, is_dropped=True))], []) is None


def test_a_table_that_went_back_keeps_its_files_whatever_the_oldest_point_says():
    plan = plan_folder("a", URL, [point(table(9, is_dropped=True))], [point(table(3))], [])
    assert plan.histories == {Needed(name_of(3), must_exist=True)}


def test_a_source_stays_until_the_oldest_point_has_the_copy():
    ended = table(9, is_dropped=True)
    copy = table(4, "b", source=IcebergVersion("a", name_of(3)))
    now = point(ended, copy)
    assert plan_folder("a", URL, [point(ended)], [now], []).singles == {Needed(name_of(3), must_exist=True)}
    assert not plan_folder("a", URL, [now], [now], []).singles


@pytest.mark.parametrize(("folder", "name"), [("b", name_of(1)), ("a", name_of(2)), ("a", name_of(6))])
def test_expiry_stops_before_it_deletes_a_file_that_must_stay(folder, name):
    check_table_deletion([name_of(1)], "a", point(table(5)), {name_of(2)})
    with pytest.raises(ViolatedInvariantError):
        check_table_deletion([name], folder, point(table(5)), {name_of(2)})


async def test_each_range_is_right_or_refused_whichever_byte_has_changed(monkeypatch):
    monkeypatch.setattr(table_folder, "BLOCK_BYTES", 4)
    store = MemoryStore()
    data = random.Random(0).randbytes(10)
    name = name_of(1, 10)
    folder = TableFolder(store, "a")
    await folder.put(name, data)
    for changed in range(10):
        store.objects[folder.object_name(name)] = bytes(
            byte ^ (at == changed) for at, byte in enumerate(data)
        )
        for start, end in itertools.combinations(range(11), 2):
            if start // 4 <= changed // 4 <= (end - 1) // 4:
                with pytest.raises(DamagedObjectError):
                    await folder.get(name, start, end - start)
            else:
                assert await folder.get(name, start, end - start) == data[start:end]


async def test_the_cache_of_checksums_is_bounded(monkeypatch):
    monkeypatch.setattr(table_folder, "MAX_CACHED_FILES", 2)
    folder = TableFolder(MemoryStore(), "a", cache := {})
    for name in map(name_of, range(4)):
        await folder.put(name, b"x")
        assert await folder.get(name) == b"x"
    assert len(cache) == 2
