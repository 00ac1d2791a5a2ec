"""The way back's warning on records that the source has deleted before they were copied.

Kafka Streams deletes the processed records of its repartition topics every 30 s. Nobody misses such records.
"""

from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.records.copying.group_offsets import plan_groups
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.scanning.ranges import offsets_at
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.offsets import EARLIEST

_NOTE = (
    "the source has deleted records before they were copied, and not all groups are known to have read them"
)


async def notes_on_deleted(source: Target, name: str) -> list[str]:
    """No note if the topic has groups, and all have passed its log starts. Raises one of FAILURES.

    The note has no offsets, so that a run shows it once for each topic.
    """
    topic = await known_topic(source, name)
    log_starts = await offsets_at(source, topic, range(len(topic.partitions)), EARLIEST)
    try:
        groups, left_out = await plan_groups(source, [name], None, follow=True)
    except OperationError:
        return [_NOTE]
    have_passed = all(
        group.offsets[name].get(partition, 0) >= log_start
        for group in groups
        for partition, log_start in log_starts.items()
    )
    return [] if groups and have_passed and not left_out else [_NOTE]
