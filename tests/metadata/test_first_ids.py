"""No two clusters give the same producer ids or schema ids."""

import random
from itertools import pairwise
from uuid import UUID

from metadata.first_ids import (
    counts_producers_from_zero,
    first_producer_id,
    first_schema_id,
    next_producer_id,
    own_producer_ids_end,
)
from metadata.image import NO_METADATA_ID, MetadataImage
from replication.backups.fresh_ids import MAX_SCHEMA_STEP, PRODUCER_IDS_PER_SECOND, SCHEMA_IDS_SINCE

_RANDOM = random.Random(1)
CLUSTERS = [UUID(int=_RANDOM.getrandbits(128), version=4) for _ in range(100)]


def smallest_gap(ids) -> int:
    return min(later - earlier for earlier, later in pairwise(sorted(ids)))


def test_producer_ids_lie_apart_from_those_of_other_clusters_old_releases_and_restores():
    firsts = [first_producer_id(cluster) for cluster in CLUSTERS]
    first_of_a_restore = SCHEMA_IDS_SINCE * PRODUCER_IDS_PER_SECOND
    assert smallest_gap([0, *firsts, first_of_a_restore]) > 10**9
    assert max(firsts) < first_of_a_restore


def test_schema_ids_lie_apart_and_leave_room_for_a_restore():
    firsts = [first_schema_id(cluster) for cluster in CLUSTERS]
    assert smallest_gap([1, *firsts]) >= 1000
    assert max(firsts) + MAX_SCHEMA_STEP < 2**31


def test_a_cluster_from_before_metadata_ids_counts_as_it_did():
    assert (first_producer_id(NO_METADATA_ID), first_schema_id(NO_METADATA_ID)) == (0, 1)


def test_only_ids_near_the_allocated_ids_count_as_the_clusters_own():
    ours, theirs = sorted(CLUSTERS[:2], key=first_producer_id)
    end = own_producer_ids_end(MetadataImage(metadata_id=ours))
    assert first_producer_id(ours) + 10**9 < end < first_producer_id(theirs)


def test_an_upgraded_cluster_keeps_counting_and_knows_that_its_ids_are_common():
    upgraded = MetadataImage(metadata_id=CLUSTERS[0], next_producer_id=3000)
    new = MetadataImage(metadata_id=CLUSTERS[0])
    assert (next_producer_id(upgraded), next_producer_id(new)) == (3000, first_producer_id(CLUSTERS[0]))
    assert (counts_producers_from_zero(upgraded), counts_producers_from_zero(new)) == (True, False)
