"""Sends the calls about backups, and reads the state of the backup."""

import asyncio
from typing import Final

import msgspec

from kafkawire.errors import ErrorCode
from kafkawire.private.backups import (
    CHECK_BACKUPS,
    DESCRIBE_BACKUPS,
    GLANCE_AT_BACKUPS,
    BackupProblem,
    BackupStatus,
    CheckBackups,
)
from kafkawire.private.call import Nothing, PrivateCall
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.private_calls import ask_private
from kraft.admin.operations.target import Target

TURN_ON: Final = "`kraft configs set --cluster object.storage.url=URL` turns backups on."
ENDED_LINES: Final = {
    "restored": "This cluster was restored from a backup, and has no backup of its own.",
    "turned off": "This cluster's backup is turned off.",
    "removed": "This cluster had a backup, and has no backup now.",
}
"""A sentence for each `BackupStatus.ended`."""
GRACE_MS: Final = 300_000
"""A restore point is old when its successor is overdue by this time."""


class BackupSummary(msgspec.Struct, frozen=True):
    """A backup at a glance. `age_ms` is None without a restore point, and the backup then `is_overdue`."""

    url: str
    age_ms: int | None
    is_overdue: bool
    size: int
    problems: int


def summary_of(status: BackupStatus) -> BackupSummary | None:
    """None for a cluster without a bucket."""
    if status.url is None:
        return None
    age_ms = status.age_ms if status.restore_point else None
    is_overdue = age_ms is None or age_ms > status.interval_ms + GRACE_MS
    size = sum(topic.size for topic in status.topics)
    return BackupSummary(status.url, age_ms, is_overdue, size, len(problem_lines(status.problems)))


def problem_lines(problems: tuple[BackupProblem, ...]) -> list[str]:
    """A line for each cause, with the brokers that report the cause. A backlog is no problem."""
    brokers: dict[str, list[str]] = {}
    for problem in problems:
        if not problem.is_backlog:
            brokers.setdefault(problem.message, []).append(str(problem.broker_id))
    return [f"broker{'s' * (len(ids) > 1)} {', '.join(ids)}: {cause}" for cause, ids in brokers.items()]


async def ask[A, R](target: Target, call: PrivateCall[A, R], argument: A, broker_id: int | None = None) -> R:
    """Make a call through the broker `broker_id`, or through any broker."""
    try:
        return await ask_private(
            target, call, argument, subject="backups", since="0.10.0", broker_id=broker_id
        )
    except OperationError as error:
        if error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:  # the broker has named the operation
            error.reason = error.reason.partition(": you lack")[0]
            error.next_step = "Ask the cluster's operator for that ACL."
        raise


async def backup_status(target: Target) -> BackupStatus:
    """The state of the backup, also in a cluster without a bucket."""
    return await ask(target, DESCRIBE_BACKUPS, Nothing())


async def checked_status(target: Target, broker_id: int | None = None) -> BackupStatus:
    """The state of the backup, after a broker has asked the store."""
    timeout_ms = min(30_000, max(1, round(target.broker_timeout * 400)))
    return await ask(target, CHECK_BACKUPS, CheckBackups(timeout_ms), broker_id)


async def require_bucket(target: Target) -> BackupStatus:
    """The state of the backup. Raises OperationError for a cluster without a bucket."""
    status = await backup_status(target)
    if status.url is None:
        causes = problem_lines(status.problems)[:1]
        reason = ": ".join(("this cluster has no bucket", *causes))
        raise OperationError(FailureKind.CONFLICT, reason, "" if causes else TURN_ON)
    return status


async def visible_status(
    target: Target, broker_id: int | None, *, is_glance: bool = False, asks_store: bool = False
) -> BackupStatus:
    """Empty on Apache Kafka, on older nodes, and without DESCRIBE on the cluster."""
    try:
        async with asyncio.timeout(target.broker_timeout):
            if asks_store:
                return await checked_status(target, broker_id)
            return await ask(
                target, GLANCE_AT_BACKUPS if is_glance else DESCRIBE_BACKUPS, Nothing(), broker_id
            )
    except TimeoutError:
        raise OperationError(
            FailureKind.UNAVAILABLE, "the state of the backup did not arrive in time"
        ) from None
    except OperationError as error:
        if error.kind in (FailureKind.UNSUPPORTED, FailureKind.DENIED):
            return BackupStatus()
        raise
