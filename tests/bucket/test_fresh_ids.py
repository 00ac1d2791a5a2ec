"""The first ids of a restored cluster."""

import pytest

from metadata.image import MetadataImage
from metadata.replay import rebuild
from metadata.snapshot import decode_snapshot, encode_snapshot
from replication.backups.catalog import Catalog
from replication.backups.fresh_ids import id_records
from replication.backups.names import CatalogName

POINT_MS = 1_800_000_000_000
HOUR_MS = 3_600_000
ORIGIN = MetadataImage(next_producer_id=5000)


def restored(old_cluster, now_ms, point_ms=POINT_MS):
    catalog = Catalog(CatalogName(1, point_ms, "a", True), "origin", {}, b"")
    return decode_snapshot(
        encode_snapshot(rebuild(MetadataImage(), id_records(catalog, old_cluster, now_ms), 1))
    )


@pytest.mark.parametrize("now_ms", [0, POINT_MS, POINT_MS + HOUR_MS, 10 * POINT_MS])
def test_each_generation_begins_above_its_origin_whatever_the_clock_says(now_ms):
    first = restored(ORIGIN, POINT_MS + HOUR_MS)
    second = restored(first, now_ms)
    assert first.next_producer_id + 10**9 < second.fresh_ids.first_producer_id < 2**53
    assert second.next_producer_id == second.fresh_ids.first_producer_id
    assert first.fresh_ids.first_schema_id + 1000 < second.fresh_ids.first_schema_id < 2**30


@pytest.mark.parametrize("point_ms", [POINT_MS, POINT_MS - HOUR_MS, POINT_MS + HOUR_MS])
def test_a_second_restore_of_one_backup_begins_above_the_first(point_ms):
    first = restored(ORIGIN, POINT_MS + HOUR_MS).fresh_ids
    second = restored(ORIGIN, POINT_MS + 2 * HOUR_MS, point_ms).fresh_ids
    assert second.first_producer_id - first.first_producer_id == 3600 * 10**6
    assert second.first_schema_id - first.first_schema_id == 3600
