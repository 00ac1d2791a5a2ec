"""Finds the things that only the old site of a reversal has. A switch back would copy them.

`old` is the site that becomes the standby, and `new` is the active site. Functions raise OperationError.

| only the old site has                     | the reversal                                                |
| a topic that the mirror covers            | names the topic and keeps it: its records are nowhere else  |
| a schema that the active site has deleted | deletes the schema                                          |
| a schema that the active site never got   | keeps the schema, since records that are set aside need it  |
| a group                                   | names it. The old site's mirror then deletes its offsets    |
"""

from collections.abc import Sequence
from contextlib import suppress

from kafkawire.private.mirrors import MirrorSettings, RegistryEntry
from kraft.admin.operations.errors import FailureKind, OperationError, translated
from kraft.admin.operations.groups.listing import list_groups
from kraft.admin.operations.mirrors.obstacles import some_of
from kraft.admin.operations.schemas.subjects import ask_for_each
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics


async def leftover_warnings(
    new: Target, old: Target, settings: MirrorSettings, deleted_schemas: Sequence[RegistryEntry]
) -> list[str]:
    """Warnings on the topics, groups and schemas that only the old site has, except `deleted_schemas`."""
    warnings = await _warnings_on_topics(new, old, settings)
    warnings += await _warnings_on_groups(new, old, settings)
    if settings.schemas:
        warnings += await _warnings_on_schemas(new, old, deleted_schemas)
    return warnings


async def _warnings_on_topics(new: Target, old: Target, settings: MirrorSettings) -> list[str]:
    active = {topic.name for topic in await fetch_topics(new)}
    covered = {topic.name for topic in await fetch_topics(old) if settings.covers_topic(topic.name)}
    only_there = sorted(covered - active)
    if not only_there:
        return []
    noun = "topic" if len(only_there) == 1 else "topics"
    return [
        f"only {old.address} has the {noun} {some_of(only_there)}. "
        "Delete there anything that a failback must not copy to this cluster."
    ]


async def delete_schemas(
    old: Target, entries: Sequence[RegistryEntry]
) -> tuple[tuple[RegistryEntry, ...], list[str]]:
    """Delete versions permanently, and configs. Returns the entries that are gone, and warnings."""
    deleted = []
    warnings = []
    for entry in entries:
        try:
            await _delete_entry(old, entry)
        except OperationError as error:
            if error.kind is not FailureKind.NOT_FOUND:  # the old site's mirror may have been faster
                warnings.append(
                    f"{entry} stays at {old.address}: {error.reason}. A failback would copy it here."
                )
                continue
        deleted.append(entry)
    return tuple(deleted), warnings


async def _delete_entry(old: Target, entry: RegistryEntry) -> None:
    if not entry.version:
        with translated():
            await old.registry.call(object, "DELETE", ("config", entry.subject or ":.:"))
        return
    with suppress(OperationError), translated():  # the version may be soft-deleted already
        await old.registry.delete(entry.subject, entry.version)
    with translated():
        await old.registry.delete(entry.subject, entry.version, permanent=True)


async def _warnings_on_groups(new: Target, old: Target, settings: MirrorSettings) -> list[str]:
    if not settings.groups:
        return []
    here = await list_groups(new, lag=False)
    there = await list_groups(old, lag=False)
    warnings = [
        f"the groups of the two sites are not fully compared: {gap}" for gap in (*here.gaps, *there.gaps)
    ]
    only_there = {group.group_id for group in there.groups} - {group.group_id for group in here.groups}
    covered = sorted(filter(settings.covers_group, only_there))
    if covered:
        noun = "group" if len(covered) == 1 else "groups"
        warnings.append(
            f"only {old.address} has the {noun} {some_of(covered)}. "
            "Such a group loses its offsets in the mirrored topics, unless the promotion copies them."
        )
    return warnings


async def _warnings_on_schemas(new: Target, old: Target, deleted: Sequence[RegistryEntry]) -> list[str]:
    try:
        only_there = await _versions(old) - await _versions(new)
    except OperationError as error:
        return [f"the schemas of the two sites are not compared: {error.reason}"]
    kept = sorted(only_there - {(entry.subject, entry.version) for entry in deleted})
    if not kept:
        return []
    named = some_of([f"{subject} version {number}" for subject, number in kept])
    return [
        f"only the registry of {old.address} has {named}. "
        "Records there may need such a version, so it stays, and a failback copies it here."
    ]


async def _versions(site: Target) -> set[tuple[str, int]]:
    """The subjects with their version numbers, also the soft-deleted versions."""
    with translated():
        subjects = await site.registry.subjects(deleted=True)
    numbers = await ask_for_each(subjects, lambda subject: site.registry.versions(subject, deleted=True))
    return {(subject, number) for subject, own in zip(subjects, numbers, strict=True) for number in own}
