"""The verification of catalogs that are built by hand."""

import asyncio

import pytest
from crc32c import crc32c
from msgspec.structs import replace

from chaos.simulation.object_store import MemoryStore
from kafkawire.batches.header import stamp
from kafkawire.private.restore_points import PointChoice, VerifyStep
from kafkawire.records import build_batch
from kraft.admin.operations.backups import points
from kraft.server.object_store import verification
from kraft.server.object_store.inspection import Inspection
from kraft.server.object_store.secrets import split_metadata
from logstore.remote import spans
from logstore.remote.extents import BucketError, Extent
from logstore.remote.remote_log import RemoteLog
from metadata.image import EMPTY_IMAGE
from replication.backups.catalog import Catalog, CatalogTopic, encode_catalog
from replication.backups.names import CatalogName, data_name

NAME = CatalogName(1, 1000, "a", True)


class Backup(MemoryStore):
    """Each extent has an object of its own."""

    def __init__(self):
        super().__init__()
        self.origin = MemoryStore("origin")
        self.reading = 0
        self.most_reading = 0
        self.failing = ""
        self.inspection = Inspection(self.url, self.open, None)

    async def open(self, url):
        return self if url == self.url else self.origin

    async def get(self, name, position=0, size=None):
        if name == self.failing:
            raise BucketError("the store is away")
        self.reading += 1
        self.most_reading = max(self.most_reading, self.reading)
        await asyncio.sleep(0)
        self.reading -= 1
        return await super().get(name, position, size)

    def add(self, data):
        self.objects[name := data_name(1, f"{len(self.objects)}")] = bytes(data)
        return Extent(name, 0, len(data), crc32c(data))

    def segment(self, *offsets):
        data = bytearray()
        for offset in offsets:
            stamp(batch := bytearray(build_batch([(0, None, b"x")])), 0, offset, 0)
            data += batch
        return spans.Span(offsets[0], offsets[-1] + 1, len(data), 0, 0, self.add(data))

    def log(self, count):
        leaves = [
            replace(self.segment(2 * index, 2 * index + 1), aborted=self.add(b"txn"))
            for index in range(count)
        ]
        return RemoteLog(1, 2 * count, spans.folded(leaves, self.add), producers=self.add(b"state"))

    def commit(self, origins=(), **topics):
        by_id = {name.encode(): CatalogTopic(name, tuple(logs)) for name, logs in topics.items()}
        catalog = Catalog(NAME, "id", by_id, *split_metadata(EMPTY_IMAGE, None), origins)
        self.objects[str(NAME)] = encode_catalog(catalog)

    async def verify(self, *topics, on_progress=lambda *_: None):
        return await points.verify_point(self.inspection, PointChoice(), topics, on_progress)


@pytest.fixture(params=[1, 3])
def backup(request, monkeypatch):
    monkeypatch.setattr(spans, "SPANS_PER_PAGE", 2)
    monkeypatch.setattr(verification, "CONCURRENT_READS", request.param)
    monkeypatch.setattr(verification, "STEP_PIECES", request.param)
    return Backup()


async def test_the_loss_of_any_one_object_is_one_fault(backup):
    logs = [backup.log(7), RemoteLog(5, 5), backup.log(1)]
    names = list(backup.objects)
    backup.commit(a=logs[:1], b=logs[1:])
    intact = await backup.verify()
    assert (intact.damages, intact.size) == ((), sum(log.size for log in logs))
    assert backup.most_reading == verification.CONCURRENT_READS
    places = set()
    for name in names:
        data = backup.objects.pop(name)
        (damage,) = (await backup.verify()).damages
        assert (damage.object_name, damage.reason) == (name, f"{name} is missing in {backup.url}")
        places.add((damage.topic, damage.partition, damage.start_offset, damage.end_offset))
        backup.objects[name] = data
    assert {("a", 0, 0, 8), ("a", 0, 4, 8), ("a", 0, 12, 14), ("a", 0, 14, 14), ("b", 1, 0, 2)} < places


@pytest.mark.parametrize(
    ("segments", "flaw"),
    [
        ([[1, 2, 3]], "lacks the offsets 0 to 0"),
        ([[0], [3]], "lacks the offsets 1 to 2"),
        ([[0, 1, 3]], "lacks the offsets 2 to 2"),
        ([[0, 1]], "lacks the offsets 2 to 3"),
        ([], "lacks the offsets 0 to 3"),
        ([[0, 1, 2], [2, 3]], "has the offsets 2 to 2 twice"),
    ],
)
async def test_only_compaction_explains_a_gap(backup, segments, flaw):
    log = RemoteLog(0, 4, tuple(backup.segment(*segment) for segment in segments))
    backup.commit(plain=[log], compacted=[replace(log, compacted_to=4)])
    assert [damage.reason.partition(" ")[2] for damage in (await backup.verify("plain")).damages] == [flaw]
    assert (await backup.verify("compacted")).damage_count == ("twice" in flaw)


async def test_a_batch_that_was_uploaded_damaged_is_a_fault(backup):
    span = backup.segment(0, 1)
    content = backup.add(backup.objects[span.content.object_name][:-1] + b"!")
    backup.commit(a=[RemoteLog(0, 2, (replace(span, content=content),))])
    assert (await backup.verify()).damages[0].reason.endswith("has a damaged batch at offset 1")


async def test_an_origin_whose_objects_are_copied_gets_no_warning(backup):
    backup.commit(("origin",), a=[backup.log(2)])
    found = await backup.verify()
    assert (found.damages, found.warnings) == ((), ())


async def test_the_origin_stands_in_and_the_list_of_faults_has_a_limit(backup, monkeypatch):
    log = backup.log(2)
    backup.origin.objects = backup.objects
    backup.objects = {}
    backup.commit(("origin",), a=[log])
    found = await backup.verify()
    assert (found.damages, found.warnings) == ((), ("the restore point may need objects of origin",))
    backup.origin.objects.clear()
    monkeypatch.setattr(points, "MAX_DAMAGES", 2)
    found = await backup.verify()
    assert (len(found.damages), found.damage_count) == (2, 5)


async def test_neither_an_outage_nor_an_expiry_is_damage(backup):
    backup.commit(a=[backup.log(2)])
    backup.failing = data_name(1, "2")
    with pytest.raises(BucketError, match="is away"):
        await backup.verify()
    backup.failing = ""
    with pytest.raises(BucketError, match="has just expired"):
        await backup.verify(on_progress=lambda *_: backup.objects.clear())
    with pytest.raises(BucketError, match="not the name of a catalog"):
        await backup.inspection.verify(VerifyStep(data_name(1, "0")))
