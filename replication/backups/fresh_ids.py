"""Keeps a restored cluster from giving ids that another cluster has given since the restore point.

The old cluster has gone on after the point, and the same backup may have been restored before. Nobody knows
the last ids of these clusters. So the ids follow the date, faster than a cluster uses them up. The ids also
skip past the known ones, for a clock that is behind and for imported schema ids.
"""

from typing import Final

from metadata.image import SCHEMAS, MetadataImage
from metadata.records import FreshIdsRecord, MetadataRecord, ProducerIdsRecord
from replication.backups.catalog import Catalog

PRODUCER_IDS_PER_SECOND: Final = 1_000_000
"""Ids stay below 2^53, which JSON's readers keep exact."""
SCHEMA_IDS_SINCE: Final = 1_767_225_600
"""The start of 2026. At one schema id a second, 31 bits last for 68 years."""
MARGIN: Final = 10_000
"""Seconds' worth of ids that are skipped at least."""
MAX_SCHEMA_STEP: Final = 1 << 29
"""A clock that is far ahead must not use up the schema ids."""


def id_records(catalog: Catalog, newest: MetadataImage, now_ms: int) -> list[MetadataRecord]:
    """The first records of a restore of `catalog`. `newest` are the newest metadata in the backup."""
    before = newest.fresh_ids
    point = catalog.name.time_ms // 1000
    elapsed = min(max(0, now_ms // 1000 - point), MAX_SCHEMA_STEP)
    now = point + elapsed
    skipped = elapsed + MARGIN
    producer_id = max(
        now * PRODUCER_IDS_PER_SECOND, newest.next_producer_id + skipped * PRODUCER_IDS_PER_SECOND
    )
    schema_id = max(now - SCHEMA_IDS_SINCE, before.first_schema_id + skipped)
    ends = (topic.partitions[0].end_offset for topic in catalog.topics.values() if topic.name == SCHEMAS)
    return [
        ProducerIdsRecord(-1, -1, producer_id),
        FreshIdsRecord(producer_id, schema_id, before.skipped_schema_ids + skipped, next(ends, 0)),
    ]
