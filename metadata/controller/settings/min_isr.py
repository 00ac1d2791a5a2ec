"""Clears the eligible leader replicas (ELR) that a lower `min.insync.replicas` makes outdated.

A leader with enough in-sync replicas commits records that its ELR lacks. So the ELR must be cleared no later
than in the batch of the new value. Clearing the ELR earlier is safe, and can be done in steps.
"""

from collections.abc import Generator, Iterator, Sequence
from itertools import islice

from metadata.controller.decision import View
from metadata.controller.partitions.bulk_changes import AT_ONCE, change_in_steps, find_in_steps
from metadata.controller.partitions.partitions import elections
from metadata.durability import MIN_ISR
from metadata.image import PartitionImage, TopicImage, TopicPartitions
from metadata.records import (
    CLUSTER_DEFAULT,
    ConfigRecord,
    ConfigResourceType,
    DefaultMinIsrRecord,
    MetadataRecord,
)
from metadata.replay import replay
from metadata.topic_index import WithElr


def count_outdated_elrs(view: View, configs: Sequence[ConfigRecord]) -> int:
    """The number of partitions whose ELR `configs` outdate. The count may stop once it exceeds AT_ONCE."""
    return sum(len(numbers) for _, numbers in islice(_outdated(view, configs), AT_ONCE + 1))


def _outdated(view: View, configs: Sequence[ConfigRecord]) -> Iterator[TopicPartitions]:
    """The partitions that have an ELR, and enough in-sync replicas once `configs` apply."""
    topics = view.image.topics
    overrides = view.image.configs.topic
    for record in configs:
        if record.name != MIN_ISR:
            continue
        name = record.resource_name
        for label in map(WithElr, range(_lowest_after(view, record), topics.most_replicas)):
            if record.resource_type is ConfigResourceType.TOPIC:
                if numbers := topics.numbers_of(label, name):
                    yield topics.by_name[name], numbers
            elif name == CLUSTER_DEFAULT:
                yield from (
                    placed for placed in topics.under(label) if MIN_ISR not in overrides(placed[0].name)
                )


def _lowest_after(view: View, record: ConfigRecord) -> int:
    """The lowest minimum that a topic can have from this record."""
    if record.value is not None:
        return view.rules_with({MIN_ISR: record.value}).min_isr
    if record.resource_type is ConfigResourceType.TOPIC:
        return view.rules_with({}, record.resource_name).min_isr
    return 1


def clear_elrs_ahead(
    view: View, configs: Sequence[ConfigRecord]
) -> Generator[Sequence[MetadataRecord], View, View]:
    """Clear the outdated ELRs in steps, before `configs` are written."""
    view, selected = yield from find_in_steps(view, _led_with_elr, _outdated(view, configs))
    return (
        yield from change_in_steps(view, selected, _led_with_elr, lambda now: elections(_after(now, configs)))
    )


def _led_with_elr(partitions: Sequence[PartitionImage]) -> list[int]:
    return [
        number
        for number, partition in enumerate(partitions)
        if (partition.elr or partition.unclean_elr) and partition.has_leader
    ]


def with_cleared_elrs(view: View, configs: Sequence[ConfigRecord]) -> list[MetadataRecord]:
    """The records, followed by the changes of the ELRs that they outdate."""
    if all(record.name != MIN_ISR for record in configs):
        return [*configs]
    after = _after(view, configs)
    changes = elections(after)
    outdated = ((topic.name, number) for topic, numbers in _outdated(after, configs) for number in numbers)
    for name, number in dict.fromkeys(outdated):
        changes.change(after.image.topics.by_name[name], number)
    return [*configs, *changes.records()]


def lowered_defaults(view: View, topics: Sequence[TopicImage]) -> list[MetadataRecord]:
    """The records that take the topics' default minimum back to 1, and clear the ELRs that this outdates."""
    records = [DefaultMinIsrRecord(topic.topic_id, None) for topic in topics]
    after = _after(view, records)
    changes = elections(after)
    for topic in topics:
        for number in after.image.topics.numbers_of(WithElr(1), topic.name):
            changes.change(after.image.topics.by_name[topic.name], number)
    return [*records, *changes.records()]


def _after(view: View, records: Sequence[MetadataRecord]) -> View:
    return View(view.config, replay(view.image, records, view.image.next_offset), view.leaving)
