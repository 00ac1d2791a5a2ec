"""Plans the changes that make a cluster match its files, and lets the cluster validate the plan."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

import msgspec

from kafkawire.errors import ErrorCode
from kafkawire.private.mirrors import MirrorListing
from kraft.admin.operations.access.acl_selection import Acl
from kraft.admin.operations.access.lockout import find_lockout
from kraft.admin.operations.as_code.comparison import Action, Differences, Step, compare
from kraft.admin.operations.as_code.mirrored_parts import refused_deletions, without_mirrored
from kraft.admin.operations.as_code.resources import (
    CONFIG_SCOPES,
    COUNTS,
    NOWHERE,
    PARTITIONS,
    REPLICATION_FACTOR,
    Inventory,
    Kind,
    Resource,
)
from kraft.admin.operations.as_code.schema_planning import NewVersion, plan_schemas
from kraft.admin.operations.as_code.snapshot import take_snapshot
from kraft.admin.operations.configs.blocked_writes import minimum_effects, refusal_of_blocked
from kraft.admin.operations.configs.changes import plan_config_change, send_configs
from kraft.admin.operations.configs.reading import ConfigScope, topic_values
from kraft.admin.operations.configs.retention import CLEANUP_DEFAULTS, record_losses, tiny_limits, tiny_values
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, suggestion
from kraft.admin.operations.reassignment.placement import PlacementGoal
from kraft.admin.operations.reassignment.plans import ReassignmentPlan, plan_reassignment
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.batches import NewTopic, add_partitions, create_topics, new_topic
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.topics.mirrored import visible_mirrors
from kraft.admin.operations.topics.removal import TopicDeletionPlan, plan_topic_deletions
from kraft.admin.operations.units import format_config_value

_KEYS_OF_CODES: Final[dict[ErrorCode | None, str]] = {
    ErrorCode.INVALID_PARTITIONS: PARTITIONS,
    ErrorCode.INVALID_REPLICATION_FACTOR: REPLICATION_FACTOR,
}


class ClusterPlan(msgspec.Struct):
    """The steps to take, and the deletions that are `held_back` because nobody has asked for them.

    `losses` warn of records that new configs delete. Each of the `obstacles` forbids the whole plan.
    """

    steps: list[Step]
    held_back: list[Step]
    warnings: list[str] = []
    losses: list[str] = []
    obstacles: list[OperationError] = []
    doomed_topics: list[TopicDeletionPlan] = []
    new_versions: list[NewVersion] = []

    @property
    def destroys(self) -> bool:
        """Whether the plan deletes resources or records."""
        return bool(self.losses) or any(step.action is Action.DELETE for step in self.steps)

    def of(self, kind: Kind, *actions: Action) -> list[Step]:
        """The steps of one kind with one of the actions."""
        return [step for step in self.steps if step.resource.kind is kind and step.action in actions]

    def acls(self, action: Action) -> list[Acl]:
        """The ACLs to create, or those to delete."""
        subjects = (step.resource.subject for step in self.of(Kind.ACL, action))
        return [subject for subject in subjects if isinstance(subject, Acl)]


class TopicWork(NamedTuple):
    """A plan's steps on topics, sorted by their requests. Changes of replicas are names by new factor."""

    new: list[NewTopic]
    configs: dict[str, dict[str, str | None]]
    partitions: dict[str, int]
    more_replicas: dict[int, list[str]]
    fewer_replicas: dict[int, list[str]]
    resources: dict[str, Resource]


def topic_work(plan: ClusterPlan) -> TopicWork:
    """Sort the creations and alterations of topics."""
    work = TopicWork([], {}, {}, {}, {}, {})
    for step in plan.of(Kind.TOPIC, Action.CREATE, Action.ALTER):
        topic = step.resource
        work.resources[step.resource.name] = topic
        if step.action is Action.CREATE:
            partitions, factor = (int(topic.values.get(key, -1)) for key in COUNTS)
            work.new.append(new_topic(topic.name, partitions, factor, topic.configs))
        elif step.new_configs:
            work.configs[topic.name] = step.new_configs
        if (counts := step.count_change(PARTITIONS)) and counts[1] > counts[0]:
            work.partitions[topic.name] = counts[1]
        if counts := step.count_change(REPLICATION_FACTOR):
            moves = work.more_replicas if counts[1] > counts[0] else work.fewer_replicas
            moves.setdefault(counts[1], []).append(topic.name)
    return work


async def plan_cluster(target: Target, wanted: Inventory, *, prune: bool, may_read_only: bool) -> ClusterPlan:
    """Compare and validate. Raises OperationError with the line of a value that the cluster refuses.

    With `may_read_only`, changes that the principal may not make stay unvalidated. A change of configs that
    several topics share is then validated once.
    """
    snapshot = await take_snapshot(
        target, wanted.kinds - {Kind.SUBJECT}, lambda name: (Kind.TOPIC, name) in wanted.resources
    )
    for kind, error in snapshot.unsupported.items():
        for resource in wanted.of_kind(kind):
            raise located(error, resource)
    (steps, deletions) = compare(wanted, snapshot.inventory)
    schemas = await plan_schemas(target, wanted)
    differences = Differences(steps + schemas.steps, deletions + schemas.deletions)
    plan = _draft(differences, await visible_mirrors(target), prune=prune)
    plan.warnings += (*snapshot.gaps, *schemas.warnings)
    plan.new_versions = schemas.new
    work = topic_work(plan)
    models = _models(plan)
    samples = {name: configs for name, configs in work.configs.items() if models[name] == name}
    for resource, error in await _refusals(
        target, plan, work._replace(configs=samples) if may_read_only else work
    ):
        if not (may_read_only and error.kind is FailureKind.DENIED):
            raise await _explained(target, error, resource)
    losses = await record_losses(target, ConfigScope.TOPIC, work.configs, models)
    plan.losses += losses.values()
    plan.obstacles += _obstacles(plan, {} if prune else losses, target.user_name)
    plan.warnings += _doubts(plan, work)
    plan.obstacles += _losses_without_units(plan, losses)
    if blocked := (await minimum_effects(target, ConfigScope.TOPIC, work.configs)).blocked:
        plan.obstacles.append(refusal_of_blocked(blocked.values()))
    lockout = await find_lockout(target, created=plan.acls(Action.CREATE), deleted=plan.acls(Action.DELETE))
    if lockout and lockout.is_certain:
        advice = "Allow the user `alter` on the cluster in the file, or log in as another user."
        plan.obstacles.append(OperationError(FailureKind.CONFLICT, lockout.reason, advice))
    elif lockout:
        plan.warnings.append(lockout.reason)
    if doomed := [step.resource.name for step in plan.of(Kind.TOPIC, Action.DELETE)]:
        plan.doomed_topics = await plan_topic_deletions(target, await fetch_topics(target, doomed))
        plan.warnings += (topic.table_warning for topic in plan.doomed_topics if topic.table_warning)
    return plan


def _draft(differences: Differences, mirrors: MirrorListing, *, prune: bool) -> ClusterPlan:
    steps, warnings = without_mirrored(differences.steps, mirrors)
    deletions, spared = without_mirrored(differences.deletions, mirrors)
    if not prune:
        return ClusterPlan(steps, deletions, warnings)
    plan = ClusterPlan(steps + deletions, [], warnings + spared)
    plan.obstacles += refused_deletions(plan.of(Kind.MIRROR, Action.DELETE), mirrors)
    return plan


def _models(plan: ClusterPlan) -> dict[str, str]:
    """For each altered topic, the first topic with the same values before and after the plan."""
    first: dict[object, str] = {}
    return {
        resource.name: first.setdefault((values, *resource.values.items()), resource.name)
        for _, resource, values in plan.of(Kind.TOPIC, Action.ALTER)
    }


async def plan_factor(target: Target, factor: int, topics: Sequence[str]) -> ReassignmentPlan:
    """The fewest moves that give the topics a replication factor."""
    return await plan_reassignment(target, PlacementGoal(replication_factor=factor), topics)


async def _refusals(
    target: Target, plan: ClusterPlan, work: TopicWork
) -> list[tuple[Resource, OperationError]]:
    """Let the cluster validate the plan. Adds the warnings of that validation to the plan."""
    by_topic = [
        await create_topics(target, work.new, validate_only=True),
        await send_configs(target, ConfigScope.TOPIC, work.configs, validate_only=True),
        await add_partitions(target, work.partitions, validate_only=True),
    ]
    refusals = [(work.resources[name], error) for errors in by_topic for name, error in errors.items()]
    for factor, names in (*work.more_replicas.items(), *work.fewer_replicas.items()):
        try:
            plan.warnings += (await plan_factor(target, factor, names)).warnings
        except OperationError as error:
            error.code = error.code or ErrorCode.INVALID_REPLICATION_FACTOR
            refusals.append((work.resources[names[0]], error))
    for step in (step for step in plan.steps if step.resource.kind in CONFIG_SCOPES):
        resource = step.resource
        try:
            checked = await plan_config_change(
                target, CONFIG_SCOPES[resource.kind], [resource.name], step.new_configs
            )
            plan.losses += checked.warnings
        except OperationError as error:
            refusals.append((resource, error))
    return sorted(refusals, key=lambda refused: refused[0].place)


def _key_at_fault(error: OperationError, resource: Resource) -> str:
    named = set(re.findall(r"[\w-]+(?:\.[\w-]+)*", error.reason))
    return _KEYS_OF_CODES.get(error.code) or next((key for key in resource.configs if key in named), "")


def located(error: OperationError, resource: Resource) -> OperationError:
    """The cluster's refusal of a resource, with the line of the value at fault, or else of the resource."""
    place = resource.places.get(_key_at_fault(error, resource), resource.place)
    reason = f"{'' if place == NOWHERE else f'{place}: '}{resource.label}: {error.reason}"
    advice = "Correct the file." if re.search("--(partitions|replication|force)", error.next_step) else ""
    near = re.match(r"Did you mean .*?\?", error.next_step)
    return OperationError(error.kind, reason, near[0] if near else advice or error.next_step, error.code)


async def _explained(target: Target, error: OperationError, resource: Resource) -> OperationError:
    """A refusal before any change. A refused value is a mistake in the file, and may be a misspelt key."""
    explained = located(error, resource)
    key = _key_at_fault(error, resource)
    if error.kind is FailureKind.REFUSED:
        explained.kind = FailureKind.INVALID
    if resource.kind is Kind.TOPIC and error.code is ErrorCode.INVALID_CONFIG:
        with suppress(OperationError):
            samples = sorted({resource.name, *(topic.name for topic in (await fetch_topics(target))[:3])})
            for known in (
                sample.values() for sample in (await topic_values(target, samples, ())).resources[:1]
            ):
                explained.next_step = (key not in known and suggestion(key, known)) or explained.next_step
    return explained


def _obstacles(
    plan: ClusterPlan, unasked_losses: Mapping[str, str], login: str | None
) -> Iterator[OperationError]:
    for step in plan.of(Kind.TOPIC, Action.ALTER):
        topic = step.resource
        if (counts := step.count_change(PARTITIONS)) and counts[1] < counts[0]:
            reason = f"the partitions of {topic.name} cannot go from {counts[0]} to {counts[1]}"
            yield topic.places[PARTITIONS].mistake(
                reason, "For fewer partitions, create a new topic and fill it with `kraft replay`."
            )
        dropped = [
            key for key, value in step.new_configs.items() if value is None and key in CLEANUP_DEFAULTS
        ]
        if dropped and topic.name in unasked_losses:
            reason = f"topic {topic.name} would lose records, because the file lacks its {dropped[0]}"
            yield topic.place.mistake(reason, "Add the setting, or pass --prune.")
    for step in plan.of(Kind.USER, Action.DELETE):
        if step.resource.name == login:
            reason = f"the plan deletes a password of {login}, the user that this command is logged in as"
            yield OperationError(FailureKind.CONFLICT, reason, "Add the user to the file, or to `ignore`.")


def _tiny_values_of(step: Step, find: Callable[[Mapping[str, str | None]], list[str]]) -> Iterator[str]:
    for key, value in step.new_configs.items():
        for doubt in find({key: value and format_config_value(key, value)}):
            yield f"{step.resource.places[key]}: {doubt}"


def _losses_without_units(plan: ClusterPlan, losses: Mapping[str, str]) -> Iterator[OperationError]:
    for step in plan.of(Kind.TOPIC, Action.ALTER):
        if step.resource.name in losses:
            yield from map(invalid, _tiny_values_of(step, tiny_limits))


def _doubts(plan: ClusterPlan, work: TopicWork) -> Iterator[str]:
    for step in plan.of(Kind.TOPIC, Action.CREATE, Action.ALTER):
        yield from _tiny_values_of(step, tiny_values)
    if work.partitions:
        yield "with more partitions, new records of a key may go to another partition"
