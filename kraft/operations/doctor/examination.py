"""Collects evidence from a cluster, and applies all rules. A failed request is a gap, not a failure."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Sequence
from typing import Final, TypeVar, get_args

import msgspec
from msgspec.structs import replace

from kraft.clock import SystemClock
from kraft.operations.cluster.features import FeatureList, list_features
from kraft.operations.cluster.log_dirs import list_log_dirs
from kraft.operations.cluster.overview import overview_of
from kraft.operations.cluster.survey import Survey, Unknown, take_survey
from kraft.operations.configs.reading import ConfigScope, describe_configs
from kraft.operations.doctor import client_rules, node_rules, topic_rules
from kraft.operations.doctor.findings import DoctorLimits, Evidence, Finding, Severity
from kraft.operations.errors import FAILURES, explain_failure
from kraft.operations.groups.listing import GroupDetails, list_groups
from kraft.operations.reassignment.status import ongoing_moves
from kraft.operations.target import Target
from kraft.operations.topics.offsets import list_offsets
from kraft.operations.transactions.hanging import find_hanging

T = TypeVar("T")

RULES: Final = {
    "quorum": node_rules.quorum,
    "brokers": node_rules.brokers,
    "addresses": node_rules.addresses,
    "disks": node_rules.disks,
    "versions": node_rules.versions,
    "clocks": node_rules.clocks,
    "replicas": topic_rules.replicas,
    "replication factors": topic_rules.replication_factors,
    "min.insync.replicas": topic_rules.min_insync_replicas,
    "unclean elections": topic_rules.unclean_elections,
    "leaders": topic_rules.leaders,
    "racks": topic_rules.racks,
    "throttles": topic_rules.throttles,
    "transactions": client_rules.transactions,
    "group lag": client_rules.group_lag,
    "rebalances": client_rules.rebalances,
}
FUTURE_MS: Final = 600_000
"""A timestamp counts as wrong this far in the future."""
_LONGEST_PAUSE: Final = 2.0
_FEWEST_SAMPLES: Final = 5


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
    gaps = [each.reason for each in (survey.topics, survey.quorum) if isinstance(each, Unknown)]
    await target.open()
    evidence = await _with_details(target, evidence, ended_ms, gaps)
    return DoctorReport(apply_rules(evidence), tuple(RULES), tuple(sorted(set(gaps))))


def apply_rules(evidence: Evidence) -> tuple[Finding, ...]:
    """The findings by severity. Within a severity, causes come before consequences."""
    found = (finding for rule in RULES.values() for finding in rule(evidence))
    return tuple(sorted(found, key=lambda each: get_args(Severity).index(each.severity)))


async def _with_details(target: Target, evidence: Evidence, now_ms: int, gaps: list[str]) -> Evidence:
    async def attempt(reading: Awaitable[T]) -> T | None:
        try:
            return await reading
        except FAILURES as failure:
            gaps.append(explain_failure(failure).reason)
            return None

    configs, disks, features, hanging, future, observed = await asyncio.gather(
        attempt(describe_configs(target, ConfigScope.TOPIC, keys=topic_rules.EXAMINED_KEYS)),
        attempt(list_log_dirs(target)),
        attempt(list_features(target)),
        attempt(find_hanging(target, evidence.limits.transaction_age_ms)),
        attempt(list_offsets(target, evidence.topics, now_ms + FUTURE_MS)),
        attempt(_observe_groups(target, evidence.limits.observe_ms / 1000, gaps)),
    )
    moves = None if evidence.lacks_quorum else await attempt(ongoing_moves(target))
    gaps += (gap for each in (configs, disks, features, hanging, future) if each for gap in each.gaps)
    groups, rebalances = observed or ((), {})
    return replace(
        evidence,
        configs={each.name: each.values() for each in configs.resources} if configs else {},
        moves=moves or (),
        directories=disks.directories if disks else (),
        features=features or FeatureList(),
        hanging=hanging.transactions if hanging else (),
        groups=groups,
        rebalances=rebalances,
        future_topics=sorted({topic for (topic, _), at in future.offsets.items() if at >= 0})
        if future
        else (),
    )


async def _observe_groups(
    target: Target, seconds: float, gaps: list[str]
) -> tuple[Sequence[GroupDetails], dict[str, int]]:
    """All groups, and the changes of membership in the groups that had members at first."""
    now = asyncio.get_running_loop().time
    deadline, first = now() + seconds, await list_groups(target)
    gaps += first.gaps
    latest = {each.group_id: each for each in first.groups if each.is_active}
    changes = Counter[str]()
    while latest and now() < deadline:
        await asyncio.sleep(min(seconds / _FEWEST_SAMPLES, _LONGEST_PAUSE))
        for group in (await list_groups(target, where=lambda each: each.group_id in latest)).groups:
            changes[group.group_id] += client_rules.membership_changes(latest[group.group_id], group)
            latest[group.group_id] = group
    return first.groups, changes


def _clock_skew(survey: Survey, began_ms: int, ended_ms: int) -> int:
    """The distance of the controller's time from the span in which the controller was asked."""
    theirs = (
        -1 if isinstance(survey.quorum, Unknown) else max(each.last_fetch_ms for each in survey.quorum.voters)
    )
    return 0 if theirs < 0 else theirs - min(max(theirs, began_ms), ended_ms)
