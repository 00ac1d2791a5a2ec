"""Routes for the whole cluster: its picture, the doctor's findings, and configs."""

from typing import Annotated

import msgspec
from msgspec.structs import asdict, replace

from kafkawire.access.acls import AclOperation
from kraft.admin.console.api.advice import without_flags
from kraft.admin.console.api.call import ApiCall, PlanPreview
from kraft.admin.console.api.route import Index, ResourceName, RouteArguments, ShortText
from kraft.admin.console.handover import ELECTIONS_HEADER, RememberedElection
from kraft.admin.console.permissions import EVERY, ResourceAction
from kraft.admin.console.routes.sampled import SampleChoice, SampleTimes, sample_times, visible_gaps
from kraft.admin.operations.configs.changes import ConfigPlan, apply_config_change, plan_config_change
from kraft.admin.operations.configs.comparison import ConfigComparison, compare_configs
from kraft.admin.operations.configs.reading import ConfigScope, ResourceConfigs, describe_configs
from kraft.admin.operations.doctor.examination import DoctorReport, examine_cluster
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.target import Target
from kraft.admin.operations.watching.timeline import ClusterEvent, ElectedPartition, leader_event
from kraft.admin.operations.watching.watcher import ClusterView


class ClusterPage(ClusterView, frozen=True):
    """The latest state of the cluster, and its time series, oldest first.

    With an `error`, the state is that of `time_ms`. Rates are from `measured_ms`.
    """

    times: SampleTimes


class _Compared(RouteArguments, frozen=True):
    type: ConfigScope = ConfigScope.BROKER
    name: Annotated[tuple[ResourceName, ...], msgspec.Meta(max_length=100)] = ()


class _Configured(RouteArguments, frozen=True):
    type: ConfigScope
    name: ResourceName


class _ConfigChange(RouteArguments, frozen=True):
    broker: Index | None = None
    set: Annotated[dict[ShortText, ShortText], msgspec.Meta(max_length=100)] = msgspec.field(
        default_factory=dict
    )
    unset: Annotated[tuple[ShortText, ...], msgspec.Meta(max_length=100)] = ()


async def get_cluster(call: ApiCall, given: SampleChoice) -> ClusterPage:
    """Show nodes, lagging replicas, rates and elections.

    A node also shows the elections from before the first request.
    """
    sampled = await call.console.sampling.view(fresh=given.fresh)
    view = ClusterPage(**asdict(sampled), times=sample_times(sampled))
    view = replace(view, gaps=visible_gaps(call, view.gaps), error=view.error and without_flags(view.error))
    if not call.console.options.is_behind_node:
        return view
    remembered = msgspec.json.decode(call.headers[ELECTIONS_HEADER], type=list[RememberedElection])
    if call.console.options.login:
        remembered = _visible(remembered, view, call)
    events = [*map(_event, remembered), *(event for event in view.events if not _is_remembered(event))]
    return replace(view, events=tuple(sorted(events, key=lambda event: event.time_ms)))


def _visible(
    elections: list[RememberedElection], view: ClusterView, call: ApiCall
) -> list[RememberedElection]:
    """The node's memory, reduced to what the brokers show to this user."""
    topics = {topic.name for topic in call.console.sampling.watcher.topics.topics}
    sees_quorum = view.overview.quorum is not None or view.overview.outdated
    visible = []
    for election in elections:
        named = tuple(partition for partition in election.partitions if partition[0] in topics)
        if named or (sees_quorum and not election.partitions):
            count = election.count if sees_quorum else len(named)
            visible.append(replace(election, partitions=named, count=count))
    return visible


def _is_remembered(event: ClusterEvent) -> bool:
    """Whether a node remembers such events. Only the watcher records the quorum's loss and return."""
    is_succession = -1 not in (event.node_id, event.previous) and event.node_id != event.previous
    return event.kind == "leader" or (event.kind == "controller" and is_succession)


def _event(election: RememberedElection) -> ClusterEvent:
    if election.partitions:
        named = [ElectedPartition(*partition) for partition in election.partitions]
        return leader_event(election.time_ms, election.previous, election.leader, named, election.count)
    text = f"controller {election.leader} is active after controller {election.previous}"
    return ClusterEvent(election.time_ms, "controller", text, False, election.leader, election.previous)


async def get_doctor(call: ApiCall) -> DoctorReport:
    """Examine the cluster, and give each finding with its next step."""
    sampling = call.console.sampling
    with call.console.examinations:
        history = sampling.watcher.stalls if sampling.is_running else None
        return await examine_cluster(call.target, history=history)


async def get_config_differences(call: ApiCall, given: _Compared) -> ConfigComparison:
    """List the keys that differ from the default, or between resources.

    Without `name`, all resources of the type are compared. Needs DESCRIBE_CONFIGS on each topic or group, or
    on the cluster for other types. Sensitive values are null.
    """
    for name in given.name or [EVERY]:
        call.require(_describing(given.type, name))
    with call.console.examinations:
        return await compare_configs(call.target, given.type, given.name or None)


async def get_configs(call: ApiCall, given: _Configured) -> ResourceConfigs:
    """List all keys of one resource, with their documentation.

    Needs DESCRIBE_CONFIGS on the topic or group, or on the cluster for other types.
    Sensitive values are null.
    """
    call.require(_describing(given.type, given.name))
    return (await describe_configs(call.target, given.type, [given.name], documented=True)).resources[0]


async def preview_config_change(call: ApiCall, given: _ConfigChange) -> PlanPreview[ConfigPlan]:
    """Preview other settings of all brokers, or of one `broker`. Sensitive values are hidden."""
    if not given.set and not given.unset:
        raise invalid("no setting was given", "Give `set` or `unset`.")
    values = {**dict.fromkeys(given.unset), **given.set}
    if given.broker is None:
        plan = await plan_config_change(call.target, ConfigScope.CLUSTER, [""], values)
    else:
        plan = await plan_config_change(call.target, ConfigScope.BROKER, [str(given.broker)], values)

    async def apply(target: Target, shown: ConfigPlan) -> ConfigPlan:
        await apply_config_change(target, plan)
        return shown

    return call.preview(plan.redacted(), apply)


def _describing(scope: ConfigScope, name: str) -> ResourceAction:
    match scope:
        case ConfigScope.TOPIC:
            return ResourceAction(AclOperation.DESCRIBE_CONFIGS, "TOPIC", name)
        case ConfigScope.GROUP:
            return ResourceAction(AclOperation.DESCRIBE_CONFIGS, "GROUP", name)
    return ResourceAction(AclOperation.DESCRIBE_CONFIGS, "CLUSTER")
