"""Shows and steers the autopilot, and drains brokers."""

import asyncio
from collections.abc import Callable
from typing import Final

from kafkawire.private.autopilot import (
    DESCRIBE_AUTOPILOT,
    DRAIN_BROKER,
    PAUSE_AUTOPILOT,
    RELEASE_TOPIC,
    AutopilotStatus,
    DrainChoice,
    PauseChoice,
    PilotedNode,
    TopicChoice,
)
from kafkawire.private.call import Nothing
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import FAILURES, FailureKind, OperationError
from kraft.admin.operations.private_calls import ask_private
from kraft.admin.operations.requests import retry_while_unavailable
from kraft.admin.operations.target import Target

POLL_INTERVAL: Final = 0.5
STUCK_POLLS: Final = 10
"""Polls in a row that show an obstacle and no work, after which the wait for a drain ends."""
_SUBJECT: Final = "autopilot"
_BY_HAND: Final = "Move replicas with `kraft reassign plan`."


async def describe_autopilot(target: Target) -> AutopilotStatus:
    """The autopilot's work, its reasons, and its next steps. Waits out the election of a controller."""

    async def ask() -> AutopilotStatus:
        return await ask_private(target, DESCRIBE_AUTOPILOT, Nothing(), subject=_SUBJECT, otherwise=_BY_HAND)

    try:
        return await retry_while_unavailable(target, ask)
    except OperationError as error:
        if error.kind is FailureKind.UNAVAILABLE:
            error.next_step = "Start a majority of the controllers, and see `kraft cluster`."
        raise


async def is_autopilot_on(target: Target) -> bool:
    """Whether the autopilot looks after the cluster, even if paused. False if the cluster does not tell."""
    try:
        status = await ask_private(target, DESCRIBE_AUTOPILOT, Nothing(), subject=_SUBJECT)
    except FAILURES:
        return False
    return status.state != "off"


async def pause_autopilot(target: Target, *, paused: bool) -> None:
    """Pause or resume. Running moves go on during a pause."""
    await ask_private(target, PAUSE_AUTOPILOT, PauseChoice(paused), subject=_SUBJECT, otherwise=_BY_HAND)


async def release_topic(target: Target, topic: str) -> None:
    """Let the autopilot move the topic's replicas that a user has placed."""
    await ask_private(target, RELEASE_TOPIC, TopicChoice(topic), subject=_SUBJECT, otherwise=_BY_HAND)


async def set_drain(target: Target, choice: DrainChoice) -> None:
    """Begin or undo a drain. The cluster carries the drain out by itself."""
    by_hand = shell_safe(t"Move the replicas with `kraft reassign plan --drain {choice.broker_id}`.")
    await ask_private(target, DRAIN_BROKER, choice, subject=_SUBJECT, otherwise=by_hand)


def node_of(status: AutopilotStatus, node_id: int) -> PilotedNode:
    """A node of the status. A broker that is unregistered and empty is no longer listed."""
    gone = PilotedNode(
        node_id=node_id,
        state="drained",
        vote="none",
        rack=None,
        replicas=0,
        leaders=0,
        bytes=0,
        disk_used=None,
    )
    return next((node for node in status.nodes if node.node_id == node_id), gone)


async def follow_drain(
    target: Target, broker_id: int, on_progress: Callable[[PilotedNode], None]
) -> PilotedNode:
    """Wait until the broker is empty. Raises OperationError(CONFLICT) if the drain is stuck or undone."""
    stuck = 0
    while True:
        status = await describe_autopilot(target)
        node = node_of(status, broker_id)
        on_progress(node)
        if node.state == "drained":
            return node
        if node.state != "draining":
            raise OperationError(FailureKind.CONFLICT, "another client has undone the drain")
        reason = _why_stuck(status, broker_id)
        stuck = 0 if reason is None else stuck + 1
        if reason is not None and (status.is_paused or stuck == STUCK_POLLS):
            raise OperationError(FailureKind.CONFLICT, "the drain is blocked", reason)
        await asyncio.sleep(POLL_INTERVAL)


def _why_stuck(status: AutopilotStatus, broker_id: int) -> str | None:
    if status.is_paused:
        return "The autopilot is paused. Run `kraft autopilot resume`."
    if any(broker_id in move.before for move in (*status.running, *status.planned)):
        return None
    obstacles = [obstacle.text for obstacle in status.obstacles if obstacle.node_id == broker_id]
    is_held = status.state == "waiting" and not status.waits and not status.obstacles
    return " ".join(obstacles) or (status.summary if is_held else None)
