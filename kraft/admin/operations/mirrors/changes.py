"""Creates, changes and deletes mirrors. Each function raises OperationError."""

from msgspec.structs import replace

from kafkawire.private.mirrors import (
    DELETE_MIRROR,
    PUT_MIRROR,
    MirrorListing,
    MirrorPlan,
    MirrorSettings,
    MirrorSource,
    MirrorState,
    PutMirror,
)
from kafkawire.private.registry import RegistryRequest
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import FailureKind, OperationError, translated
from kraft.admin.operations.mirrors.calls import ask, wait_until_listed
from kraft.admin.operations.mirrors.status import find_mirror, read_listing
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.sdk.schemas.cluster_transport import ask_registry
from kraft.sdk.schemas.errors import NoRegistryError


async def put_mirror(
    target: Target,
    name: str,
    settings: MirrorSettings,
    source: MirrorSource | None = None,
    *,
    validate_only: bool = False,
) -> MirrorPlan:
    """Create a mirror, or replace its settings. Returns when every broker has the settings."""

    def shows(listing: MirrorListing) -> bool:
        return any((mirror.name, mirror.settings) == (name, settings) for mirror in listing.mirrors)

    if settings.schemas or settings.schemas_topic:
        await _require_own_registry(target)
    plan = await ask(target, PUT_MIRROR, PutMirror(name, settings, source, validate_only))
    if not validate_only:
        await wait_until_listed(target, shows, f"mirror {name!r}")
    return plan


async def _require_own_registry(target: Target) -> None:
    """An older node would drop the settings that it does not know, and store the rest of the mirror."""
    with translated():
        try:
            await ask_registry(target.cluster, RegistryRequest("GET", "/"))
        except NoRegistryError:
            reason = "a mirror of schemas needs kraft-node 0.9.0 on the destination cluster"
            advice = "Upgrade all nodes, then run `kraft features upgrade`."
            raise OperationError(FailureKind.UNSUPPORTED, reason, advice) from None


async def set_paused(target: Target, name: str, *, is_paused: bool) -> bool:
    """Pause or resume a mirror. Returns whether that was a change."""
    mirror = find_mirror(await read_listing(target), name)
    if mirror.is_stopped:
        reason = f"mirror {name!r} is promoted, and copies nothing"
        raise OperationError(FailureKind.CONFLICT, reason, "See `kraft mirrors reverse --help`.")
    if mirror.settings.is_paused == is_paused:
        return False
    await put_mirror(target, name, replace(mirror.settings, is_paused=is_paused))
    return True


async def delete_mirror(target: Target, name: str, *, validate_only: bool = False) -> None:
    """Forget a mirror and its login. Its topics stay, and must be promoted."""
    listing = await read_listing(target)
    find_mirror(listing, name)
    copied = sum(topic.mirror == name and topic.state is not MirrorState.STOPPED for topic in listing.topics)
    if copied:
        reason = f"mirror {name!r} still copies {counted(copied, 'topic')}"
        raise OperationError(
            FailureKind.CONFLICT, reason, shell_safe(t"Run `kraft mirrors promote {name}` first.")
        )
    if not validate_only:
        await ask(target, DELETE_MIRROR, name)
        await wait_until_listed(
            target, lambda listed: all(mirror.name != name for mirror in listed.mirrors), "the deletion"
        )
