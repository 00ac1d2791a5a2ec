"""The tables of `kraft topics`."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from cli.terminal.tables import Block, Cell, Remark, Styled, Table, bound, count, ids, size
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.topics.listing import (
    PartitionDetail,
    TopicDetail,
    TopicSummary,
    is_upper_bound,
    records_text,
    size_text,
)

_MAX_LEADERS: Final = 6
_PLACEMENT: Final = ("topic", "partition", "leader", "epoch", "replicas", "in sync")


def topic_table(topics: Sequence[TopicSummary]) -> Table:
    """A row for each topic."""
    has_bucket = any(topic.bucket_size is not None for topic in topics)
    rows = (
        (
            Styled(topic.name, "dim" if topic.internal else ""),
            count(topic.partitions),
            count(topic.replication_factor),
            records_cell(topic.records),
            size_cell(topic),
            *([size(topic.bucket_size)] if has_bucket else []),
            count(topic.rate),
            _leaders(topic),
            health_cell(topic),
            topic.cleanup_policy,
        )
        for topic in topics
    )
    sizes = ("size", *(["in bucket"] if has_bucket else []))
    header = ("topic", "partitions", "replicas", "records", *sizes, "in/s", "leaders", "health", "cleanup")
    return Table(header, rows, optional=("leaders", "in/s", "cleanup", "replicas"))


def records_cell(records: int | None) -> Styled:
    """A count from offsets. Nearly each count is a bound, so the cell has no colour."""
    cell = count(records)
    return Styled(f"<={cell.text}", is_quantity=True) if is_upper_bound(records) else cell


def size_cell(topic: TopicSummary) -> Styled:
    """The size of a tiered topic is a lower bound."""
    return bound(">=", size(topic.size), topic.size_is_local)


def size_notes(topics: Iterable[TopicSummary]) -> list[str]:
    """The remark for the sizes of tiered topics, if there are any."""
    is_local = any(topic.size_is_local for topic in topics)
    return ["The size of a tiered topic leaves out its remote segments."] if is_local else []


def topic_page(topic: TopicDetail) -> Iterator[Block]:
    """A topic's totals and configs, then a row for each partition."""
    summary = topic.summary
    in_bucket = "" if summary.bucket_size is None else f", {size(summary.bucket_size).text} in the bucket"
    totals = (
        f"  {counted(summary.partitions, 'partition')}, {counted(summary.replication_factor, 'replica')}, "
        f"{records_text(summary.records)}, "
        f"{size_text(summary.size, summary.size_is_local)} "
        f"({size(summary.disk_size).text} on all disks{in_bucket})  "
    )
    yield [Styled(summary.name, "bold cyan"), totals, health_cell(summary)]
    if topic.mirror:
        yield Styled(
            shell_safe(t"  Mirrored, and read-only until `kraft mirrors promote {topic.mirror}`."), "yellow"
        )
    yield from _configs(topic)
    yield ""
    rows = (
        (
            *_placement(partition),
            _offset(partition.start_offset),
            _offset(partition.end_offset),
            bound(">=", size(partition.size), summary.size_is_local),
            count(partition.rate),
        )
        for partition in topic.partitions
    )
    yield Table((*_PLACEMENT[1:], "start", "end", "size", "in/s"), rows, optional=("epoch", "in/s"))
    yield from map(Remark, size_notes([summary]))


def topic_lines(topic: TopicDetail) -> Iterator[Block]:
    """A topic for `grep` and `awk`: each row has the topic's name, and no cell has a space."""
    name = topic.summary.name
    yield f"{name}  {counted(len(topic.partitions), 'partition')}"
    if topic.mirror:
        yield f"  mirrored by {topic.mirror}, read-only"
    yield from _configs(topic)
    yield Table(_PLACEMENT, ((name, *_placement(partition)) for partition in topic.partitions))


def _configs(topic: TopicDetail) -> list[str]:
    return [f"  {key}={value}" for key, value in sorted(topic.configs.items())]


def _placement(partition: PartitionDetail) -> tuple[Cell, ...]:
    return (
        partition.partition,
        Styled("none", "bold red") if partition.leader is None else partition.leader,
        partition.leader_epoch,
        ids(partition.replicas),
        ids(partition.isr, "yellow" if len(partition.isr) < len(partition.replicas) else ""),
    )


def _offset(offset: int | None) -> Cell:
    """An offset has no separators, so that a person can paste the offset into a command."""
    return None if offset is None else Styled(str(offset), is_quantity=True)


def _leaders(topic: TopicSummary) -> Cell:
    return counted(len(topic.leaders), "broker") if len(topic.leaders) > _MAX_LEADERS else ids(topic.leaders)


def health_cell(topic: TopicSummary) -> Styled:
    """The worst state among a topic's partitions."""
    if topic.offline:
        return Styled(f"{topic.offline} offline", "bold red")
    if topic.under_replicated:
        return Styled(f"{topic.under_replicated} under-replicated", "yellow")
    return Styled("ok", "green")
