"""Which restore points and objects expire."""

from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.errors import KafkaError
from metadata.controller.bucket.kept_points import REMEMBERED_RELEASES, update_kept_points
from metadata.controller.bucket.upkeep import expire_catalogs
from metadata.controller.commands.bucket_commands import ExpireCatalogs, UpdateKeptPoints
from metadata.image import MetadataImage
from metadata.levels import CLUSTER_VERSION, Level
from metadata.records import BucketRecord, FeatureLevelRecord, RestoredTopicRecord, TopicRecord
from metadata.replay import rebuild
from replication.backups.expiry import kept_revivals, plan_expiry
from replication.backups.kept_points import recorded_points, released_points
from replication.backups.lineage import after_gaps, has_fork, is_overtaken, successor_mark
from replication.backups.names import CatalogName, data_name

# Catalog 3 is partial, and catalog 7 is not committed.
NAMES = [CatalogName(number, number * 100, "a", number != 3) for number in range(1, 8)]
BUCKET = BucketRecord("s3://logs/shop", str(NAMES[5]), 7, str(NAMES[5]))


@pytest.mark.parametrize(("kept_from_ms", "oldest"), [(100, 1), (199, 1), (350, 2), (400, 4), (10**15, 6)])
def test_each_time_within_the_retention_keeps_its_restore_point(kept_from_ms, oldest):
    plan = plan_expiry(NAMES, BUCKET, kept_from_ms)
    assert (plan.oldest, plan.expired) == (oldest, tuple(NAMES[: oldest - 1]))


@pytest.mark.parametrize("kept_from_ms", [99, -(2**62)])
def test_nothing_expires_within_the_retention(kept_from_ms):
    assert plan_expiry(NAMES, BUCKET, kept_from_ms) is None


def test_a_catalog_that_arrives_after_its_expiry_decides_nothing():
    assert plan_expiry(NAMES, replace(BUCKET, expired_below=4), 250) is None


def test_all_attempts_at_the_oldest_number_and_later_revivals_keep_their_objects():
    attempt = CatalogName(2, 260, "b", False)
    bucket = replace(BUCKET, revivals=(str(NAMES[0]), str(NAMES[3])))
    plan = plan_expiry([*NAMES, attempt], bucket, 250)
    assert set(plan.roots) == set(map(str, (NAMES[1], attempt, NAMES[3], *NAMES[5:])))
    assert kept_revivals(bucket, plan.oldest) == (str(NAMES[3]),)


def test_only_unreached_objects_up_to_the_oldest_number_are_garbage():
    names = [data_name(1, "needed"), data_name(2, "orphan"), data_name(3, "later"), "data/notes.txt"]
    plan = plan_expiry(NAMES, BUCKET, 250)
    assert [name for name in names if plan.is_garbage(name, names[:1])] == [names[1]]


@pytest.mark.parametrize(
    "meanwhile",
    [
        RestoredTopicRecord(UUID(int=1), (BUCKET.url,), str(NAMES[0]), UUID(int=2)),
        replace(BUCKET, revivals=(str(NAMES[5]),)),
        replace(BUCKET, url="s3://logs/other"),
    ],
)
def test_the_controller_refuses_a_stale_plan(meanwhile):
    image = rebuild(MetadataImage(), [BUCKET, TopicRecord("orders", UUID(int=1))], 1)
    command = ExpireCatalogs(BUCKET.url, 2, (), ())
    assert expire_catalogs(image, command) == [replace(BUCKET, expired_below=2)]
    with pytest.raises(KafkaError):
        expire_catalogs(rebuild(image, [meanwhile], 2), command)


def after(predecessor, number, time_ms, is_whole=True):
    return CatalogName(number, time_ms, successor_mark(replace(BUCKET, catalog=str(predecessor))), is_whole)


@pytest.mark.parametrize(
    ("higher", "is_of_a_clone"),
    [
        pytest.param(after("expired", 9, 550), True, id="a clone is far ahead"),
        pytest.param(after("expired", 9, 650), False, id="old metadata, or an interrupted expiry"),
        pytest.param(after("lost", 9, 550, is_whole=False), False, id="a lost catalog is replaced"),
        pytest.param(after("", 9, 550), False, id="a new backup with corrected clocks"),
    ],
)
def test_a_later_time_below_the_expired_numbers_shows_a_clone(higher, is_of_a_clone):
    assert has_fork([NAMES[5], higher], 599) == is_overtaken([higher], BUCKET) == is_of_a_clone
    assert not has_fork([NAMES[5], higher], 600)


def test_a_failed_attempt_with_a_wrong_clock_is_no_clone():
    assert not has_fork([NAMES[5], NAMES[5]._replace(time_ms=9000), after(NAMES[5], 7, 700)], 0)


def test_a_refused_expiry_speaks_of_a_restore_only_if_a_topic_is_being_restored():
    image = rebuild(MetadataImage(), [replace(BUCKET, revivals=(str(NAMES[5]),))], 1)
    with pytest.raises(KafkaError) as refused:
        expire_catalogs(image, ExpireCatalogs(BUCKET.url, 2, (), ()))
    assert "topic" not in str(refused.value)


def test_a_catalog_whose_predecessor_is_not_listed_keeps_its_objects():
    third = after(NAMES[1], 3, 300)
    later = [third, after(third, 4, 400)]
    failed_attempt = NAMES[1]._replace(token="b")
    assert after_gaps([NAMES[1], *later], 2) == []
    assert after_gaps([failed_attempt, *later], 2) == [third]


def test_the_newest_whole_point_keeps_its_objects_even_if_it_is_not_listed():
    bucket = replace(BUCKET, catalog=str(NAMES[2]), restore_point=str(NAMES[1]))
    assert bucket.restore_point in plan_expiry([NAMES[2]], bucket, 900, 900).roots


def test_a_release_outlasts_a_stale_listing_and_any_number_of_hourly_releases():
    level = FeatureLevelRecord(CLUSTER_VERSION, Level.RECORDED_DELETIONS)
    image = rebuild(MetadataImage(), [BUCKET, level], 1)
    audit, yearly = (NAMES[0].kept_copy("a", name) for name in ("audit", "yearly-1970"))
    hourly = (NAMES[1].kept_copy("a", f"hourly-{hour}") for hour in range(2 * REMEMBERED_RELEASES))
    for point in (yearly, *hourly):
        command = UpdateKeptPoints(BUCKET.url, (str(audit), str(yearly)), (str(point),))
        image = rebuild(image, update_kept_points(image, command), 2)
    assert (recorded_points(image), yearly in released_points(image)) == ({audit}, True)
    assert len(image.kept_points) == REMEMBERED_RELEASES + 3
