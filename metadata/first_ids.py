"""The first producer id and the first schema id of a cluster.

Clients outlive clusters. A web process keeps its producer id and its schema ids while `kraft-node dev` starts
again with empty directories. If each cluster counted from the same number, the new cluster would give these
ids out a second time. A broker would then take one producer's records for duplicates of another's, and a
consumer would decode a record with the wrong schema.

So each cluster begins at numbers of its own. They follow from the id of the metadata log, which is drawn at
random when the cluster is founded. Neither the cluster id nor the clock would do: two clusters with the same
secret have the same cluster id, and two clusters can be founded in the same millisecond.

The producer ids of a cluster lie in one of three ranges:

| ids            | cluster                                                    |
| below 2^32     | gave out its first ids under a release that counts from 0  |
| 2^32 to 2^50   | was founded empty: this module                             |
| 2^50 to 2^53   | was restored, and follows the date: `backups/fresh_ids.py` |

All of these ids are exact in JSON. Two clusters that use a million producer ids each share one with a chance
of 2 in a billion. Two clusters with fewer than 1,000 schemas each share a schema id with a chance of 1 in a
million.
"""

from typing import Final
from uuid import UUID

from metadata.image import NO_METADATA_ID, MetadataImage

_PRODUCER_ID_STARTS: Final = range(4_295_000_000, 2**50, 1000)
_SCHEMA_ID_STARTS: Final = range(1_000_001, 2**30, 1000)
"""Schema ids have 31 bits. The upper half is room for further schemas, and for the skips of restores."""

_FORGOTTEN_PRODUCER_IDS: Final = 2**32
"""The most producer ids that controllers can have forgotten by starting from an older copy of their disks."""


def first_producer_id(metadata_id: UUID) -> int:
    """The producer id with which the cluster of this metadata log begins."""
    return 0 if metadata_id == NO_METADATA_ID else _choose(_PRODUCER_ID_STARTS, metadata_id)


def first_schema_id(metadata_id: UUID) -> int:
    """The id of the first schema in each context of this cluster's registry."""
    return 1 if metadata_id == NO_METADATA_ID else _choose(_SCHEMA_ID_STARTS, metadata_id)


def next_producer_id(image: MetadataImage) -> int:
    """The lowest producer id that the cluster has not allocated."""
    return image.next_producer_id or first_producer_id(image.metadata_id)


def counts_producers_from_zero(image: MetadataImage) -> bool:
    """Whether the cluster's producer ids may also be those of Apache Kafka, or of another old cluster."""
    return next_producer_id(image) < _PRODUCER_ID_STARTS.start


def own_producer_ids_end(image: MetadataImage) -> int:
    """A bound above all producer ids that this cluster can have allocated.

    A higher id in a log is another cluster's, or was made up by a client. Allocating above such an id would
    lead into the other cluster's range, or exhaust the ids.
    """
    return next_producer_id(image) + _FORGOTTEN_PRODUCER_IDS


def _choose(starts: range, metadata_id: UUID) -> int:
    return starts[metadata_id.int % len(starts)]
