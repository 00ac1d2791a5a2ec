"""Carries out a plan. Deletions come last, and among them the ACLs, whose loss may lock the caller out."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from kafkawire.private.mirrors import MirrorSource
from kraft.admin.operations.access import acls, quotas, users
from kraft.admin.operations.as_code.comparison import Action, Step
from kraft.admin.operations.as_code.mirror_entries import mirror_settings
from kraft.admin.operations.as_code.planning import ClusterPlan, TopicWork, located, plan_factor, topic_work
from kraft.admin.operations.as_code.resources import CONFIG_SCOPES, Kind
from kraft.admin.operations.as_code.schema_planning import NewVersion
from kraft.admin.operations.as_code.staleness import require_planned_values
from kraft.admin.operations.cluster.partitions import decision_batches
from kraft.admin.operations.configs.changes import alter_configs
from kraft.admin.operations.configs.reading import ConfigScope
from kraft.admin.operations.errors import FailureKind, OperationError, translated
from kraft.admin.operations.mirrors.changes import delete_mirror, put_mirror
from kraft.admin.operations.reassignment.status import PartitionMove
from kraft.admin.operations.schemas.changes import SubjectDeletion, apply_subject_deletion
from kraft.admin.operations.schemas.names import referenced_subject
from kraft.admin.operations.schemas.settings import store_settings
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.batches import add_partitions, create_topics
from kraft.admin.operations.topics.lookup import wait_for_topic
from kraft.admin.operations.topics.mirrored import visible_mirrors
from kraft.admin.operations.topics.removal import apply_topic_deletion


class Caller(NamedTuple):
    """The caller's part: `passwords` by user, carrying out moves, and noting the steps that are `done`.

    `sources` has the source of each mirror that is new, or that gets a new address.
    """

    passwords: Mapping[str, str]
    move: Callable[[Sequence[PartitionMove]], Awaitable[None]]
    done: Callable[[Action, Kind, int], None]
    sources: Mapping[str, MirrorSource] = {}


async def apply_plan(target: Target, plan: ClusterPlan, caller: Caller) -> None:
    """Take the steps, and wait until the brokers show them. After a failure, a new plan has the rest."""
    for obstacle in plan.obstacles:
        raise obstacle
    await require_planned_values(target, plan)
    await _take_each(target, plan, CONFIG_SCOPES, (Action.ALTER,), caller)
    await _change_topics(target, topic_work(plan), caller)
    await _change_subjects(target, plan, caller)
    await _take_each(target, plan, (Kind.USER, Kind.QUOTA), (Action.CREATE, Action.ALTER), caller)
    for batch in decision_batches(plan.acls(Action.CREATE)):
        await acls.create_acls(target, batch)
        caller.done(Action.CREATE, Kind.ACL, len(batch))
    await _take_each(target, plan, (Kind.MIRROR,), tuple(Action), caller)
    for topic in plan.doomed_topics:
        await apply_topic_deletion(target, topic)
        caller.done(Action.DELETE, Kind.TOPIC, 1)
    await _take_each(
        target, plan, (Kind.SUBJECT, *CONFIG_SCOPES, Kind.QUOTA, Kind.USER), (Action.DELETE,), caller
    )
    for batch in decision_batches(plan.acls(Action.DELETE)):
        await acls.apply_acl_deletion(target, batch)
        caller.done(Action.DELETE, Kind.ACL, len(batch))


async def _change_topics(target: Target, work: TopicWork, caller: Caller) -> None:
    """Replicas are added before the configs change, and removed afterwards, so min.insync.replicas holds."""
    failures = await create_topics(target, work.new, validate_only=False)
    if created := [topic.name for topic in work.new if topic.name not in failures]:
        caller.done(Action.CREATE, Kind.TOPIC, len(created))
        await wait_for_topic(target, created[-1], lambda topic: topic is not None)
    _raise_first(failures, work)
    for factor, names in work.more_replicas.items():
        await caller.move((await plan_factor(target, factor, names)).moves)
    await alter_configs(target, ConfigScope.TOPIC, work.configs)
    _raise_first(await add_partitions(target, work.partitions, validate_only=False), work)
    if work.partitions:
        *_, (last, count) = work.partitions.items()
        await wait_for_topic(target, last, lambda topic: topic is None or len(topic.partitions) >= count)
    for factor, names in work.fewer_replicas.items():
        await caller.move((await plan_factor(target, factor, names)).moves)
    if altered := len(work.resources) - len(work.new):
        caller.done(Action.ALTER, Kind.TOPIC, altered)


async def _change_subjects(target: Target, plan: ClusterPlan, caller: Caller) -> None:
    """Configs come first, since the new versions were checked under them."""
    steps = {
        subject_step.resource.name: subject_step
        for subject_step in plan.of(Kind.SUBJECT, Action.CREATE, Action.ALTER)
    }
    last_versions = {version.subject: version for version in plan.new_versions}
    numbers: dict[tuple[str, int], int] = {}
    unconfigured = set()
    try:
        for name, step in steps.items():
            if step.new_configs.keys() & step.resource.values:
                try:
                    await store_settings(target, name, step.resource.values)
                except OperationError as error:  # some registries configure only existing subjects
                    if error.kind is not FailureKind.NOT_FOUND or step.action is not Action.CREATE:
                        raise
                    unconfigured.add(name)
            if name not in last_versions:
                caller.done(step.action, Kind.SUBJECT, 1)
        for new in plan.new_versions:
            step = steps[new.subject]
            numbers[new.subject, new.number] = await _register(target, new, numbers)
            if new.subject in unconfigured:
                await store_settings(target, new.subject, step.resource.values)
            if new is last_versions[new.subject]:
                caller.done(step.action, Kind.SUBJECT, 1)
    except OperationError as error:
        raise located(error, step.resource) from None


async def _register(target: Target, new: NewVersion, numbers: Mapping[tuple[str, int], int]) -> int:
    """Register a version, and return its number. `numbers` has the real number for each expected number."""
    target.require_unlocked()
    references = tuple(
        replace(
            reference,
            version=numbers.get(
                (referenced_subject(new.subject, reference), reference.version), reference.version
            ),
        )
        for reference in new.schema.references or ()
    )
    schema = replace(new.schema, references=references or None)
    with translated():
        await target.registry.register(new.subject, schema)
        return (await target.registry.look_up(new.subject, schema)).version


def _raise_first(failures: Mapping[str, OperationError], work: TopicWork) -> None:
    for name, error in failures.items():
        raise located(error, work.resources[name])


async def _take_each(
    target: Target, plan: ClusterPlan, kinds: Iterable[Kind], actions: Sequence[Action], caller: Caller
) -> None:
    for step in (step for kind in kinds for step in plan.of(kind, *actions)):
        try:
            await _take(target, step, caller)
        except OperationError as error:
            raise located(error, step.resource) from None
        caller.done(step.action, step.resource.kind, 1)


async def _change_mirror(target: Target, step: Step, source: MirrorSource | None) -> None:
    """A paused mirror stays paused."""
    name = step.resource.name
    if step.action is Action.DELETE:
        await delete_mirror(target, name)
        return
    paused = {mirror.name for mirror in (await visible_mirrors(target)).mirrors if mirror.settings.is_paused}
    settings = mirror_settings(step.resource.values, is_paused=name in paused)
    await put_mirror(target, name, settings, source)


async def _take(target: Target, step: Step, caller: Caller) -> None:
    resource = step.resource
    if resource.kind in CONFIG_SCOPES:
        await alter_configs(target, CONFIG_SCOPES[resource.kind], {resource.name: step.new_configs})
    elif resource.kind is Kind.SUBJECT:
        await apply_subject_deletion(target, SubjectDeletion(resource.name, (), is_whole=True))
    elif resource.kind is Kind.MIRROR:
        await _change_mirror(target, step, caller.sources.get(resource.name))
    elif isinstance(resource.subject, quotas.QuotaHolder):
        limits = {value.key: float(value.after or value.before or 0) for value in step.values}
        change = quotas.apply_quota_deletion if step.action is Action.DELETE else quotas.set_quotas
        await change(target, quotas.ClientQuotas(resource.subject, limits))
    else:
        rounds = {value.key: value.after or value.before for value in step.values} or {
            users.DEFAULT_MECHANISM: None
        }
        for mechanism, text in rounds.items():
            credential = users.UserCredential(resource.name, mechanism, int(text or users.ITERATIONS[0]))
            if step.action is Action.DELETE:
                await users.delete_credential(target, credential)
            else:
                await users.set_credential(target, credential, caller.passwords[resource.name])
