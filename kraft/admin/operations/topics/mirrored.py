"""Finds the topics that a mirror fills, for the operations whose subject is no mirror."""

from typing import Final

from kafkawire.private.call import Nothing
from kafkawire.private.mirrored_configs import KEYS_OF_A_TIERED_COPY, PREFIXES_OF_ONE_CLUSTER
from kafkawire.private.mirrors import LIST_MIRRORS, ListedTopic, MirrorListing, MirrorState
from kraft.admin.operations.configs.reading import NewValues, topic_values
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.private_calls import ask_private
from kraft.admin.operations.target import Target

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
    return {topic.name: topic for topic in listing.topics if topic.state is not MirrorState.STOPPED}


def turns_tiering_on(value: str | None) -> bool:
    """Whether a value of TIERING_KEY makes a topic tiered."""
    return (value or "").strip().lower() == "true"


def is_copied_config(key: str, *, is_tiered: bool = False) -> bool:
    """Whether a mirror gives its topics the source's value. The other keys depend on the copy's cluster."""
    if key.startswith(PREFIXES_OF_ONE_CLUSTER):
        return False
    if key in KEYS_OF_A_TIERED_COPY:
        return not is_tiered
    return key != "min.insync.replicas"


async def undone_configs(target: Target, values: NewValues) -> list[str]:
    """A clause for each topic whose mirror would undo a change."""
    copied = [(name, key) for name, configs in values.items() for key in configs if is_copied_config(key)]
    mirrored = read_only_topics(await visible_mirrors(target)) if copied else {}
    copied = [(name, key) for name, key in copied if name in mirrored]
    if not copied:
        return []
    present = await topic_values(target, sorted({name for name, _ in copied}), [TIERING_KEY])
    tiering = {topic.name: topic.values().get(TIERING_KEY) for topic in present.resources}
    tiering |= {name: configs[TIERING_KEY] for name, configs in values.items() if TIERING_KEY in configs}
    names = dict.fromkeys(
        name for name, key in copied if is_copied_config(key, is_tiered=turns_tiering_on(tiering.get(name)))
    )
    return [
        f"mirror {mirrored[name].mirror} restores the source's configs of {name}: change them at the source"
        for name in names
    ]
