"""Moves a mirror's topic through its states.

    a new or empty topic ---------------------> MIRRORING --stop--> STOPPING --note_reports--> STOPPED
    a writable topic --attach--> PREPARING --truncate--^

Copied batches get the leader epochs of this cluster, so replication needs no special case. Those epochs begin
far above the source's. A consumer that brings an epoch along therefore never waits for that epoch, and the
leader can tell whose epoch it is.
"""

from collections import defaultdict
from collections.abc import Generator, Sequence
from typing import Final
from uuid import UUID

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import MirrorSettings, MirrorState, ProblemKind
from kafkawire.shell_words import shell_safe
from metadata.controller.brokers import MAX_EPOCH_FLOOR
from metadata.controller.commands.mirror_commands import (
    AttachMirrorTopics,
    PartitionReport,
    ReportMirrorPartitions,
    SourceTopic,
    StopMirrorTopics,
    TruncateMirrorTopic,
)
from metadata.controller.decision import ITEMS_PER_STEP, View
from metadata.image import MetadataImage, TopicImage
from metadata.levels import Level, allows
from metadata.records import (
    LeaderEpochFloorRecord,
    MetadataRecord,
    MirroredTopicRecord,
    MirrorRecord,
    PartitionsChangeRecord,
)

EPOCH_MARGIN: Final = 10_000
"""Elections that a partition of the source can have before its leader epoch reaches the copy's."""


def refusal(message: str) -> KafkaError:
    """The error for a command that cannot be obeyed."""
    return KafkaError(ErrorCode.INVALID_REQUEST, message)


def find_mirror(image: MetadataImage, name: str) -> MirrorRecord:
    """Raises KafkaError(INVALID_REQUEST)."""
    if name not in image.mirrors:
        raise refusal(f"There is no mirror {name[:100]!r}. Run `kraft mirrors list`.")
    return image.mirrors[name]


def find_topic(image: MetadataImage, mirror: str, name: str) -> tuple[TopicImage, MirroredTopicRecord]:
    """Raises KafkaError(INVALID_REQUEST)."""
    topic = image.topics.get(name)
    if topic is None or topic.mirrored is None or topic.mirrored.mirror != mirror:
        raise refusal(
            shell_safe(t"The mirror has no topic {name[:249]!r}. Run `kraft mirrors describe {mirror}`.")
        )
    return topic, topic.mirrored


def check_registry_free(image: MetadataImage, name: str, settings: MirrorSettings) -> None:
    """Raise KafkaError(INVALID_REQUEST) if two mirrors would copy schemas, whose ids would collide."""
    for other in image.mirrors.values():
        if settings.schemas and other.holds_registry and other.name != name:
            raise refusal(
                f"The registry already follows mirror {other.name!r}. Pass --no-schemas to one mirror."
            )


def raised_floor(image: MetadataImage, source_epoch: int, at_least: int = 0) -> LeaderEpochFloorRecord:
    """The lowest leader epoch for new copies: a multiple of EPOCH_MARGIN, at least that far above the source.

    The source's epochs 0 to 9,999 all give 20,000. So one raise of the floor serves most topics.
    """
    above_source = min((source_epoch // EPOCH_MARGIN + 2) * EPOCH_MARGIN, MAX_EPOCH_FLOOR)
    return LeaderEpochFloorRecord(max(image.leader_epoch_floor, above_source, at_least), is_for_mirror=True)


def prepared(topic_id: UUID, mirror: str, source: SourceTopic, now_ms: int) -> MirroredTopicRecord:
    """The state of a topic that joins a mirror."""
    return MirroredTopicRecord(
        topic_id, mirror, MirrorState.PREPARING, source.origins, source.topic_id, now_ms
    )


def attach(image: MetadataImage, command: AttachMirrorTopics, now_ms: int) -> list[MetadataRecord]:
    """Make all of the topics read-only, or none."""
    mirror = find_mirror(image, command.mirror)
    check_registry_free(image, mirror.name, mirror.settings)
    records: list[MetadataRecord] = [replace(mirror, is_stopped=False)]
    for source in command.topics:
        topic = image.topics.get(source.name)
        if topic is None or topic.internal:
            raise refusal(f"This cluster has no topic {source.name!r} that a mirror could take over.")
        if topic.is_read_only:
            find_topic(image, command.mirror, source.name)
        elif len(topic.partitions) > source.partitions:
            raise refusal(
                f"Topic {topic.name!r} has more partitions than its source. Add them at the source."
            )
        else:
            state = prepared(topic.topic_id, command.mirror, source, now_ms)
            if topic.mirrored is not None:  # the topic keeps its records, and so its stale keys
                state = replace(state, missed_tombstones=topic.mirrored.missed_tombstones)
            records.append(state)
    return records


def truncate(image: MetadataImage, command: TruncateMirrorTopic, now_ms: int) -> list[MetadataRecord]:
    """Order the truncations, and let the topic follow its source."""
    topic, state = find_topic(image, command.mirror, command.topic.name)
    if state.state not in (MirrorState.PREPARING, MirrorState.MIRRORING):
        raise refusal(f"Topic {topic.name!r} is promoted, and keeps its records.")
    if state.source_topic_id != command.topic.topic_id:
        raise refusal(f"The source has recreated {topic.name!r}. Promote or delete this cluster's topic.")
    if any(topic.partition(index) is None or offset < 0 for index, offset in command.offsets.items()):
        raise refusal(f"A truncation needs a partition of {topic.name!r}, and an offset of 0 or more.")
    # A partition without a leader may not have carried out an earlier truncation yet.
    if not all(partition.has_leader for partition in topic.partitions):
        raise refusal(f"A partition of {topic.name!r} has no leader. Run `kraft doctor`.")
    failures = {index: kind for index, kind in state.failures.items() if index not in command.offsets}
    not_emptied = tuple(index for index in state.missed_tombstones if command.offsets.get(index) != 0)
    state = replace(state, cuts=command.offsets, failures=failures, missed_tombstones=not_emptied)
    return follow(image, topic, state, command.topic, now_ms)


def follow(
    image: MetadataImage, topic: TopicImage, state: MirroredTopicRecord, source: SourceTopic, now_ms: int
) -> list[MetadataRecord]:
    """Make an existing topic MIRRORING in a new leader epoch, before which each replica truncates its log."""
    first_unused_epoch = max(partition.leader_epoch for partition in topic.partitions) + 1
    floor = raised_floor(image, source.leader_epoch, first_unused_epoch)
    if state.state is MirrorState.PREPARING:
        state = replace(state, since_ms=now_ms, source_epochs=(first_unused_epoch, floor.leader_epoch))
    state = replace(
        state,
        state=MirrorState.MIRRORING,
        origins=source.origins,
        cut_epoch=floor.leader_epoch,
        cut_ms=now_ms,
    )
    by_leader: defaultdict[int, list[int]] = defaultdict(list)
    for index, partition in enumerate(topic.partitions):
        by_leader[partition.leader].append(index)
    elections = (
        PartitionsChangeRecord((topic.topic_id,), (len(indexes),), tuple(indexes), leader=leader)
        for leader, indexes in by_leader.items()
    )
    return [floor, state, *elections]


def stop(
    view: View, command: StopMirrorTopics, now_ms: int
) -> Generator[Sequence[MetadataRecord], View, View]:
    """Begin a promotion. A whole mirror stops first, so that it adds no topic meanwhile."""
    mirror = find_mirror(view.image, command.mirror)
    if command.topics is None:
        view = yield [replace(mirror, is_stopped=True)]
        ids = [topic.topic_id for topic, _ in view.image.topics.of_mirror(mirror.name)]
    else:
        ids = [find_topic(view.image, mirror.name, name)[0].topic_id for name in command.topics]
    next_state = {MirrorState.PREPARING: MirrorState.STOPPED, MirrorState.MIRRORING: MirrorState.STOPPING}
    for start in range(0, len(ids), ITEMS_PER_STEP):
        topics = map(view.image.topics.by_id.get, ids[start : start + ITEMS_PER_STEP])
        states = (topic.mirrored for topic in topics if topic is not None and topic.mirrored is not None)
        view = yield [
            replace(state, state=next_state[state.state], stopped_ms=now_ms, failures={})
            for state in states
            if state.state in next_state
        ]
    return view


def note_reports(image: MetadataImage, command: ReportMirrorPartitions) -> list[MetadataRecord]:
    """Store the reports. A report of an earlier leader is ignored, since the new leader reports too."""
    by_topic: defaultdict[UUID, list[PartitionReport]] = defaultdict(list)
    for report in command.reports:
        partition = image.topics.partition(report.topic_id.bytes, report.partition)
        if partition is not None and partition.leader_epoch == report.leader_epoch:
            by_topic[report.topic_id].append(report)
    records: list[MetadataRecord] = []
    for topic_id, reports in by_topic.items():
        state = image.topics.by_id[topic_id].mirrored
        if state is not None and state.state is MirrorState.MIRRORING:
            records.append(_with_failures(image, state, reports))
        elif state is not None and state.state is MirrorState.STOPPING:
            records.append(_with_stop_offsets(image, state, reports))
    return records


def _with_failures(
    image: MetadataImage, state: MirroredTopicRecord, reports: Sequence[PartitionReport]
) -> MirroredTopicRecord:
    """From level 12 on, missed tombstones are only noted, and the partition goes on."""
    failures = dict(state.failures)
    missed = set(state.missed_tombstones)
    for report in reports:
        if report.failure is ProblemKind.MISSED_TOMBSTONES and allows(image, Level.CHECKED_BACKUPS):
            missed.add(report.partition)
            if failures.get(report.partition) is ProblemKind.MISSED_TOMBSTONES:  # from before the upgrade
                del failures[report.partition]
        elif report.failure is not None:
            failures[report.partition] = report.failure
    return replace(state, failures=failures, missed_tombstones=tuple(sorted(missed)))


def _with_stop_offsets(
    image: MetadataImage, state: MirroredTopicRecord, reports: Sequence[PartitionReport]
) -> MirroredTopicRecord:
    """The topic is promoted with the stop offset of its last partition."""
    offsets = dict(state.stop_offsets)
    starts = dict(state.stop_starts)
    ends = dict(state.stop_ends)
    for report in reports:
        if report.stop_offset is not None:
            offsets[report.partition] = report.stop_offset
            if report.log_start:
                starts[report.partition] = report.log_start
            if report.log_end is not None:
                ends[report.partition] = report.leader_epoch, report.log_end
    state = replace(state, stop_offsets=offsets, stop_starts=starts, stop_ends=ends)
    is_done = len(offsets) == len(image.topics.by_id[state.topic_id].partitions)
    return replace(state, state=MirrorState.STOPPED, cuts={}) if is_done else state
