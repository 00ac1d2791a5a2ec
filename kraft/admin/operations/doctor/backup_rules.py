"""Rules on the backup. A cluster that never had a bucket gets a finding only for overdue erasures."""

from collections.abc import Iterator
from typing import Final

from kafkawire.private.backups import OVERDUE_ERASURE, BackupStatus
from kraft.admin.operations.backups.status import ENDED_LINES, TURN_ON, problem_lines, summary_of
from kraft.admin.operations.doctor.findings import Evidence, Finding
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_age

_STATUS: Final = "kraft backups status"


def backup(evidence: Evidence) -> Iterator[Finding]:
    """Finds the problems of the store, and their consequences."""
    status = evidence.backup
    problems = problem_lines(status.problems)
    if erasures := tuple(line for line in problems if OVERDUE_ERASURE in line):
        summary = "Deleted records are still on the brokers' disks after their deadline."
        advice = "Fix the cause: the brokers retry automatically. Their logs name the partitions."
        yield Finding("erasure-overdue", "warning", summary, erasures, advice, _STATUS)
    if lines := tuple(line for line in problems if line not in erasures):
        summary = f"The brokers report {counted(len(lines), 'problem')} with the bucket."
        advice = (
            "Fix the cause: the brokers retry automatically. For a bad object, run `kraft backups repair`."
        )
        yield Finding("bucket-problem", "warning", summary, lines, advice, _STATUS)
    yield from _ended(status)
    glance = summary_of(status)
    if glance is None or not glance.is_overdue:
        return
    advice = (
        "A restore point needs the bucket, and a leader for each partition. "
        "A first upload can take a long time."
    )
    if glance.age_ms is None:
        rule = "backup-missing"
        summary = "The cluster has no restore point."
    else:
        rule = "backup-old"
        summary = f"The newest restore point is {format_age(glance.age_ms)} old."
    yield Finding(rule, "warning", summary, (glance.url,), advice, _STATUS)
    behind = tuple(
        f"{topic.name} ({counted(topic.behind, 'partition')})" for topic in status.topics if topic.behind
    )
    if behind or lines:
        summary = "Retention and compaction wait for the backup, so the disks may fill."
        advice = (
            "No record is deleted from disk until it has been uploaded. Fix the backup, and watch the free "
            "space. To abandon a topic's backlog and its backup, set backup.enable=false for the topic."
        )
        yield Finding("backup-holds-retention", "warning", summary, behind, advice, "kraft log-dirs")


def _ended(status: BackupStatus) -> Iterator[Finding]:
    """An operator who has set the empty URL has chosen to go without a backup, and gets only a note."""
    if status.ended is None:
        return
    summary = ENDED_LINES[status.ended]
    if status.ended == "turned off":
        yield Finding("backup-ended", "note", summary, (), TURN_ON, _STATUS)
    else:
        advice = f"{TURN_ON} Use a new prefix. To go without a backup, set the URL to an empty value."
        yield Finding("backup-ended", "warning", summary, (), advice, _STATUS)


def secrets(evidence: Evidence) -> Iterator[Finding]:
    """Finds a backup without the cluster's secrets."""
    if evidence.backup.url is not None and evidence.backup.lacks_secrets:
        summary = "The backup leaves out the users' passwords and the other secrets."
        advice = "Give each broker the same object.storage.secrets.key, and keep a copy of the key elsewhere."
        yield Finding("backup-lacks-secrets", "warning", summary, (), advice, _STATUS)


def origins(evidence: Evidence) -> Iterator[Finding]:
    """Finds restored topics that still read the backup from which they came."""
    status = evidence.backup
    if restoring := tuple(topic.name for topic in status.topics if topic.is_restoring):
        summary = f"The brokers are restoring {counted(len(restoring), 'topic')}."
        advice = "Wait: each partition serves clients after its download."
        yield Finding("topic-restoring", "note", summary, restoring, advice, _STATUS)
    for origin in sorted({topic.needs_origin for topic in status.topics if topic.needs_origin}):
        names = tuple(topic.name for topic in status.topics if topic.needs_origin == origin)
        summary = f"{counted(len(names), 'restored topic')} with records that are only in {origin}."
        advice = "Keep that backup until the brokers have copied the records into this cluster's bucket."
        advice += f" {TURN_ON}" if status.url is None else ""
        if status.moving_to and origin == status.url:
            summary = f"The cluster is moving from {origin} to {status.moving_to}."
            advice = (
                "Keep the old bucket until the move has finished. To cancel the move, set the old URL again."
            )
        yield Finding("topic-needs-origin", "note", summary, names, advice, _STATUS)
