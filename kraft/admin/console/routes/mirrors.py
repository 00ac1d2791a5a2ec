"""Routes that show, pause and resume mirrors. No route takes a source, so no caller chooses an address."""

from msgspec.structs import replace

from kafkawire.private.autopilot import PauseChoice
from kraft.admin.console.api.call import ApiCall
from kraft.admin.console.api.route import ProtectedName, ResourceName, RouteArguments
from kraft.admin.operations.mirrors.changes import set_paused
from kraft.admin.operations.mirrors.status import MirrorList, MirrorStatus, describe_mirror, list_mirrors


class _OneMirror(RouteArguments, frozen=True):
    mirror: ResourceName


class _MirrorPause(_OneMirror, frozen=True):
    is_paused: bool
    confirm: ProtectedName | None = None


async def get_mirrors(call: ApiCall) -> MirrorList:
    """List the mirrors with their lag, topics, groups and problems, but without partitions."""
    listed = await list_mirrors(call.target)
    brief = (
        replace(mirror, topics=tuple(replace(topic, partitions=()) for topic in mirror.topics))
        for mirror in listed.mirrors
    )
    return replace(listed, mirrors=tuple(brief))


async def get_mirror(call: ApiCall, given: _OneMirror) -> MirrorStatus:
    """Show a mirror with the lag of each partition."""
    return await describe_mirror(call.target, given.mirror)


async def post_mirror_pause(call: ApiCall, given: _MirrorPause) -> PauseChoice:
    """Pause or resume a mirror."""
    call.require_name(given.confirm)
    await set_paused(call.target, given.mirror, is_paused=given.is_paused)
    return PauseChoice(given.is_paused)
