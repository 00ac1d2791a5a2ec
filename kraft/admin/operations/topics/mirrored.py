"""Finds the topics that a mirror fills, for the operations whose subject is no mirror."""

from __future__ import annotations

from collections.abc import Iterable

from kafkawire.private.call import Nothing
from kafkawire.private.mirrors import LIST_MIRRORS, ListedTopic, MirrorListing, MirrorState
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.private_calls import ask_private
from kraft.admin.operations.target import Target


async def visible_mirrors(target: Target) -> MirrorListing:
    """Empty on Apache Kafka, on older nodes, and without DESCRIBE on the cluster. Raises OperationError."""
    try:
        return await ask_private(target, LIST_MIRRORS, Nothing(), subject="mirrors")
    except OperationError as error:
        if error.kind in (FailureKind.UNSUPPORTED, FailureKind.DENIED):
            return MirrorListing()
        raise


def read_only_topics(listing: MirrorListing) -> dict[str, ListedTopic]:
    """The topics that are not promoted, by name."""
    return {each.name: each for each in listing.topics if each.state is not MirrorState.STOPPED}


def is_copied_config(key: str) -> bool:
    """Whether a mirror gives its topics the source's value. The other keys depend on the copy's cluster."""
    if key.startswith(("remote.", "local.retention.")):
        return False
    return key != "min.insync.replicas" and not key.endswith(".throttled.replicas")


async def undone_configs(target: Target, changes: Iterable[tuple[str, str]]) -> list[str]:
    """A warning for each topic whose mirror will undo a change. `changes` are topics and keys."""
    names = dict.fromkeys(name for name, key in changes if is_copied_config(key))
    mirrored = read_only_topics(await visible_mirrors(target)) if names else {}
    return [
        f"mirror {mirrored[name].mirror} restores the source's configs of {name}: change them at the source"
        for name in names
        if name in mirrored
    ]
