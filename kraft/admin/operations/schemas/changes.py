"""Registers schemas, changes settings, and deletes subjects. Every failure is an OperationError."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from kraft.admin.operations.errors import FailureKind, OperationError, invalid, translated
from kraft.admin.operations.records.decoding.schema_files import SchemaFiles
from kraft.admin.operations.records.decoding.schemas import (
    FORMATS,
    SCHEMA_TYPES,
    format_of_file,
    local_schema,
)
from kraft.admin.operations.records.query import ValueFormat
from kraft.admin.operations.safe_text import shortened
from kraft.admin.operations.schemas.names import check_subject, is_context
from kraft.admin.operations.schemas.settings import checked_setting, read_config, store_settings
from kraft.admin.operations.schemas.subjects import require_version
from kraft.admin.operations.schemas.texts import read_schema_file
from kraft.admin.operations.target import Target
from kraft.sdk.schemas.api import SchemaReference, StoredSchema, in_context_of
from kraft.sdk.schemas.errors import RegistryError
from kraft.sdk.schemas.framing import SchemaText, with_references

_LONGEST_REASON: Final = 2000


class Registration(msgspec.Struct, frozen=True):
    """A schema in a subject. `version` and `id` are None while a new schema is only planned."""

    subject: str
    format: str
    is_new: bool
    version: int | None = None
    id: int | None = None
    notes: tuple[str, ...] = ()


class SettingsChange(msgspec.Struct, frozen=True):
    """New `values` for a subject or a context, with the compatibility level before and after the change.

    With `inherits`, the scope first loses its own settings. The level is then None, unless it is given.
    """

    subject: str
    before: str | None
    compatibility: str | None
    values: dict[str, str]
    inherits: bool


class SubjectDeletion(msgspec.Struct, frozen=True):
    """Versions to delete. With `is_whole`, the subject is deleted with all its versions."""

    subject: str
    versions: tuple[int, ...]
    is_whole: bool
    is_permanent: bool = False


def parse_reference(text: str) -> SchemaReference:
    """Read `NAME=SUBJECT@VERSION`. The defaults are NAME, and -1 for the latest version."""
    parts = re.fullmatch(r"([^=]+?)(?: *= *(.+?))?(?:@([0-9]{1,10}))?", text.strip())
    if parts is None:
        raise invalid(f"{text!r} is not a reference", "Write NAME=SUBJECT, or NAME=SUBJECT@VERSION.")
    return SchemaReference(parts[1], parts[2] or parts[1], int(parts[3] or -1))


async def find_reference(target: Target, user: str, reference: SchemaReference) -> SchemaReference:
    """Check the reference of a schema of `user`, and give the latest version its number."""
    version = None if reference.version < 0 else reference.version
    stored = await require_version(target, in_context_of(user, reference.subject), version)
    return SchemaReference(reference.name, reference.subject, stored.version)


async def schema_in_file(
    target: Target,
    path: Path,
    form: ValueFormat,
    references: Sequence[SchemaReference],
    import_roots: Sequence[Path] = (),
) -> SchemaText:
    """Read a schema for a registration. Without `references`, the file brings its imports along."""
    schema_type = SCHEMA_TYPES.get(format_of_file(path, form) or "")
    if import_roots and (references or schema_type != "PROTOBUF"):
        raise invalid("-I is for a .proto file without --reference", "Leave out -I, or the references.")
    with translated():
        if schema_type is None or (schema_type == "PROTOBUF" and not references):
            return (await local_schema(path, form, None, import_roots)).schema()
        try:  # the cluster's own registry validates the text, so no extra is needed for it
            if references:
                return SchemaText(schema_type, read_schema_file(path), references=tuple(references))
            files = SchemaFiles(path, schema_type)
        except ValueError as error:
            raise invalid(f"cannot use {path}: {error}", "Check the schema and its format.") from None
        if files.missing:
            raise invalid(
                f"{path} uses {files.missing[0]}, which no other file beside it has",
                "Add that file, or name its subject with --reference NAME=SUBJECT.",
            )
        return (await local_schema(path, form, None)).schema() if target.has_registry_url else files.schema


async def version_with_references(
    target: Target, subject: str, path: Path, form: ValueFormat
) -> StoredSchema | None:
    """The version that has the text of an Avro or JSON Schema file, with the subject's latest references.

    None if a file beside the schema differs from its reference. Raises ValueError, OSError or RegistryError.
    """
    schema_type = SCHEMA_TYPES.get(format_of_file(path, form) or "")
    if schema_type not in ("AVRO", "JSON"):
        return None
    files = SchemaFiles(path, schema_type)
    if not (files.texts or files.missing) or not await target.has_registry():
        return None
    registry = target.registry
    latest = await registry.version(subject)
    if latest is None or latest.schema_type != schema_type or not latest.references:
        return None
    references = {reference.name: reference for reference in latest.references}
    if not references.keys() >= dict(files.schema.imports).keys():
        return None
    for name, imported in files.schema.imports:
        own_subject = in_context_of(subject, references[name].subject)
        referenced = await require_version(target, own_subject, references[name].version)
        found = await registry.find(
            own_subject, StoredSchema(imported.text, schema_type, referenced.references)
        )
        if found is None or found.version != referenced.version:
            return None
    return await registry.find(subject, StoredSchema(files.schema.text, schema_type, latest.references))


async def plan_registration(target: Target, subject: str, schema: SchemaText) -> Registration:
    """Find the schema in the subject, or else check that the schema may be the next version."""
    registry = target.registry
    form = str(FORMATS[schema.schema_type])
    check_subject(subject)
    with translated():
        is_known = bool(await registry.versions(subject))
        if not is_known and (target.has_registry_url or schema.imports):
            return Registration(subject, form, is_new=True)
        try:
            stored = await with_references(registry, schema, subject, {}, registers=False)
        except RegistryError:
            note = "an import of the schema is new, so the compatibility is checked only when registering"
            return Registration(subject, form, is_new=True, notes=(note,))
        if found := await registry.find(subject, stored):
            return Registration(subject, form, False, found.version, found.id)
    return Registration(subject, form, is_new=True, notes=await check_successor(target, subject, stored))


async def check_successor(target: Target, subject: str, schema: StoredSchema) -> tuple[str, ...]:
    """Let the registry check a subject's next version. Raises the refusal, and returns the warnings."""
    if only_latest := target.has_registry_url:
        with suppress(OperationError):
            level = (await read_config(target, subject, inherited=True)).get("compatibility", "")
            only_latest = not level.endswith("TRANSITIVE")
    with translated():
        try:
            result = await target.registry.check(subject, schema, only_latest=only_latest)
        except RegistryError as error:
            if error.status not in (404, 405):
                raise
            result = await target.registry.check(subject, schema, only_latest=True)
    if result.refusals:
        raise incompatibility(subject, result.refusals)
    return result.warnings


def incompatibility(subject: str, refusals: Sequence[str]) -> OperationError:
    """The error with the reasons against a new version."""
    why = shortened(" ".join(". ".join(refusal.rstrip(".") for refusal in refusals).split()), _LONGEST_REASON)
    reason = f"the schema is incompatible with subject {subject!r}: {why}"
    return OperationError(
        FailureKind.CONFLICT, reason, "Change the schema, or the subject's compatibility level."
    )


async def apply_registration(target: Target, plan: Registration, schema: SchemaText) -> Registration:
    """Register a new schema. Each imported file becomes a subject with the file's name."""
    if not plan.is_new:
        return plan
    target.require_unlocked()
    registry = target.registry
    with translated():
        stored = await with_references(registry, schema, plan.subject, {}, registers=True)
        added = await registry.register(plan.subject, stored)
        found = await registry.find(plan.subject, stored)
    version = None if found is None else found.version
    return Registration(plan.subject, plan.format, True, version, added.id, added.warnings)


async def plan_settings_change(
    target: Target, scope: str, given: Mapping[str, str | None], *, inherits: bool
) -> SettingsChange:
    """Check the scope and the given values."""
    values = {key: checked_setting(key, word) for key, word in given.items() if word is not None}
    if not values and not inherits:
        raise invalid(
            "no setting was given", "Pass --compatibility, --mode, --inherit, or another option of --help."
        )
    check_subject(scope)
    before = None
    with translated():
        if not (inherits or is_context(scope) or await target.registry.versions(scope, deleted=True)):
            await require_version(target, scope)
    with suppress(OperationError):
        before = (await read_config(target, scope, inherited=True)).get("compatibility")
    return SettingsChange(
        scope, before, values.get("compatibility", None if inherits else before), values, inherits
    )


async def apply_settings_change(target: Target, plan: SettingsChange) -> None:
    """Store the settings."""
    target.require_unlocked()
    if plan.inherits:
        with translated():
            await target.registry.inherit(plan.subject)
    await store_settings(target, plan.subject, plan.values)


async def plan_subject_deletion(
    target: Target, subject: str, version: int | None = None, *, permanent: bool = False
) -> SubjectDeletion:
    """Look up one version, or all versions. A `permanent` deletion also takes soft-deleted versions."""
    check_subject(subject)
    with translated():
        stored = await target.registry.versions(subject, deleted=permanent)
    versions = sorted(number for number in stored if version in (None, number))
    versions = versions or [(await require_version(target, subject, version)).version]
    return SubjectDeletion(subject, tuple(versions), version is None, permanent)


async def apply_subject_deletion(target: Target, plan: SubjectDeletion) -> None:
    """After a soft deletion, the registry still serves the schemas of stored records."""
    target.require_unlocked()
    registry = target.registry
    version = None if plan.is_whole else plan.versions[0]
    with translated():
        if not plan.is_permanent or set(plan.versions).intersection(await registry.versions(plan.subject)):
            await registry.delete(plan.subject, version)
        if plan.is_permanent:
            await registry.delete(plan.subject, version, permanent=True)
