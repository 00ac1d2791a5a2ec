"""A table's files through many commits, in memory and in virtual time."""

import io
import random
from uuid import UUID

import fastavro
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from chaos.simulation.object_store import MemoryStore
from kafkawire.private.iceberg import TableSettings
from kraft.iceberg import upkeep
from kraft.iceberg.columns import OWN_COLUMNS
from kraft.iceberg.draft import Draft
from kraft.iceberg.files import MissingFileError
from kraft.iceberg.rows import Rows
from kraft.iceberg.table import Progress, new_table
from kraft.iceberg.versions import load_table, read_manifests
from kraft.iceberg.writer import TableWriter
from kraft.server.broker.bucket.upkeep.table_expiry import sweep_folder
from logstore.remote.extents import BucketError
from metadata.records import IcebergTableRecord
from replication.backups.table_expiry import TablesAt, plan_folder


class MemoryFiles(dict):
    put = dict.__setitem__

    def get(self, name, position, size):
        if name not in self:
            raise MissingFileError(name)
        return self[name][position : position + size]

    def names(self):
        return list(self)


class Scene:
    def __init__(self, **settings):
        self.files = MemoryFiles()
        self.now_ms = 10**12
        self.offset = 0
        self.settings = TableSettings(**settings)
        self.writer = TableWriter(new_table("folder"), self.files, self._swap, lambda: self.now_ms)

    async def _swap(self, table, current_ms):
        self.pointer = table.name

    async def commit(self, *pairs):
        """Each pair is a key, and a text or None."""
        draft = Draft(self.files, self.writer.table)
        draft.progress = Progress(has_upserts=self.settings.has_upserts)
        for key, text in pairs:
            cells = {
                "_key": key,
                "_kafka_partition": 0,
                "_offset": self.offset,
                "_timestamp": self.now_ms * 1000,
            }
            own = {name: pa.array([cell], OWN_COLUMNS[name]) for name, cell in cells.items()}
            draft.append(Rows(own, pa.array([b""]), pa.array([{"text": text}]), is_deletion=text is None))
            self.offset += 1
        await self.writer.commit(draft.finish())
        await self.wait(30_000)

    async def wait(self, milliseconds):
        self.now_ms += milliseconds
        await self.writer.keep_up(self.settings)

    async def sweep(self):
        """The backup's expiry, if the oldest restore point is of this moment."""
        store = MemoryStore()
        prefix = "iceberg/folder/"
        store.objects = {prefix + name: data for name, data in self.files.items()}
        tables = {"folder": IcebergTableRecord("folder", UUID(int=1), store.url, 0, self.pointer)}
        now = TablesAt(tables, tables, keeps_files=True)
        try:
            await sweep_folder(
                store, "folder", plan_folder("folder", store.url, [now], [now], []), now, [now]
            )
        finally:
            for name in [name for name in self.files if prefix + name not in store.objects]:
                del self.files[name]

    def read(self, name):
        return pq.ParquetFile(pa.BufferReader(self.files[name])).read().to_pylist()

    def texts(self):
        """The rows, after a check that each snapshot has its files."""
        table = load_table(self.files, "folder", self.pointer)
        for snapshot in table.snapshots[:: max(1, len(table.snapshots) // 5)]:
            earlier = table._replace(manifests=read_manifests(self.files, table, snapshot))
            assert set(earlier.file_names()) <= self.files.keys()
        draft = Draft(self.files, table)
        texts = []
        for path in draft.data:
            deletes = (
                self.read(table.name_in_folder(draft.deletes[path].file_path))
                if path in draft.deletes
                else []
            )
            deleted = {row["pos"] for row in deletes}
            texts += (
                row["text"]
                for at, row in enumerate(self.read(table.name_in_folder(path)))
                if at not in deleted
            )
        return sorted(texts)

    def stored_texts(self):
        return {row.get("text") for name in self.files if name.startswith("data/") for row in self.read(name)}


@pytest.mark.parametrize(
    "commits", [pytest.param(500, marks=pytest.mark.simulation), pytest.param(10_000, marks=pytest.mark.long)]
)
async def test_many_commits_leave_a_bounded_number_of_files_and_snapshots(commits):
    scene = Scene()
    most_files = 0
    for number in range(commits):
        await scene.commit((None, f"{number:05}"))
        most_files = max(most_files, len(scene.files))
        if number % 50 == 0:
            await scene.sweep()
    table = scene.writer.table
    print(f"{commits} commits: {len(list(table.entries()))} live files, at most {most_files} in the folder")
    assert scene.texts() == [f"{number:05}" for number in range(commits)]
    assert len(table.snapshots) <= upkeep.MAX_SNAPSHOTS
    assert len(list(table.entries())) <= 4 * upkeep.FILES_PER_MERGE
    assert most_files <= 4 * 2 * upkeep.MAX_SNAPSHOTS


async def test_upserts_agree_with_a_dictionary_through_merges():
    scene = Scene(has_upserts=True)
    model = {}
    chance = random.Random(0)
    for _ in range(20):
        pairs = [(b"%d" % chance.randrange(40), chance.choice([None, "a", "b", "c"])) for _ in range(5)]
        await scene.commit(*pairs)
        model.update(pairs)
    assert scene.texts() == sorted(filter(None, model.values()))


@pytest.mark.parametrize("settings", [{"has_upserts": True}, {"retention_ms": upkeep.DAY_MS}])
async def test_a_deleted_or_expired_row_leaves_the_files_of_a_quiet_table(settings):
    scene = Scene(**settings)
    await scene.commit((b"erika", "Erika Mustermann"), *((b"%d" % key, "other") for key in range(9)))
    await scene.wait(upkeep.DAY_MS // 2)
    await scene.commit((b"erika", None) if scene.settings.has_upserts else (b"later", "later"))
    assert "Erika Mustermann" in scene.stored_texts()
    for _ in range(26):
        await scene.wait(3_600_000)
    await scene.sweep()
    assert "Erika Mustermann" not in scene.stored_texts()
    manifests = (data for name, data in scene.files.items() if name.endswith(".avro"))
    assert "Erika" not in str([list(fastavro.reader(io.BytesIO(data))) for data in manifests])
    assert scene.texts() == (["other"] * 9 if scene.settings.has_upserts else ["later"])


@pytest.mark.parametrize("fault", ["lost", "damaged"])
async def test_a_sweep_deletes_nothing_without_the_files_that_say_what_is_needed(fault):
    scene = Scene()
    await scene.commit((b"a", "text"))
    table = scene.writer.table
    manifest_list = table.name_in_folder(table.snapshots[0]["manifest-list"])
    data = scene.files.pop(manifest_list)
    if fault == "damaged":
        scene.files[manifest_list] = bytes(len(data))
    before = set(scene.files)
    with pytest.raises(BucketError, match=manifest_list):
        await scene.sweep()
    assert before == scene.files.keys()


@pytest.mark.parametrize("is_large", [False, True])
async def test_a_check_finds_a_lost_file_and_lists_only_the_folder_of_a_large_table(is_large, monkeypatch):
    scene = Scene()
    await scene.commit((b"key", "text"))
    if is_large:
        monkeypatch.setattr("kraft.iceberg.writer._MOST_PROBES", 1)
    else:
        scene.files.names = None
    await scene.writer.check_files(downloads=False)
    del scene.files[lost := scene.writer.table.file_names()[0]]
    with pytest.raises(MissingFileError, match=lost):
        await scene.writer.check_files(downloads=False)
