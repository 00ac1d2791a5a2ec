"""Routes for the autopilot."""

from kafkawire.private.autopilot import AutopilotStatus, PauseChoice
from kraft.admin.console.api.call import ApiCall
from kraft.admin.console.api.route import ProtectedName, RouteArguments
from kraft.admin.operations.cluster.autopilot import describe_autopilot, pause_autopilot


class _Pause(RouteArguments, frozen=True):
    is_paused: bool
    confirm: ProtectedName | None = None


async def get_autopilot(call: ApiCall) -> AutopilotStatus:
    """Show what the autopilot does, why, and what it would do next."""
    return await describe_autopilot(call.target)


async def post_pause(call: ApiCall, given: _Pause) -> PauseChoice:
    """Pause or resume the autopilot."""
    call.require_name(given.confirm)
    await pause_autopilot(call.target, paused=given.is_paused)
    return PauseChoice(given.is_paused)
