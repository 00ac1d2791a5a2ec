"""Keeps a plan away from the things that a mirror copies, since the mirror would undo each change."""

from collections.abc import Iterable, Iterator

from kafkawire.private.mirrors import MirrorListing
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.as_code.comparison import Action, Step
from kraft.admin.operations.as_code.resources import REPLICATION_FACTOR, Kind, Resource
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.topics.mirrored import (
    TIERING_KEY,
    is_copied_config,
    read_only_topics,
    turns_tiering_on,
)


def without_mirrored(steps: Iterable[Step], listing: MirrorListing) -> tuple[list[Step], list[str]]:
    """The steps that no mirror undoes, and the warnings of the other steps."""
    topics = read_only_topics(listing)
    kept = []
    warnings = []
    copiers = {
        kind: mirror.name
        for mirror in listing.mirrors
        for kind, copies in (
            (Kind.ACL, mirror.settings.acls),
            (Kind.QUOTA, mirror.settings.quotas),
            (Kind.SUBJECT, mirror.settings.schemas),
        )
        if copies and not mirror.is_stopped
    }
    for step in steps:
        resource = step.resource
        if resource.kind is Kind.TOPIC and resource.name in topics:
            local = tuple(change for change in step.values if _is_local(resource, change.key))
            if local:
                kept.append(step._replace(values=local))
            copied = [change.key for change in step.values if change not in local]
            if copied:
                warnings.append(
                    f"{resource.place}: {resource.label} gets its {', '.join(copied)} "
                    f"from mirror {topics[resource.name].mirror} until the promotion"
                )
        elif resource.kind is Kind.SUBJECT and resource.kind in copiers:
            warnings.append(f"no subjects are changed while mirror {copiers[resource.kind]} copies schemas")
        elif step.action is Action.DELETE and resource.kind in copiers:
            noun = "ACLs" if resource.kind is Kind.ACL else "quotas"
            warnings.append(f"no {noun} are deleted while mirror {copiers[resource.kind]} copies {noun}")
        else:
            kept.append(step)
    return kept, list(dict.fromkeys(warnings))


def _is_local(topic: Resource, key: str) -> bool:
    is_tiered = turns_tiering_on(topic.values.get(TIERING_KEY))
    return key == REPLICATION_FACTOR or not is_copied_config(key, is_tiered=is_tiered)


def refused_deletions(deletions: Iterable[Step], listing: MirrorListing) -> Iterator[OperationError]:
    """An error for each deletion of a mirror that has read-only topics."""
    in_use = {topic.mirror for topic in read_only_topics(listing).values()}
    for name in (deletion.resource.name for deletion in deletions if deletion.resource.name in in_use):
        advice = shell_safe(t"Add the mirror to the file, or run `kraft mirrors promote {name}` first.")
        yield OperationError(
            FailureKind.CONFLICT, f"the plan deletes mirror {name}, which has topics", advice
        )
