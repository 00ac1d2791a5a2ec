"""The expiry of tables' files on simulated brokers. The test takes the place of the writer's process."""

import random

import pyarrow as pa
import pytest
from msgspec.structs import replace

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.objects import catalog_in
from kafkawire.private.backups import RESTORE_TOPIC, RestoreTopic
from kafkawire.private.restore_points import KEEP_POINT, RELEASE_POINT, KeepPoint, ReleasePoint
from kraft.iceberg.arrow_types import as_batch
from kraft.iceberg.copying import copy_to_folder
from kraft.iceberg.data_files import DataFiles
from kraft.iceberg.table import Progress, new_table
from kraft.iceberg.versions import load_table, write_version
from kraft.server.broker.bucket.upkeep import table_expiry
from kraft.server.object_store.secrets import metadata_of
from kraft.server.object_store.table_folder import TableFolder
from metadata.controller.commands.bucket_commands import CommitIcebergTable, DropIcebergTable
from replication.backups.names import CatalogName
from tests.bucket.rounds.scripts import back_up, create, forked, order, problems, restart, setting, spawn
from tests.bucket.upkeep.test_kept_points import call, keep, refusal
from tests.iceberg.test_upkeep import MemoryFiles

pytestmark = pytest.mark.cluster

SETTINGS = {"backup.interval.ms": "200", "backup.retention.ms": "4000", "backup.verify.interval.ms": "5000"}
FORGETS_WITHIN = 20


class Scene:
    """Each version has one snapshot, so that only restore points keep older files."""

    def __init__(self):
        table_expiry.LATE_PUTS = 1
        self.cluster = scripted_cluster(SETTINGS, brokers=1)
        self.world = self.cluster.world
        self.objects = self.cluster.store.objects
        back_up(self.cluster)
        create(self.cluster, (1,), configs={"iceberg.enable": "true"})
        self._needed = {}

    def record(self, topic="t"):
        def find():
            image = self.cluster.image
            return image.live_iceberg_tables().get(image.topics.by_name[topic].topic_id)

        self.world.until("the table does not begin", find)
        return find()

    def files(self, folder):
        prefix = f"iceberg/{folder}/"
        names = (name for name in self.objects if name.startswith(prefix))
        return MemoryFiles({name.removeprefix(prefix): self.objects[name] for name in names})

    def commit(self, topic="t", *, merges=True):
        record = self.record(topic)
        files = self.files(record.folder)
        (folder, name) = record.version
        before = set(files)
        table = load_table(self.files(folder), folder, name) if name else new_table(folder)
        if folder != record.folder:
            table = copy_to_folder(self.files(folder), table, files, record.folder, 0)
        stored = DataFiles(files, table)
        columns = table.columns()
        if merges:
            stored.rewrite(list(stored.data), columns)
        stored.store_rows([as_batch({"_offset": pa.array([0])}, columns.schema, 1)], columns.schema)
        table = write_version(files, table, stored.change(columns, Progress(), is_merge=False), [], 0)

        async def upload():
            store = await self.cluster.broker(1).context.bucket.service.access.store()
            for new in sorted(files.keys() - before):
                await TableFolder(store, record.folder).put(new, files[new])

        self.world.until("the upload does not end", spawn(self.cluster, 1, upload()).done)
        order(self.cluster, CommitIcebergTable(record.metadata, replace(record, metadata=table.name)))
        self.wait(0.5)

    def needed(self, image):
        """The objects of the image's tables, as PyIceberg's own reader of manifests finds them."""
        versions = {table.version for table in image.live_iceberg_tables().values() if table.version.metadata}
        for folder, name in versions - self._needed.keys():
            names = (name, *load_table(self.files(folder), folder, name).file_names())
            forms = ("iceberg/{}/{}", "iceberg/{}/checksums/{}.crc32c")
            self._needed[folder, name] = {form.format(folder, file) for file in names for form in forms}
        return set().union(*map(self._needed.get, versions))

    def wait(self, seconds):
        """Each stored restore point must have all its files, all the time."""
        for _ in range(round(2 * seconds)):
            self.world.run_for(0.5)
            names = filter(CatalogName.parse, self.objects)
            images = [metadata_of(catalog_in(self.objects, name), None) for name in names]
            for image in (self.cluster.image, *images):
                assert self.needed(image) <= self.objects.keys()

    def assert_all_else_goes(self):
        self.wait(FORGETS_WITHIN)
        stored = {name for name in self.objects if name.startswith("iceberg/")}
        assert stored == self.needed(self.cluster.image)
        assert problems(self.cluster) == ""

    def restore(self, name, number):
        assert call(self, RESTORE_TOPIC, RestoreTopic("t", name, number=number)).table_warning is None


@forked
def test_a_kept_point_and_then_a_restored_topic_keep_the_files_of_a_dropped_table():
    scene = Scene()
    scene.commit()
    keep(scene, "audit", point := back_up(scene.cluster).number)
    of_the_point = scene.needed(scene.cluster.image)
    folder = scene.record().folder
    scene.commit()
    order(scene.cluster, DropIcebergTable(folder))
    scene.wait(FORGETS_WITHIN)
    assert {name for name in scene.objects if folder in name} == of_the_point
    scene.restore("copy", point)
    scene.wait(2)
    call(scene, RELEASE_POINT, ReleasePoint("audit"))
    scene.wait(FORGETS_WITHIN)
    for _ in range(2):
        scene.commit("copy")
        scene.assert_all_else_goes()
    assert folder not in scene.cluster.image.iceberg_tables


@forked
def test_a_point_without_a_file_of_its_table_is_a_problem_and_cannot_be_kept():
    scene = Scene()
    scene.commit()
    keep(scene, "audit", point := back_up(scene.cluster).number)
    del scene.objects[next(name for name in scene.objects if name.endswith(".parquet"))]
    assert "cannot be kept" in refusal(scene, KEEP_POINT, KeepPoint("again", point))
    scene.world.run_for(6)
    assert "the kept point audit is damaged" in problems(scene.cluster)


@forked
def test_the_backup_reports_a_table_that_is_still_in_the_former_bucket():
    scene = Scene()
    scene.commit()
    needed = scene.needed(scene.cluster.image)
    url = scene.cluster.image.bucket.url
    order(scene.cluster, setting("object.storage.url", f"{url}2"))
    scene.world.run_for(FORGETS_WITHIN)
    assert f"the Iceberg table t is still only in {url}." in problems(scene.cluster)
    assert needed <= scene.objects.keys()


@pytest.mark.simulation
@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(n, marks=pytest.mark.long) for n in range(2, 12))])
@forked
def test_each_restore_point_has_its_tables_through_a_random_history(seed):
    scene = Scene()
    chance = random.Random(seed)
    topics = ["t"]
    kept = {}
    for step in range(50):
        match chance.choice(["commit"] * 8 + ["wait", "wait", "keep", "drop", "restore", "restart"]):
            case "commit":
                scene.commit(chance.choice(topics), merges=chance.random() < 0.5)
            case "wait":
                scene.wait(4)
            case "keep":
                kept[f"point{step}"] = back_up(scene.cluster).number
                keep(scene, f"point{step}", kept[f"point{step}"])
            case "drop":
                order(scene.cluster, DropIcebergTable(scene.record(chance.choice(topics)).folder))
            case "restore":
                topics.append(f"copy{step}")
                scene.restore(topics[-1], chance.choice([back_up(scene.cluster).number, *kept.values()]))
            case "restart":
                restart(scene.cluster, 1)
        scene.wait(0.5)
    scene.wait(FORGETS_WITHIN)
    for name in kept:
        call(scene, RELEASE_POINT, ReleasePoint(name))
    scene.assert_all_else_goes()
