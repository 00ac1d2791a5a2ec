"""Describes the autopilot's work for operators: what it does, why, and what it would do next."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, Literal

from msgspec.structs import replace

from kafkawire.private.autopilot import (
    AutopilotState,
    AutopilotStatus,
    Hindrance,
    PilotedMove,
    PilotedNode,
    PilotedNodeState,
)
from kafkawire.steps import Steps
from metadata.autopilot.census import Census, Totals
from metadata.autopilot.decide import Plan, decide, unsettled_brokers
from metadata.autopilot.settings import is_true
from metadata.autopilot.situation import Situation
from metadata.autopilot.survey import Entry, Load, ReplicaCounts
from metadata.configs.autopilot_keys import ENABLE
from metadata.controller.commands.autopilot_commands import Move
from metadata.controller.partitions.replica_moves import assignment_of
from metadata.levels import Level, allows
from metadata.records import MoveReason

_WHY: Final = {
    MoveReason.REPLACE: "the replica on broker {old} is lost",
    MoveReason.DRAIN: "broker {old} is drained",
    MoveReason.GROW: "the topic grows to three replicas",
    MoveReason.DISK: "the disks of broker {old} are nearly full",
    MoveReason.RACKS: "broker {new} is in another rack",
    MoveReason.BALANCE: "broker {new} holds less than broker {old}",
    MoveReason.LEADERS: "broker {new} leads less than broker {old}",
}
_SHOWN_NAMES: Final = 3


def why(move: Move) -> str:
    """The reason of a move, as a clause."""
    old = next((broker_id for broker_id in move.before if broker_id not in move.target), move.before[0])
    new = next((broker_id for broker_id in move.target if broker_id not in move.before), move.target[0])
    return _WHY[move.reason].format(old=old, new=new)


def running_move(survey: ReplicaCounts, entry: Entry) -> Move:
    """The move that one of `ReplicaCounts.running` makes."""
    topic = entry.topic
    sets = assignment_of(entry.image)
    reason = survey.own_moves[topic.topic_id, entry.number]
    epoch = entry.image.partition_epoch
    return Move(
        topic=topic.name,
        topic_id=topic.topic_id,
        partition=entry.number,
        partition_epoch=epoch,
        before=sets.original,
        target=sets.target,
        reason=reason,
        size=entry.size,
    )


def some_of(names: Sequence[object]) -> str:
    """The first names, and the number of the others."""
    others = len(names) - _SHOWN_NAMES
    return ", ".join(map(str, names[:_SHOWN_NAMES])) + (f" and {others:,} more" if others > 0 else "")


def describe(
    situation: Situation,
    down_for: Mapping[int, float],
    controller_id: int,
    silent_for: Mapping[int, float],
    census: Census | None = None,
) -> Steps[AutopilotStatus]:
    """Decide as if nothing had to be waited for, and describe the result.

    `down_for` has the seconds of brokers, and `silent_for` those of controllers.
    """
    plan, survey = yield from decide(_without_waits(situation), census)
    running = []
    planned = []
    for entry in survey.running:
        running.append(_shown(running_move(survey, entry), situation, survey, entry))
        yield
    for move in plan.moves:
        planned.append(_shown(move, situation, survey, None))
        yield
    nodes = yield from _nodes(situation, survey)
    waits = (
        tuple(_waits(situation, survey, down_for, silent_for))
        if situation.settings.is_enabled and not plan.outage
        else ()
    )
    state, summary = _summary(situation, plan, survey, waits)
    return AutopilotStatus(
        state=state,
        summary=summary,
        controller_id=controller_id,
        is_paused=situation.settings.is_paused,
        bytes_per_second=survey.image.autopilot.rate or situation.settings.rate,
        nodes=nodes,
        running=tuple(running),
        planned=tuple(planned),
        steps=tuple(_steps(plan)),
        waits=waits,
        obstacles=tuple(
            Hindrance(obstacle.sentence, obstacle.node_id if obstacle.node_id >= 0 else None)
            for obstacle in plan.obstacles
        ),
    )


def _without_waits(situation: Situation) -> Situation:
    active = frozenset(broker.broker_id for broker in situation.view.image.active_brokers())
    learners = situation.roster.learners if situation.roster else ()
    ready = frozenset(learner.node_id for learner in learners if learner.is_caught_up)
    # With the autopilot off, a drain is all that happens. Without a drain, the plan is a trial run.
    is_enabled = situation.settings.is_enabled or not situation.view.image.autopilot.drains
    return replace(
        situation,
        settings=replace(situation.settings, is_enabled=is_enabled, is_paused=False),
        standing=replace(situation.standing, settled=active, steady_learners=ready),
        sizes={broker_id: situation.sizes.get(broker_id, {}) for broker_id in situation.view.image.brokers},
        looks_ahead=True,
    )


def _summary(
    situation: Situation, plan: Plan, survey: ReplicaCounts, waits: Sequence[str]
) -> tuple[AutopilotState, str]:
    settings = situation.settings
    image = survey.image
    if not allows(image, Level.SELF_MANAGEMENT):
        state: AutopilotState = "waiting" if is_true(image, ENABLE) else "off"
        return (
            state,
            "The autopilot needs cluster.version 5. Upgrade all nodes, then run `kraft features upgrade`.",
        )
    if settings.is_paused:
        return (
            "paused",
            "Running moves will finish, and no new ones start. `kraft autopilot resume` ends the pause.",
        )
    if plan.outage and (settings.is_enabled or image.autopilot.drains):
        return "waiting", (
            f"Nodes {some_of(plan.outage)} are down at once, so the autopilot does nothing. "
            "Start them, or decommission one with `kraft brokers drain`."
        )
    if not settings.is_enabled:
        return (
            "off",
            "It only carries out drains, and lets new topics grow. "
            "Switch it on: `kraft configs set --cluster autopilot.enable=true`.",
        )
    if survey.running or plan.acts:
        return "working", "The autopilot is changing the cluster."
    if waits or plan.obstacles:
        return "waiting", "The autopilot has done what it can for now."
    return "resting", "Voters, replicas and leaders are where they belong."


def _waits(
    situation: Situation,
    survey: ReplicaCounts,
    down_for: Mapping[int, float],
    silent_for: Mapping[int, float],
) -> Iterator[str]:
    replace_after = situation.settings.replace_after
    standing = situation.standing
    for broker_id in unsettled_brokers(survey):
        left = _duration(replace_after - down_for.get(broker_id, 0.0))
        yield f"Broker {broker_id} is down. Balancing waits, and its replicas are replaced in {left}."
    for broker_id, load in survey.loads.items():
        has_failed = (
            survey.image.brokers[broker_id].offline_log_dirs and broker_id not in standing.lost_directories
        )
        if has_failed and load.before.offline:
            yield (
                f"Broker {broker_id} has a failed log directory. "
                f"Its replicas there are replaced {_duration(replace_after)} after the failure."
            )
    if situation.roster:
        for voter in situation.roster.voters:
            if not voter.is_alive and voter.node_id not in standing.lost_controllers:
                left = _duration(replace_after - silent_for.get(voter.node_id, voter.silent_for))
                yield f"Controller {voter.node_id} is not responding. It is replaced as a voter in {left}."
    topics = (survey.image.topics.by_id.get(lowered.topic_id) for lowered in survey.image.autopilot.lowered)
    if names := some_of([topic.name for topic in topics if topic is not None]):
        yield f"min.insync.replicas is lowered for {names}, while new replicas catch up."


def _duration(seconds: float) -> str:
    return f"{max(1, round(seconds))} s" if seconds < 120 else f"{round(seconds / 60):,} min"


def _steps(plan: Plan) -> Iterator[str]:
    if (vote := plan.vote) is not None:
        yield f"Make node {vote.node_id} a {'voter' if vote.promotes else 'learner'}: {vote.reason}."
    if plan.withdrawals:
        names = [f"{move.topic}-{move.partition}" for move in plan.withdrawals]
        yield f"Abandon the new replicas of {some_of(names)}."
    if rising := [topic.name for topic in plan.grown if not topic.min_isr_may_fall]:
        yield f"Ensure min.insync.replicas=2 for {some_of(rising)}."
    if falling := [topic.name for topic in plan.grown if topic.min_isr_may_fall]:
        yield f"Lower the default of min.insync.replicas to 1 for {some_of(falling)}."


def _shown(move: Move, situation: Situation, survey: ReplicaCounts, entry: Entry | None) -> PilotedMove:
    added = [broker_id for broker_id in move.target if broker_id not in move.before]
    copied = (
        0 if entry is None else sum(min(move.size, survey.size_on(broker_id, entry)) for broker_id in added)
    )
    to_copy = move.size * len(added)
    partition = survey.image.topics.partition(move.topic_id.bytes, move.partition)
    is_size_known = not added or (partition is not None and partition.leader in situation.sizes)
    return PilotedMove(
        topic=move.topic,
        partition=move.partition,
        before=move.before,
        after=move.target,
        reason=move.reason.value,
        why=why(move),
        to_copy=to_copy,
        copied=copied,
        is_size_known=is_size_known,
    )


def _nodes(situation: Situation, survey: ReplicaCounts) -> Steps[tuple[PilotedNode, ...]]:
    """The nodes as they are now. The survey's own counts are those after the plan."""
    image = survey.image
    roster = situation.roster
    voters = {voter.node_id: voter for voter in (roster.voters if roster else ())}
    learners = {learner.node_id: learner for learner in (roster.learners if roster else ())}
    nodes = []
    totals = survey.census.totals
    for node_id in sorted({*image.brokers, *filter(image.topics.has, totals), *voters, *learners}):
        load = image.topics.load_of(node_id)
        broker = image.brokers.get(node_id)
        controller = voters.get(node_id) or learners.get(node_id)
        is_up = broker.active if broker else controller is not None and controller.is_alive
        state = _state(situation, node_id, is_up=is_up, has_duties=load.replicas > 0 or node_id in voters)
        disks = Load(broker, situation.disks.get(node_id, ())) if broker else None
        used = round(disks.used_share(), 3) if disks and disks.capacity else None
        vote: Literal["voter", "learner", "none"]
        if node_id in voters:
            vote = "voter"
        elif node_id in learners:
            vote = "learner"
        else:
            vote = "none"
        nodes.append(
            PilotedNode(
                node_id=node_id,
                state=state,
                vote=vote,
                rack=broker.rack if broker else None,
                replicas=load.replicas,
                leaders=load.leaders,
                bytes=totals.get(node_id, Totals()).stored_bytes,
                disk_used=used,
                is_size_known=node_id in situation.sizes or not load.replicas,
            )
        )
        yield
    return tuple(nodes)


def _state(situation: Situation, node_id: int, *, is_up: bool, has_duties: bool) -> PilotedNodeState:
    image = situation.view.image
    standing = situation.standing
    if image.autopilot.drain_of(node_id) is not None:
        return "draining" if has_duties else "drained"
    if is_up:
        return "up"
    is_lost = (
        node_id in standing.lost
        or node_id in standing.lost_controllers
        or node_id in image.unregistered_brokers
    )
    return "lost" if is_lost else "down"
