"""The rules on records that are unreadable, or were truncated."""

from collections.abc import Iterator, Sequence

from kafkawire.shell_words import shell_safe
from kraft.admin.operations.cluster.diagnosis import named_brokers
from kraft.admin.operations.doctor.findings import Evidence, Finding, partly_covered, topic_flags
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.topics.damage import PartitionDamage
from kraft.admin.operations.units import format_size


def damaged_replicas(evidence: Evidence) -> Iterator[Finding]:
    """Finds damaged replicas. A record is repaired automatically while any replica has an intact copy."""
    barred_leaders = _barred_leaders(evidence)
    lost = {
        (damage.topic, damage.partition): damage
        for damage in evidence.damage
        if damage.lost and not damage.unanswered
    }
    if lost:
        yield _without_intact_copy([lost[key] for key in sorted(lost)], barred_leaders)
    healing = sorted(
        (log.topic, log.partition, directory.broker, log.offset)
        for directory in evidence.directories
        for log in directory.damaged
        if (log.topic, log.partition) not in lost
    )
    if healing:
        subjects = tuple(
            f"{topic}-{partition} on broker {broker} at offset {offset}"
            for topic, partition, broker, offset in healing
        )
        leaders = [replica for replica in barred_leaders if (replica[0], replica[1]) not in lost]
        summary = f"{counted(len(subjects), 'replica')} with damaged records.{_unavailable(leaders)}"
        if silent := {broker for damage in evidence.damage for broker in damage.unanswered}:
            summary += f" {named_brokers(silent).capitalize()} did not answer, and may have intact copies."
        advice = (
            "Brokers repair a replica from the other replicas, or copy it again in full. If this persists, "
            "start the brokers of the other replicas. A new copy also needs min.insync.replicas others in "
            "sync: add a replica, or lower that setting meanwhile."
        )
        waiting = [damage for damage in evidence.damage if damage.lost and damage.unanswered]
        command = _preview(waiting[0]) if waiting else shell_safe(t"kraft topics describe {healing[0][0]}")
        yield Finding(
            "replica-damaged", "critical" if leaders else "warning", summary, subjects, advice, command
        )


def _barred_leaders(evidence: Evidence) -> list[tuple[str, int, int]]:
    """The topic, partition and broker of each elected leader that cannot lead."""
    barred = {
        (damage.topic, damage.partition, broker) for damage in evidence.damage for broker in damage.barred
    }
    leaders = (
        (topic.name, partition.index, partition.leader)
        for topic in evidence.topics
        for partition in topic.partitions
    )
    return sorted(barred.intersection(leaders))


def _unavailable(leaders: Sequence[tuple[str, int, int]]) -> str:
    if not leaders:
        return ""
    topic, partition, broker = leaders[0]
    others = f" The same holds for {counted(len(leaders) - 1, 'more partition')}." if leaders[1:] else ""
    return f" {topic}-{partition} is unavailable: the damage keeps broker {broker} from leading.{others}"


def _without_intact_copy(
    lost: Sequence[PartitionDamage], barred_leaders: Sequence[tuple[str, int, int]]
) -> Finding:
    keys = {(damage.topic, damage.partition) for damage in lost}
    summary = f"{counted(len(lost), 'partition')} with damaged records of which no replica has a usable copy."
    summary += _unavailable([replica for replica in barred_leaders if (replica[0], replica[1]) in keys])
    subjects = tuple(
        f"{damage.topic}-{damage.partition}: "
        f"{counted(sum(lost_range.offsets for lost_range in damage.lost), 'offset')} "
        f"between {damage.lost[0].start_offset} and {damage.lost[-1].end_offset - 1}"
        for damage in lost
    )
    advice = (
        "Restore the topic from a backup. Or give up only the damaged records: this command with `--execute`."
    )
    advice = partly_covered(advice, 1, len(lost), "partition")
    return Finding("records-damaged", "critical", summary, subjects, advice, _preview(lost[0]))


def _preview(damage: PartitionDamage) -> str:
    return shell_safe(t"kraft topics discard-damaged {damage.topic} --partition {damage.partition}")


def truncated_records(evidence: Evidence) -> Iterator[Finding]:
    """Finds the copies of committed records that replicas had to cut, to follow a leader or after a crash.

    The copy of a truncation that an operator has ordered is an ordinary stray log.
    """
    copies = [
        (directory.broker, copy)
        for directory in evidence.directories
        for copy in directory.cuts
        if not copy.is_ordered
    ]
    if copies:
        partitions = counted(len({(copy.topic, copy.partition) for _, copy in copies}), "partition")
        is_mirrored = evidence.mirrored_topics.intersection(copy.topic for _, copy in copies)
        followed = "a new leader or a mirror's source" if is_mirrored else "the new leader"
        causes = f"{followed} lacked them, or they lay behind a torn write"
        summary = f"{partitions} lost records that may have been committed: {causes}."
        subjects = tuple(f"broker {broker} {copy.path} ({format_size(copy.size)})" for broker, copy in copies)
        advice = (
            "Each directory has a segment with the intact ones, and log.records_cut in the broker's "
            "log has their offsets. Copy what you need, and then remove the directories."
        )
        command = shell_safe(t"kraft log-dirs remove-strays {topic_flags(copy.topic for _, copy in copies)}")
        yield Finding("records-cut", "warning", summary, subjects, advice, command)
