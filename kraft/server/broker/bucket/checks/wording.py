"""The lines with which `kraft backups status` shows the recorded damage."""

from collections.abc import Callable
from typing import Final

from metadata.bucket_damage import ALL_TOPICS
from metadata.image import MetadataImage
from metadata.records import BucketDamage

MAX_LINES: Final = 10


def damage_lines(image: MetadataImage, is_visible: Callable[[str], bool]) -> list[str]:
    """A line for each of the first entries. A line names a topic only if the caller may describe it."""
    entries = image.bucket.damage
    lines = [_line(image, entry, is_visible) for entry in entries[:MAX_LINES]]
    if len(entries) > MAX_LINES:
        lines.append(f"the backup is damaged in {len(entries) - MAX_LINES} more places")
    return lines


def _line(image: MetadataImage, entry: BucketDamage, is_visible: Callable[[str], bool]) -> str:
    if entry.topic_id == ALL_TOPICS:
        consequence = ". Until this is fixed, no record is deleted from disk" if entry.end_offset else ""
        return f"the backup is damaged: {entry.reason}{consequence}"
    topic = image.topics.by_id.get(entry.topic_id)
    name = (
        f"{topic.name}-{entry.partition}" if topic is not None and is_visible(topic.name) else "a partition"
    )
    if entry.start_offset == entry.end_offset:
        return f"the backup of {name} is damaged: {entry.reason}"
    return (
        f"the backup of {name} is damaged at the offsets {entry.start_offset} to {entry.end_offset - 1}: "
        f"{entry.reason}. Brokers re-upload the data that they still have. For the rest, run `kraft backups "
        "repair`"
    )
