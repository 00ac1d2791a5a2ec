"""Lists and describes the subjects of a schema registry. Every failure is an OperationError."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import Final

import msgspec

from kraft.admin.operations.errors import FailureKind, OperationError, invalid, not_found, translated
from kraft.admin.operations.records.decoding.schemas import FORMATS
from kraft.admin.operations.schemas.names import check_subject
from kraft.admin.operations.schemas.settings import describe_settings
from kraft.admin.operations.schemas.texts import DifferenceLine, difference, indented
from kraft.admin.operations.target import Target
from kraft.sdk.schemas.api import DEFAULT_CONTEXT, SchemaReference, StoredSchema, SubjectVersion

MAX_REFERRERS: Final = 100
"""Referring schemas that a description looks up."""
_AT_ONCE: Final = 16
"""Requests that a listing has under way. Each subject needs a request of its own."""


class SubjectSummary(msgspec.Struct, frozen=True):
    """A subject with one of its versions. `format` is avro, protobuf or json-schema."""

    name: str
    format: str
    version: int
    id: int


class SubjectList(msgspec.Struct, frozen=True):
    """Subjects with their latest versions, sorted by name."""

    subjects: tuple[SubjectSummary, ...]


class SubjectDetail(SubjectSummary, frozen=True):
    """A version with its indented text. `compatibility` is None if the registry does not reveal the level."""

    versions: tuple[int, ...]
    compatibility: str | None
    references: tuple[SchemaReference, ...]
    schema: str
    guid: str | None
    mode: str | None
    referenced_by: tuple[SubjectVersion, ...]


class VersionDifference(msgspec.Struct, frozen=True):
    """The changes from version `since` to `version`. `since` is None before a subject's first version."""

    name: str
    since: int | None
    version: int
    lines: tuple[DifferenceLine, ...]


async def ask_for_each[Item, Result](
    items: Sequence[Item], ask: Callable[[Item], Awaitable[Result]]
) -> list[Result]:
    """The results of one request for each item, with a few requests under way."""
    results = []
    for start in range(0, len(items), _AT_ONCE):
        for result in await asyncio.gather(
            *map(ask, items[start : start + _AT_ONCE]), return_exceptions=True
        ):
            if isinstance(result, BaseException):
                with translated():
                    raise result
            results.append(result)
    return results


async def subject_names(target: Target, *, deleted: bool = False) -> list[str]:
    """The sorted names of all subjects, or of the soft-deleted subjects."""
    with translated():
        live = set(await target.registry.subjects())
        return sorted(set(await target.registry.subjects(deleted=True)) - live if deleted else live)


async def list_subjects(target: Target, pattern: str | None = None, *, deleted: bool = False) -> SubjectList:
    """All subjects, or those that match a shell's pattern. `deleted` selects the soft-deleted subjects."""
    registry = target.registry

    async def latest(name: str) -> StoredSchema | None:
        if not deleted:
            return await registry.version(name)
        number = max(await registry.versions(name, deleted=True), default=1)
        return await registry.referenced(SchemaReference("", name, number))

    names = [
        subject
        for subject in await subject_names(target, deleted=deleted)
        if fnmatchcase(subject, pattern or "*")
    ]
    found = zip(names, await ask_for_each(names, latest), strict=True)
    return SubjectList(tuple(summary_of(name, stored) for name, stored in found if stored is not None))


async def list_holders(target: Target, schema_id: int, pattern: str | None = None) -> SubjectList:
    """The versions that have an id. A pattern that begins with a context selects that context's id."""
    with translated():
        holders = sorted(await target.registry.holders(schema_id, pattern or DEFAULT_CONTEXT))
    holders = [holder for holder in holders if fnmatchcase(holder.subject, pattern or "*")]
    found = await ask_for_each(
        holders, lambda holder: require_version(target, holder.subject, holder.version)
    )
    return SubjectList(tuple(map(summary_of, (holder.subject for holder in holders), found, strict=True)))


async def describe_subject(target: Target, name: str, version: int | None = None) -> SubjectDetail:
    """A version of a subject, by default the latest."""
    registry = target.registry
    stored = await require_version(target, name, version)
    with translated():
        versions = await registry.versions(name)
    settings = None
    referrers = []
    with suppress(OperationError), translated():  # other registries have separate permissions for these parts
        settings = await describe_settings(target, name)
        ids = await registry.referrers(name, stored.version)
        referrers = await ask_for_each(
            ids[:MAX_REFERRERS], lambda schema_id: registry.holders(schema_id, name)
        )
    return SubjectDetail(
        name=name,
        format=summary_of(name, stored).format,
        version=stored.version,
        id=stored.id,
        versions=tuple(sorted(versions)),
        compatibility=settings.compatibility if settings else None,
        references=stored.references or (),
        schema=indented(stored.schema),
        guid=stored.guid,
        mode=settings.mode if settings else None,
        referenced_by=tuple(sorted(holder for holders in referrers for holder in holders)),
    )


async def compare_versions(
    target: Target, name: str, version: int | None = None, since: int | None = None
) -> VersionDifference:
    """The changes of a version, by default of the latest version since its predecessor."""
    new = await require_version(target, name, version)
    if since is None:
        with translated():
            since = max(
                (number for number in await target.registry.versions(name) if number < new.version),
                default=None,
            )
    old = None if since is None else await require_version(target, name, since)
    return VersionDifference(name, since, new.version, await changed_lines(old, new))


async def changed_lines(old: StoredSchema | None, new: StoredSchema) -> tuple[DifferenceLine, ...]:
    """The difference of two schemas, which is found on a thread."""
    return await asyncio.to_thread(difference, compared_text(old) if old else "", compared_text(new))


def compared_text(stored: StoredSchema) -> str:
    """The indented text, after a line for each reference."""
    references = (
        f"// {reference.name} is version {reference.version} of {reference.subject}"
        for reference in stored.references or ()
    )
    return "\n".join((*sorted(references), indented(stored.schema)))


async def require_version(
    target: Target, name: str, version: int | None = None, next_step: str = "See `kraft schemas list`."
) -> StoredSchema:
    """A version of a subject, by default the latest. `next_step` is the advice for a missing subject."""
    registry = target.registry
    check_subject(name)
    if version is not None and not 0 < version < 2**31:
        raise invalid(f"{version} is not a version", "Versions count from 1.")
    with translated():
        if stored := await registry.version(name, version):
            return stored
        if versions := await registry.versions(name):
            advice = f"Choose from {', '.join(map(str, sorted(versions)))}."
            raise OperationError(FailureKind.NOT_FOUND, f"subject {name!r} has no version {version}", advice)
    error = not_found("subject", name, await subject_names(target), next_step)
    error.next_step = next_step if error.next_step == next_step else f"{error.next_step} {next_step}"
    raise error


def summary_of(name: str, stored: StoredSchema) -> SubjectSummary:
    """The summary of a registry's response."""
    form = FORMATS.get(stored.schema_type, stored.schema_type.lower())
    return SubjectSummary(name, str(form), stored.version, stored.id)
