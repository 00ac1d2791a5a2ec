"""Records the furthest cleaning of each partition whose compaction was switched off."""

from collections.abc import Iterable
from itertools import islice

from metadata.controller.decision import ITEMS_PER_STEP
from metadata.image import MetadataImage
from metadata.levels import Level, require
from metadata.records import LastCleaningRecord


def new_cleanings(image: MetadataImage, cleanings: Iterable[LastCleaningRecord]) -> list[LastCleaningRecord]:
    """The cleanings that go beyond the recorded ones, as many as fit one step. Raises KafkaError."""
    require(image, Level.RESTORABLE_TABLES, "A recorded cleaning")
    return list(islice((cleaning for cleaning in cleanings if _is_new(image, cleaning)), ITEMS_PER_STEP))


def _is_new(image: MetadataImage, cleaning: LastCleaningRecord) -> bool:
    key = cleaning.topic_id.bytes, cleaning.partition
    if (known := image.last_cleanings.get(key)) is None:
        return image.topics.partition(*key) is not None
    return (cleaning.leader_epoch, cleaning.end_offset) > (known.leader_epoch, known.end_offset)
