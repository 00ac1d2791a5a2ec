"""Collects evidence from a cluster, and applies all rules. A failed request is a gap, not a failure."""

import asyncio
import math
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, NamedTuple, get_args

import msgspec
from msgspec.structs import replace

from kafkawire.private.backups import BackupStatus
from kafkawire.private.clients import LIST_HINDERED_CLIENTS, LIST_UNSUPPORTED_CLIENTS
from kafkawire.private.load import BrokerLoad
from kraft.admin.operations.access.acl_selection import Acl
from kraft.admin.operations.access.acls import has_authorizer, list_acls
from kraft.admin.operations.access.users import list_credentials
from kraft.admin.operations.backups.status import visible_status
from kraft.admin.operations.cluster.autopilot import is_autopilot_on
from kraft.admin.operations.cluster.certificates import read_certificate
from kraft.admin.operations.cluster.features import FeatureList, list_features
from kraft.admin.operations.cluster.load import describe_loads
from kraft.admin.operations.cluster.log_dirs import list_log_dirs
from kraft.admin.operations.cluster.overview import overview_of
from kraft.admin.operations.cluster.survey import Survey, Unknown, take_survey
from kraft.admin.operations.configs.reading import KEEPS_TASKS, topic_values
from kraft.admin.operations.coordinators import Coordinators
from kraft.admin.operations.doctor import (
    access_rules,
    backup_rules,
    client_rules,
    damage_rules,
    hindrance_rules,
    iceberg_rules,
    load_rules,
    mirror_rules,
    node_rules,
    queue_rules,
    topic_rules,
)
from kraft.admin.operations.doctor.coverage import UNKNOWN_AGES, UNKNOWN_REPLICAS, Coverage, Source
from kraft.admin.operations.doctor.findings import DoctorLimits, Evidence, Finding, Severity
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.groups.listing import GroupList, list_groups
from kraft.admin.operations.groups.members import SHARE, Roster, fetch_rosters
from kraft.admin.operations.groups.observation import observe_groups
from kraft.admin.operations.groups.progress import without_assumed_lag
from kraft.admin.operations.groups.stalls import StallTracker
from kraft.admin.operations.iceberg.connector_settings import check_connectors
from kraft.admin.operations.iceberg.tables import visible_tables
from kraft.admin.operations.mirrors.status import MirrorList, list_mirrors, with_late_changes
from kraft.admin.operations.queues.depths import count_records, count_unopened
from kraft.admin.operations.queues.listing import QueueReader
from kraft.admin.operations.reassignment.status import ongoing_moves
from kraft.admin.operations.requests import ask_knowing_brokers
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.damage import survey_damage
from kraft.admin.operations.topics.mirrored import visible_mirrors
from kraft.admin.operations.topics.offsets import list_offsets
from kraft.admin.operations.transactions.hanging import hanging_in
from kraft.admin.operations.transactions.listing import list_transactions
from kraft.admin.operations.visibility import HIDDEN_QUORUM, HIDDEN_TOPICS, hidden_groups
from kraft.client.coordinators import CoordinatorType
from kraft.client.sharing.priorities import split_priority
from kraft.process.clock import SystemClock


class _Check(NamedTuple):
    """A rule, and the parts of the evidence without which the rule can miss a problem."""

    rule: Callable[[Evidence], Iterator[Finding]]
    needs: tuple[Source, ...]


def _check(rule: Callable[[Evidence], Iterator[Finding]], *needs: Source) -> _Check:
    return _Check(rule, needs)


RULES: Final = {
    "quorum": _check(node_rules.quorum, Source.QUORUM),
    "brokers": _check(node_rules.brokers),
    "addresses": _check(node_rules.addresses),
    "disks": _check(node_rules.disks, Source.DISKS),
    "missing disks": _check(node_rules.missing_disks, Source.DISKS),
    "disk reserves": _check(node_rules.reserves, Source.DISKS),
    "stray logs": _check(node_rules.strays, Source.DISKS),
    "Kafka's files": _check(node_rules.kafka_files, Source.DISKS),
    "cordons": _check(node_rules.cordons, Source.DISKS),
    "versions": _check(node_rules.versions, Source.FEATURES),
    "clocks": _check(node_rules.clocks, Source.QUORUM, Source.TOPICS, Source.TIMESTAMPS),
    "certificates": _check(node_rules.certificates, Source.CERTIFICATES),
    "authorizers": _check(node_rules.authorizers, Source.AUTHORIZERS),
    "ACLs": _check(access_rules.misread_acls, Source.ACLS),
    "load": _check(load_rules.broker_load, Source.LOAD),
    "damaged logs": _check(damage_rules.damaged_replicas, Source.DISKS),
    "truncated records": _check(damage_rules.truncated_records, Source.DISKS),
    "replicas": _check(topic_rules.replicas, Source.TOPICS, Source.REPLICAS),
    "replication factors": _check(topic_rules.replication_factors, Source.TOPICS, Source.REPLICAS),
    "min.insync.replicas": _check(
        topic_rules.min_insync_replicas, Source.TOPICS, Source.REPLICAS, Source.CONFIGS
    ),
    "unclean elections": _check(topic_rules.unclean_elections, Source.TOPICS, Source.CONFIGS),
    "leaders": _check(topic_rules.leaders, Source.TOPICS, Source.REPLICAS, Source.MOVES),
    "racks": _check(topic_rules.racks, Source.TOPICS, Source.REPLICAS),
    "throttles": _check(topic_rules.throttles, Source.TOPICS, Source.CONFIGS, Source.MOVES),
    "backups": _check(backup_rules.backup, Source.BACKUP),
    "passwords in backups": _check(backup_rules.secrets, Source.BACKUP),
    "restored topics": _check(backup_rules.origins, Source.BACKUP),
    "Iceberg tables": _check(iceberg_rules.tables, Source.ICEBERG),
    "mirrors": _check(mirror_rules.problems, Source.MIRRORS),
    "mirror lag": _check(mirror_rules.lag, Source.MIRRORS),
    "mirrored keys": _check(mirror_rules.stale_keys, Source.MIRRORS),
    "mirrored schemas": _check(mirror_rules.schema_warnings, Source.MIRRORS),
    "late records": _check(mirror_rules.late_changes, Source.MIRRORS),
    "promotions": _check(mirror_rules.unfinished_changes, Source.MIRRORS),
    "clients": _check(client_rules.unsupported_clients, Source.CLIENTS),
    "quotas": _check(hindrance_rules.throttled_clients, Source.CLIENTS),
    "logins": _check(hindrance_rules.failed_logins, Source.CLIENTS),
    "denials": _check(hindrance_rules.denied_clients, Source.CLIENTS),
    "refused writes": _check(hindrance_rules.refused_writers, Source.CLIENTS),
    "transactions": _check(client_rules.transactions, Source.TOPICS, Source.TRANSACTIONS),
    "blocked groups": _check(hindrance_rules.blocked_groups, Source.TOPICS, Source.GROUPS, Source.AGES),
    "stuck groups": _check(
        client_rules.stuck_groups, Source.TOPICS, Source.GROUPS, Source.WATCH, Source.AGES
    ),
    "slow groups": _check(client_rules.slow_groups, Source.TOPICS, Source.GROUPS, Source.AGES),
    "group offsets": _check(client_rules.offsets_outside_logs, Source.TOPICS, Source.GROUPS),
    "group lag": _check(client_rules.group_lag, Source.TOPICS, Source.GROUPS),
    "rebalances": _check(client_rules.rebalances, Source.GROUPS, Source.WATCH),
    "queues": _check(queue_rules.waiting_tasks, Source.GROUPS, Source.QUEUES),
    "retention of tasks": _check(queue_rules.retention, Source.GROUPS, Source.QUEUES, Source.CONFIGS),
    "topics of tasks": _check(
        queue_rules.topics_without_queues, Source.TOPICS, Source.GROUPS, Source.QUEUES, Source.CONFIGS
    ),
    "priorities": _check(queue_rules.unopened_priorities, Source.TOPICS, Source.GROUPS, Source.QUEUES),
    "dead letters": _check(queue_rules.dead_letters, Source.GROUPS, Source.QUEUES),
}
FUTURE_MS: Final = 600_000
"""A timestamp counts as wrong this far in the future."""
_LONGEST_PAUSE: Final = 2.0
_FEWEST_PAUSES: Final = 5
_TOPIC_KEYS: Final = (*topic_rules.EXAMINED_KEYS, *queue_rules.EXAMINED_KEYS)


class DoctorReport(msgspec.Struct, frozen=True):
    """The findings, the most severe first.

    The checks in `checked` had all their evidence. Those in `incomplete` may have missed a problem, and
    `gaps` or the findings say why.
    """

    findings: tuple[Finding, ...]
    checked: tuple[str, ...]
    gaps: tuple[str, ...]
    incomplete: tuple[str, ...] = ()
    time_ms: int = 0
    """The time at which the examination began."""


async def examine_cluster(
    target: Target, limits: DoctorLimits | None = None, history: StallTracker | None = None
) -> DoctorReport:
    """Examine a cluster without changing it. Raises OperationError if no broker responds.

    A live view passes its `history` of commits, so that the doctor agrees with the view's marks.
    """
    clock = SystemClock()
    coverage = Coverage()
    began_ms = clock.wall_ms()
    survey = await take_survey(target)
    ended_ms = clock.wall_ms()
    evidence = Evidence(
        overview_of(survey),
        target.address,
        limits or DoctorLimits(),
        survey.lacks_quorum,
        survey.unreachable,
        () if isinstance(survey.topics, Unknown) else survey.topics,
        clock_skew_ms=_clock_skew(survey, began_ms, ended_ms),
        now_ms=ended_ms,
    )
    if isinstance(survey.topics, Unknown):
        coverage.note(Source.TOPICS, [f"the topics are unknown: {survey.topics.reason}"])
    if isinstance(survey.quorum, Unknown):
        is_hidden = HIDDEN_QUORUM in survey.hidden
        coverage.note(Source.QUORUM, [HIDDEN_QUORUM if is_hidden else survey.quorum.reason])
    coverage.note(Source.TOPICS, [HIDDEN_TOPICS] if survey.hides_topics else [])
    if any(not partition.replicas for topic in evidence.topics for partition in topic.partitions):
        coverage.note(Source.REPLICAS, [UNKNOWN_REPLICAS])
    await target.open()
    coverage.note(Source.GROUPS, await hidden_groups(target))
    evidence = await _with_details(target, evidence, history, coverage)
    evidence = await _with_damage(target, evidence, coverage)
    evidence = await _with_brokers_own(target, evidence, coverage)
    evidence = await _with_hindered_clients(target, evidence, coverage)
    evidence = await _with_names_in_use(target, evidence, coverage)
    checked = tuple(name for name, check in RULES.items() if coverage.has_all(check.needs))
    incomplete = tuple(name for name in RULES if name not in checked)
    return DoctorReport(apply_rules(evidence), checked, tuple(sorted(coverage.gaps)), incomplete, began_ms)


def apply_rules(evidence: Evidence) -> tuple[Finding, ...]:
    """The findings by severity. Within a severity, causes come before consequences."""
    evidence = mirror_rules.without_copied_readers(evidence)
    evidence = replace(evidence, groups=list(map(without_assumed_lag, evidence.groups)))
    found = (finding for check in RULES.values() for finding in check.rule(evidence))
    return tuple(sorted(found, key=lambda finding: get_args(Severity).index(finding.severity)))


async def _with_details(
    target: Target, evidence: Evidence, history: StallTracker | None, coverage: Coverage
) -> Evidence:
    """Add the evidence on topics, disks and groups."""
    topics = evidence.topics
    limits = evidence.limits
    attempt = coverage.attempt
    rebalances, (configs, disks, features, hanging, future, groups) = await asyncio.gather(
        attempt(Source.WATCH, lambda: _count_rebalances(target, limits.observe_ms / 1000)),
        asyncio.gather(
            attempt(
                Source.CONFIGS, lambda: topic_values(target, [topic.name for topic in topics], _TOPIC_KEYS)
            ),
            attempt(Source.DISKS, lambda: list_log_dirs(target, replicas=False)),
            attempt(Source.FEATURES, lambda: list_features(target)),
            attempt(Source.TRANSACTIONS, lambda: hanging_in(target, topics, limits.transaction_age_ms)),
            attempt(Source.TIMESTAMPS, lambda: list_offsets(target, topics, evidence.now_ms + FUTURE_MS)),
            attempt(Source.GROUPS, lambda: _observed_groups(target, evidence, history, coverage)),
        ),
    )
    coverage.note(Source.CONFIGS, configs.gaps if configs else ())
    coverage.note(Source.DISKS, disks.gaps if disks else ())
    coverage.note(Source.FEATURES, features.gaps if features else ())
    coverage.note(Source.TRANSACTIONS, hanging.gaps if hanging else ())
    coverage.note(Source.TIMESTAMPS, future.gaps if future else ())
    moves = None if evidence.lacks_quorum else await attempt(Source.MOVES, lambda: ongoing_moves(target))
    if moves is None:
        coverage.skip(Source.MOVES)
    if configs:
        evidence = replace(
            evidence, configs={resource.name: resource.values() for resource in configs.resources}
        )
    evidence = (
        await attempt(Source.QUEUES, lambda: _with_queues(target, evidence, groups, coverage)) or evidence
    )
    late_offsets = future.offsets if future else {}
    return replace(
        evidence,
        moves=moves or (),
        knows_moves=moves is not None,
        has_autopilot=not evidence.lacks_quorum and await is_autopilot_on(target),
        directories=disks.directories if disks else (),
        waiting_for_disks=disks.waiting if disks else (),
        features=features or FeatureList(),
        hanging=hanging.transactions if hanging else (),
        groups=groups.groups if groups else (),
        rebalances=rebalances or {},
        future_topics=sorted({topic for (topic, _), at in late_offsets.items() if at >= 0}),
    )


async def _with_damage(target: Target, evidence: Evidence, coverage: Coverage) -> Evidence:
    """Add what each replica of a damaged partition lacks."""
    damaged = {(log.topic, log.partition) for directory in evidence.directories for log in directory.damaged}
    chosen = [
        (topic, partition)
        for topic in evidence.topics
        for partition in topic.partitions
        if (topic.name, partition.index) in damaged
    ]
    survey = await survey_damage(target, chosen)
    coverage.note(Source.DISKS, [error.reason for error in survey.failures.values()])
    return replace(evidence, damage=survey.partitions)


async def _with_brokers_own(target: Target, evidence: Evidence, coverage: Coverage) -> Evidence:
    """Add the evidence that each reachable broker has for itself, the backup, mirrors and Iceberg tables."""
    attempt = coverage.attempt
    reachable = sorted(target.cluster.brokers.keys() - evidence.unreachable.keys())
    if any(broker.node_id not in reachable for broker in evidence.overview.brokers):
        coverage.skip(Source.DISKS, Source.FEATURES, Source.CERTIFICATES, Source.AUTHORIZERS, Source.CLIENTS)
    presented = await asyncio.gather(
        *(attempt(Source.CERTIFICATES, partial(read_certificate, target, broker)) for broker in reachable)
    )
    clients, loads = await asyncio.gather(
        attempt(Source.CLIENTS, lambda: ask_knowing_brokers(target, reachable, LIST_UNSUPPORTED_CLIENTS)),
        _loads(target, reachable, coverage),
    )
    coverage.note(Source.CLIENTS, clients.gaps if clients else ())
    if any(broker.node_id not in loads for broker in evidence.overview.brokers):
        coverage.skip(Source.LOAD)
    compared = reachable if len(reachable) > 1 else []
    authorizers = await has_authorizer(target, compared)
    silent = (broker for broker in compared if broker not in authorizers)
    coverage.note(
        Source.AUTHORIZERS, (f"broker {broker} did not report whether it has ACLs" for broker in silent)
    )
    backup = await attempt(
        Source.BACKUP, lambda: visible_status(target, min(reachable, default=None), asks_store=True)
    )
    mirrors = await attempt(Source.MIRRORS, lambda: _mirrors(target)) or MirrorList()
    coverage.note(Source.MIRRORS, mirrors.gaps)
    iceberg = await attempt(Source.ICEBERG, lambda: visible_tables(target, min(reachable, default=None)))
    coverage.note(Source.ICEBERG, iceberg.gaps if iceberg else ())
    acls = None
    if HIDDEN_QUORUM in coverage.gaps:  # the same permission hides these three
        coverage.skip(Source.BACKUP, Source.MIRRORS, Source.ACLS)
    else:
        acls = await attempt(Source.ACLS, lambda: _acls(target))
    return replace(
        evidence,
        certificates=[certificate for certificate in presented if certificate is not None],
        authorizers=authorizers,
        acls=acls or (),
        loads=loads,
        unsupported_clients=[
            client for broker_clients in clients.responses.values() for client in broker_clients
        ]
        if clients
        else (),
        backup=backup or BackupStatus(),
        mirrors=mirrors.mirrors,
        iceberg_tables=iceberg.tables if iceberg else (),
        connectors=await check_connectors(
            target,
            evidence.topics,
            [table.topic for table in (iceberg.tables if iceberg else ()) if table.is_captured],
        ),
    )


async def _with_hindered_clients(target: Target, evidence: Evidence, coverage: Coverage) -> Evidence:
    """Add the clients that the reachable brokers hold back or refuse."""
    reachable = sorted(target.cluster.brokers.keys() - evidence.unreachable.keys())
    asked = await coverage.attempt(
        Source.CLIENTS, lambda: ask_knowing_brokers(target, reachable, LIST_HINDERED_CLIENTS)
    )
    if asked is None:
        return evidence
    coverage.note(Source.CLIENTS, asked.gaps)
    clients = [client for of_broker in asked.responses.values() for client in of_broker]
    return replace(evidence, hindered_clients=clients, own_client_id=target.cluster.options.client_id)


async def _with_names_in_use(target: Target, evidence: Evidence, coverage: Coverage) -> Evidence:
    """Add the names that an ACL with an odd name may really mean."""
    if not any(acl.misreading() for acl in evidence.acls):
        return evidence
    credentials = await coverage.attempt(Source.ACLS, lambda: list_credentials(target))
    listed = await coverage.attempt(Source.ACLS, lambda: list_transactions(target))
    transactions = listed.transactions if listed else ()
    return replace(
        evidence,
        users=[credential.user for credential in credentials or ()],
        transactional_ids=[transaction.transactional_id for transaction in transactions],
    )


async def _acls(target: Target) -> tuple[Acl, ...]:
    try:
        return await list_acls(target)
    except OperationError as error:
        if error.kind is FailureKind.UNSUPPORTED:  # without an authorizer, there are no ACLs
            return ()
        raise


async def _loads(target: Target, brokers: list[int], coverage: Coverage) -> dict[int, BrokerLoad]:
    asked = await coverage.attempt(Source.LOAD, lambda: describe_loads(target, brokers))
    coverage.note(Source.LOAD, asked.gaps if asked else ())
    return dict(asked.responses) if asked else {}


async def _mirrors(target: Target) -> MirrorList:
    if not (await visible_mirrors(target)).mirrors:
        return MirrorList()
    listed = await list_mirrors(target)
    compared = await asyncio.gather(*(with_late_changes(target, mirror) for mirror in listed.mirrors))
    return MirrorList(tuple(compared), listed.gaps)


async def _with_queues(
    target: Target, evidence: Evidence, groups: GroupList | None, coverage: Coverage
) -> Evidence:
    listed = await QueueReader(target).listed(groups or GroupList(()))
    unopened, unknown = await count_unopened(target, listed.queues, evidence.topics)
    read = {split_priority(name)[0] for queue in listed.queues for name in queue.topics}
    keeping = (
        topic for topic in evidence.topics if evidence.configs.get(topic.name, {}).get(KEEPS_TASKS) == "true"
    )
    knows_all = coverage.has_all([Source.GROUPS])
    unread, uncounted = await count_records(
        target, [topic for topic in keeping if knows_all and split_priority(topic.name)[0] not in read]
    )
    coverage.note(Source.QUEUES, (*listed.gaps, *unknown, *uncounted))
    return replace(evidence, queues=listed.queues, unopened_priorities=unopened, topics_without_queues=unread)


async def _observed_groups(
    target: Target, evidence: Evidence, history: StallTracker | None, coverage: Coverage
) -> GroupList:
    listed = await list_groups(target, topics=evidence.topics)
    limits = evidence.limits
    coverage.note(Source.GROUPS, listed.gaps)
    groups = await observe_groups(
        target, listed.groups, limits.watch_ms, limits.stuck_after_ms, history=history
    )
    coverage.note(Source.WATCH, (gap for group in groups for gap in group.gaps))
    if not limits.observe_ms:
        coverage.skip(Source.WATCH)
    # A single offset whose record was not found may be a transaction's marker.
    owned = (
        partition
        for group in groups
        if group.type != SHARE
        for partition in group.offsets
        if partition.member_ids and not partition.has_assumed_lag
    )
    if any((partition.lag or 0) > 1 and partition.lag_ms is None for partition in owned):
        coverage.note(Source.AGES, [UNKNOWN_AGES])
    return GroupList(tuple(groups), listed.gaps)


async def _count_rebalances(target: Target, seconds: float) -> dict[str, int]:
    """Count the changes of membership in the groups that have members. A late sample is still taken."""
    if not seconds:
        return {}
    now = asyncio.get_running_loop().time
    began = now()
    pauses = max(_FEWEST_PAUSES, math.ceil(seconds / _LONGEST_PAUSE))
    active = (await list_groups(target, lag=False, where=lambda group: group.is_active)).groups
    brokers = {group.group_id: group.coordinator for group in active}
    coordinators = Coordinators(target, CoordinatorType.GROUP, brokers, target.broker_timeout)
    types = {group.group_id: group.type for group in active}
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
        -1
        if isinstance(survey.quorum, Unknown)
        else max(voter.last_fetch_ms for voter in survey.quorum.voters)
    )
    return 0 if theirs < 0 else theirs - min(max(theirs, began_ms), ended_ms)
