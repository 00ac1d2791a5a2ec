"""Collects the autopilot's state and actions."""

from kraft.server.controller.quorum_member import QuorumMember
from kraft.server.metrics.catalogue import AutopilotMetrics
from kraft.server.metrics.exposition import Exposition
from metadata.autopilot.settings import is_enabled, is_true
from metadata.configs.autopilot_keys import PAUSED
from metadata.image import EMPTY_IMAGE
from metadata.records import MoveReason


async def collect_autopilot(member: QuorumMember, out: Exposition) -> None:
    """Add the series of one controller."""
    image = member.service.image if member.service.active else EMPTY_IMAGE
    rounds = member.autopilot.rounds
    out.add(AutopilotMetrics.ENABLED, is_enabled(image))
    out.add(AutopilotMetrics.PAUSED, is_true(image, PAUSED))
    out.add(AutopilotMetrics.OUTAGE, rounds is not None and bool(rounds.plan.outage))
    out.add(AutopilotMetrics.OBSTACLES, 0 if rounds is None else len(rounds.plan.obstacles))
    out.add(AutopilotMetrics.MOVES, len(image.autopilot.moves))
    out.add(AutopilotMetrics.RATE, image.autopilot.rate)
    out.add(AutopilotMetrics.DRAINS, len(image.autopilot.drains))
    for reason in ("vote", *(reason.value for reason in MoveReason)):
        out.add(AutopilotMetrics.ACTIONS, member.autopilot.begun[reason], reason)
