"""Collects evidence from a cluster, and applies all rules. A failed request is a gap, not a failure."""

from __future__ import annotations

import asyncio
import math
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, TypeVar, get_args

import msgspec
from msgspec.structs import replace

from kafkawire.private.backups import BackupStatus
from kafkawire.private.clients import LIST_UNSUPPORTED_CLIENTS
from kraft.admin.operations.access.acls import has_authorizer
from kraft.admin.operations.backups.status import visible_status
from kraft.admin.operations.cluster.autopilot import is_autopilot_on
from kraft.admin.operations.cluster.certificates import read_certificate
from kraft.admin.operations.cluster.features import FeatureList, list_features
from kraft.admin.operations.cluster.log_dirs import list_log_dirs
from kraft.admin.operations.cluster.overview import overview_of
from kraft.admin.operations.cluster.survey import Survey, Unknown, take_survey
from kraft.admin.operations.configs.reading import topic_values
from kraft.admin.operations.configs.retention import KEEPS_TASKS
from kraft.admin.operations.coordinators import Coordinators
from kraft.admin.operations.doctor import (
    backup_rules,
    client_rules,
    damage_rules,
    mirror_rules,
    node_rules,
    queue_rules,
    topic_rules,
)
from kraft.admin.operations.doctor.findings import DoctorLimits, Evidence, Finding, Severity
from kraft.admin.operations.errors import FAILURES, FailureKind, explain_failure
from kraft.admin.operations.groups.listing import GroupList, list_groups
from kraft.admin.operations.groups.members import Roster, fetch_rosters
from kraft.admin.operations.groups.observation import observe_groups
from kraft.admin.operations.mirrors.status import MirrorList, list_mirrors
from kraft.admin.operations.queues.depths import count_records, count_unopened
from kraft.admin.operations.queues.listing import QueueReader
from kraft.admin.operations.reassignment.status import ongoing_moves
from kraft.admin.operations.requests import ask_knowing_brokers
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.mirrored import visible_mirrors
from kraft.admin.operations.topics.offsets import list_offsets
from kraft.admin.operations.transactions.hanging import hanging_in
from kraft.admin.operations.visibility import HIDDEN_GROUPS, hidden_groups
from kraft.client.coordinators import CoordinatorType
from kraft.client.sharing.priorities import split_priority
from kraft.process.clock import SystemClock

T = TypeVar("T")

RULES: Final = {
    "quorum": node_rules.quorum,
    "brokers": node_rules.brokers,
    "addresses": node_rules.addresses,
    "disks": node_rules.disks,
    "disk reserves": node_rules.reserves,
    "stray logs": node_rules.strays,
    "cordons": node_rules.cordons,
    "versions": node_rules.versions,
    "clocks": node_rules.clocks,
    "certificates": node_rules.certificates,
    "authorizers": node_rules.authorizers,
    "damaged logs": damage_rules.damaged_replicas,
    "cut records": damage_rules.cut_records,
    "replicas": topic_rules.replicas,
    "replication factors": topic_rules.replication_factors,
    "min.insync.replicas": topic_rules.min_insync_replicas,
    "unclean elections": topic_rules.unclean_elections,
    "leaders": topic_rules.leaders,
    "racks": topic_rules.racks,
    "throttles": topic_rules.throttles,
    "backups": backup_rules.backup,
    "passwords in backups": backup_rules.secrets,
    "restored topics": backup_rules.origins,
    "mirrors": mirror_rules.problems,
    "mirror lag": mirror_rules.lag,
    "promotions": mirror_rules.unfinished_changes,
    "clients": client_rules.unsupported_clients,
    "transactions": client_rules.transactions,
    "stuck groups": client_rules.stuck_groups,
    "group offsets": client_rules.offsets_outside_logs,
    "group lag": client_rules.group_lag,
    "rebalances": client_rules.rebalances,
    "queues": queue_rules.waiting_tasks,
    "retention of tasks": queue_rules.retention,
    "topics of tasks": queue_rules.topics_without_queues,
    "priorities": queue_rules.unopened_priorities,
    "dead letters": queue_rules.dead_letters,
}
FUTURE_MS: Final = 600_000
"""A timestamp counts as wrong this far in the future."""
_LONGEST_PAUSE: Final = 2.0
_FEWEST_PAUSES: Final = 5
_TOPIC_KEYS: Final = (*topic_rules.EXAMINED_KEYS, *queue_rules.EXAMINED_KEYS)


class DoctorReport(msgspec.Struct, frozen=True):
    """The findings, the most severe first. `gaps` has the reasons why a check was incomplete."""

    findings: tuple[Finding, ...]
    checked: tuple[str, ...]
    gaps: tuple[str, ...]


async def examine_cluster(target: Target, limits: DoctorLimits | None = None) -> DoctorReport:
    """Examine a cluster without changing it. Raises OperationError if no broker responds."""
    clock = SystemClock()
    began_ms, survey, ended_ms = clock.wall_ms(), await take_survey(target), clock.wall_ms()
    evidence = Evidence(
        overview_of(survey),
        target.address,
        limits or DoctorLimits(),
        survey.lacks_quorum,
        survey.unreachable,
        () if isinstance(survey.topics, Unknown) else survey.topics,
        clock_skew_ms=_clock_skew(survey, began_ms, ended_ms),
    )
    failed = (each for each in (survey.topics, survey.quorum) if isinstance(each, Unknown))
    gaps = [each.reason for each in failed if each.kind is not FailureKind.DENIED or each is survey.topics]
    await target.open()
    gaps += (*survey.hidden, *await hidden_groups(target))
    evidence = await _with_details(target, evidence, ended_ms, gaps)
    evidence = replace(evidence, backup=await _backup(target, evidence, gaps))
    mirrors = await _mirrors(target)
    evidence, gaps = replace(evidence, mirrors=mirrors.mirrors), [*gaps, *mirrors.gaps]
    return DoctorReport(apply_rules(evidence), tuple(RULES), tuple(sorted(set(gaps))))


def apply_rules(evidence: Evidence) -> tuple[Finding, ...]:
    """The findings by severity. Within a severity, causes come before consequences."""
    evidence = mirror_rules.without_copied_readers(evidence)
    found = (finding for rule in RULES.values() for finding in rule(evidence))
    return tuple(sorted(found, key=lambda each: get_args(Severity).index(each.severity)))


async def _with_details(target: Target, evidence: Evidence, now_ms: int, gaps: list[str]) -> Evidence:
    async def attempt(read: Callable[[], Awaitable[T]]) -> T | None:
        try:
            return await read()
        except FAILURES as failure:
            gaps.append(explain_failure(failure).reason)
            return None

    topics, limits = evidence.topics, evidence.limits
    rebalances, (configs, disks, features, hanging, future, groups) = await asyncio.gather(
        attempt(lambda: _count_rebalances(target, limits.observe_ms / 1000)),
        asyncio.gather(
            attempt(lambda: topic_values(target, [each.name for each in topics], _TOPIC_KEYS)),
            attempt(lambda: list_log_dirs(target, replicas=False)),
            attempt(lambda: list_features(target)),
            attempt(lambda: hanging_in(target, topics, limits.transaction_age_ms)),
            attempt(lambda: list_offsets(target, topics, now_ms + FUTURE_MS)),
            attempt(lambda: _observed_groups(target, evidence)),
        ),
    )
    reachable = sorted(target.cluster.brokers.keys() - evidence.unreachable.keys())
    presented = await asyncio.gather(
        *(attempt(partial(read_certificate, target, each)) for each in reachable)
    )
    moves = None if evidence.lacks_quorum else await attempt(lambda: ongoing_moves(target))
    if configs:
        evidence = replace(evidence, configs={each.name: each.values() for each in configs.resources})
    evidence = await attempt(lambda: _with_queues(target, evidence, groups, gaps)) or evidence
    unsupported = (
        await attempt(lambda: ask_knowing_brokers(target, reachable, LIST_UNSUPPORTED_CLIENTS)) or {}
    )
    parts = (configs, disks, features, hanging, future, groups)
    gaps += (gap for each in parts if each for gap in each.gaps)
    return replace(
        evidence,
        moves=moves or (),
        has_autopilot=not evidence.lacks_quorum and await is_autopilot_on(target),
        certificates=[each for each in presented if each is not None],
        now_ms=now_ms,
        authorizers=await has_authorizer(target, reachable) if reachable[1:] else {},
        directories=disks.directories if disks else (),
        features=features or FeatureList(),
        hanging=hanging.transactions if hanging else (),
        groups=groups.groups if groups else (),
        rebalances=rebalances or {},
        unsupported_clients=[each for clients in unsupported.values() for each in clients],
        future_topics=sorted({topic for (topic, _), at in future.offsets.items() if at >= 0})
        if future
        else (),
    )


async def _backup(target: Target, evidence: Evidence, gaps: list[str]) -> BackupStatus:
    reachable = target.cluster.brokers.keys() - evidence.unreachable.keys()
    try:
        return await visible_status(target, min(reachable, default=None))
    except FAILURES as failure:
        gaps.append(explain_failure(failure).reason)
        return BackupStatus()


async def _mirrors(target: Target) -> MirrorList:
    try:
        return await list_mirrors(target) if (await visible_mirrors(target)).mirrors else MirrorList()
    except FAILURES as failure:
        return MirrorList(gaps=(explain_failure(failure).reason,))


async def _with_queues(
    target: Target, evidence: Evidence, groups: GroupList | None, gaps: list[str]
) -> Evidence:
    listed = await QueueReader(target).listed(groups or GroupList(()))
    unopened, unknown = await count_unopened(target, listed.queues, evidence.topics)
    read = {split_priority(name)[0] for queue in listed.queues for name in queue.topics}
    keeping = (it for it in evidence.topics if evidence.configs.get(it.name, {}).get(KEEPS_TASKS) == "true")
    knows_all = groups is not None and not groups.gaps and HIDDEN_GROUPS not in gaps
    unread, uncounted = await count_records(
        target, [each for each in keeping if knows_all and split_priority(each.name)[0] not in read]
    )
    gaps += (*listed.gaps, *unknown, *uncounted)
    return replace(evidence, queues=listed.queues, unopened_priorities=unopened, topics_without_queues=unread)


async def _observed_groups(target: Target, evidence: Evidence) -> GroupList:
    listed, limits = await list_groups(target, topics=evidence.topics), evidence.limits
    groups = await observe_groups(target, listed.groups, limits.watch_ms, limits.stuck_after_ms)
    return GroupList(tuple(groups), listed.gaps)


async def _count_rebalances(target: Target, seconds: float) -> dict[str, int]:
    """Count the changes of membership in the groups that have members. A late sample is still taken."""
    if not seconds:
        return {}
    now = asyncio.get_running_loop().time
    began, pauses = now(), max(_FEWEST_PAUSES, math.ceil(seconds / _LONGEST_PAUSE))
    active = (await list_groups(target, lag=False, where=lambda each: each.is_active)).groups
    brokers = {each.group_id: each.coordinator for each in active}
    coordinators = Coordinators(target, CoordinatorType.GROUP, brokers, target.broker_timeout)
    types = {each.group_id: each.type for each in active}
    latest: dict[str, Roster] = {}
    changes = Counter[str]()
    for sample in range(pauses + 1):
        if not types or now() > began + seconds + target.broker_timeout:
            break
        await asyncio.sleep(began + seconds * sample / pauses - now())
        for name, roster in (await fetch_rosters(coordinators, types)).values.items():
            changes[name] += client_rules.membership_changes(latest.get(name, roster), roster)
            latest[name] = roster
    return changes


def _clock_skew(survey: Survey, began_ms: int, ended_ms: int) -> int:
    """Milliseconds by which the controller's time lies outside the local time span of the request."""
    theirs = (
        -1 if isinstance(survey.quorum, Unknown) else max(each.last_fetch_ms for each in survey.quorum.voters)
    )
    return 0 if theirs < 0 else theirs - min(max(theirs, began_ms), ended_ms)
