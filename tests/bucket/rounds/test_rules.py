"""The rules of the snapshot point and of the controller, on a cluster by hand."""

import pytest
from msgspec.structs import astuple, replace

from kafkawire.errors import KafkaError
from kafkawire.steps import run_to_end
from metadata.configs.bucket_keys import STORE_URL
from metadata.controller.commands.bucket_commands import CommitCatalog, FinishMove, SetBucket
from metadata.levels import CLUSTER_VERSION
from metadata.records import FeatureLevelRecord
from replication.backups.moments import Moment, Obstacle, is_confirmed, judge
from replication.backups.rounds import Lag, clock_error_ms
from tests.bucket.rounds.scripts import setting
from tests.replication.conftest import Bench

URL = "s3://logs/shop"
EVERY = (1, 2, 3)


@pytest.fixture
def bench():
    bench = Bench()
    decide(bench, SetBucket(URL))
    return bench


def decide(bench, command):
    return bench.controller.ask(command, bench.now)


def refusal(bench, *change):
    results = astuple(decide(bench, setting(*change)))[0]
    (result,) = results
    return result.error_message


def obstacles(bench, held=EVERY):
    notes = {broker_id: run_to_end(Moment(bench.brokers[broker_id].replicas).notes()) for broker_id in EVERY}
    return list(run_to_end(judge(bench.image, notes, held)).behind.values())


def test_a_partition_that_its_first_leader_has_not_seen_is_empty(bench):
    bench.create((1, 2), is_applied=False)
    assert obstacles(bench) == []
    assert obstacles(bench, held=(2, 3)) == [Obstacle.NOT_HELD]


def test_a_new_leader_counts_when_it_has_committed_what_it_inherited(bench):
    bench.create(EVERY)
    bench.produce(1, b"a")
    bench.fetch(2, 1)
    bench.fence(1)
    assert obstacles(bench) == [Obstacle.NEW_LEADER]
    bench.apply_metadata()
    assert obstacles(bench) == [Obstacle.UNCOMMITTED]
    bench.fetch(3, 2, times=3)
    assert obstacles(bench) == []


def test_a_leader_without_a_hold_voids_the_snapshot_point(bench):
    bench.create((1, 2))
    image = bench.image
    bench.fence(1)
    assert is_confirmed(image, bench.image, (1, 2))
    assert not is_confirmed(image, bench.image, (1, 3))
    bench.fence(2)
    assert not is_confirmed(image, bench.image, (1, 3))


def test_a_number_has_one_catalog(bench):
    for _ in range(2):
        decide(bench, CommitCatalog(1, "a", 2, "a", revives=True))
    with pytest.raises(KafkaError, match="another round"):
        decide(bench, CommitCatalog(1, "b", 2))
    decide(bench, CommitCatalog(2, "c", 3))
    bucket = bench.image.bucket
    assert (bucket.catalog, bucket.restore_point, bucket.revivals) == ("c", "a", ("a",))
    bench.controller.commit([replace(bucket, expired_below=2)])
    with pytest.raises(KafkaError, match="expired"):
        decide(bench, CommitCatalog(3, "d", 4, revives=True))


def test_only_the_dynamic_default_moves_the_bucket_and_the_move_voids_a_round(bench):
    for url in ("", "s3://logs/other"):
        with pytest.raises(KafkaError, match=URL):
            decide(bench, SetBucket(url))
    assert "one value for the whole cluster" in refusal(bench, STORE_URL, URL, "1")
    assert refusal(bench, STORE_URL, "s3://logs/other/") is None
    decide(bench, SetBucket("s3://logs/other"))
    with pytest.raises(KafkaError, match="another round"):
        decide(bench, CommitCatalog(1, "a", 2))


def test_a_tiered_topic_keeps_a_bucket_and_its_catalog(bench):
    bench.create((1,), remote_storage_enable="true")
    assert "while the topic 't' is tiered" in refusal(bench, STORE_URL, "")
    assert refusal(bench, STORE_URL, "s3://logs/other") is None
    assert refusal(bench, STORE_URL, f"{URL}/") is None
    with pytest.raises(KafkaError, match="the topic 't' needs it"):
        decide(bench, CommitCatalog(1, "", 2))


def test_a_move_finishes_only_while_it_is_wanted_and_with_the_newest_catalog(bench):
    other = "s3://logs/other"
    bench.create((1,), remote_storage_enable="true")
    decide(bench, CommitCatalog(1, "a", 2, "a"))
    with pytest.raises(KafkaError, match="cancelled"):
        decide(bench, FinishMove(other, "a", "a"))
    assert refusal(bench, STORE_URL, other) is None
    with pytest.raises(KafkaError, match="not been copied"):
        decide(bench, SetBucket(other))
    decide(bench, CommitCatalog(2, "b", 3))
    with pytest.raises(KafkaError, match="another round"):
        decide(bench, FinishMove(other, "a", "a"))
    for _ in range(2):
        decide(bench, FinishMove(other, "b", "a"))
    assert (bench.image.bucket.url, bench.image.bucket.catalog) == (other, "b")
    with pytest.raises(KafkaError, match="another round"):
        decide(bench, CommitCatalog(3, "a catalog in the old bucket", 4))


def test_a_bucket_needs_its_level():
    bench = Bench()
    bench.controller.commit([FeatureLevelRecord(CLUSTER_VERSION, 10)])
    assert "needs cluster.version 11" in refusal(bench, STORE_URL, URL)
    with pytest.raises(KafkaError, match="version 11"):
        decide(bench, SetBucket(URL))


@pytest.mark.parametrize(
    ("leads", "error"),
    [([0, -900, -800], 0), ([0, 99_000, 5], 0), ([0, -99_000], 99_000), ([0, 99_000, 99_005], -99_000)],
)
def test_a_far_clock_gives_way_to_the_majority_or_to_the_earlier_date(leads, error):
    assert clock_error_ms(leads) == error


def test_a_hidden_topic_is_not_named():
    assert Lag("pay", 3, 2, "why").line(names_topic=False) == "one partition and 1 more are behind: why"
