"""Finds the topics that a mirror fills, for the operations whose subject is no mirror."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from kafkawire.private.call import Nothing
from kafkawire.private.mirrors import LIST_MIRRORS, ListedTopic, MirrorListing, MirrorState
from kraft.admin.operations.configs.reading import topic_values
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.private_calls import ask_private
from kraft.admin.operations.target import Target

if TYPE_CHECKING:
    from kraft.admin.operations.configs.changes import ConfigChange

TIERING_KEY: Final = "remote.storage.enable"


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


def turns_tiering_on(value: str | None) -> bool:
    """Whether a value of TIERING_KEY makes a topic tiered."""
    return (value or "").strip().lower() == "true"


def is_copied_config(key: str, *, is_tiered: bool = False) -> bool:
    """Whether a mirror gives its topics the source's value. The other keys depend on the copy's cluster."""
    if key.startswith(("remote.", "local.retention.")):
        return False
    if key in ("segment.ms", "segment.bytes"):
        return not is_tiered
    return key != "min.insync.replicas" and not key.endswith(".throttled.replicas")


async def undone_configs(target: Target, changes: Sequence[ConfigChange]) -> list[str]:
    """A warning for each topic whose mirror will undo a change."""
    copied = [change for change in changes if is_copied_config(change.key)]
    mirrored = read_only_topics(await visible_mirrors(target)) if copied else {}
    copied = [change for change in copied if change.name in mirrored]
    if not copied:
        return []
    present = await topic_values(target, sorted({change.name for change in copied}), [TIERING_KEY])
    tiering = {topic.name: topic.values().get(TIERING_KEY) for topic in present.resources}
    tiering |= {change.name: change.after for change in changes if change.key == TIERING_KEY}
    names = dict.fromkeys(
        change.name
        for change in copied
        if is_copied_config(change.key, is_tiered=turns_tiering_on(tiering.get(change.name)))
    )
    return [
        f"mirror {mirrored[name].mirror} restores the source's configs of {name}: change them at the source"
        for name in names
    ]
