"""Reads the subjects of a registry as resources. Every failure is an OperationError."""

from collections.abc import Sequence

from kraft.admin.operations.as_code.resources import Kind, ListedVersion, Resource, Scope
from kraft.admin.operations.errors import translated
from kraft.admin.operations.schemas.names import is_context
from kraft.admin.operations.schemas.settings import CONFIG_DEFAULTS, read_config
from kraft.admin.operations.schemas.subjects import ask_for_each, subject_names
from kraft.admin.operations.target import Target
from kraft.sdk.schemas.api import DEFAULT_CONTEXT, StoredSchema


async def read_versions(target: Target, scopes: Sequence[str]) -> dict[str, list[StoredSchema]]:
    """The versions of each scope, from the oldest. A context or a missing subject has none."""
    subjects = [scope for scope in scopes if not is_context(scope)]
    numbers = await ask_for_each(subjects, target.registry.versions)
    places = [
        (name, number)
        for name, version_numbers in zip(subjects, numbers, strict=True)
        for number in sorted(version_numbers)
    ]
    schemas = await ask_for_each(places, lambda place: target.registry.version(*place))
    found: dict[str, list[StoredSchema]] = {name: [] for name in scopes}
    for (name, _), schema in zip(places, schemas, strict=True):
        if schema is not None:
            found[name].append(schema)
    return found


async def read_subjects(target: Target, scope: Scope) -> list[Resource]:
    """The subjects within a scope, and the subjects and contexts that have only a config."""
    with translated():
        configured = {DEFAULT_CONTEXT, *await target.registry.scopes_with_settings()}
    names = sorted(configured.union(await subject_names(target)))
    names = [name for name in names if scope.covers(Resource(Kind.SUBJECT, name))]
    asked = [name for name in names if name in configured]
    found = await ask_for_each(asked, lambda name: read_config(target, name, inherited=False))
    configs = dict(zip(asked, found, strict=True))
    if configs.get(DEFAULT_CONTEXT, {}).items() <= CONFIG_DEFAULTS.items():
        configs.pop(DEFAULT_CONTEXT, None)
    return [
        Resource(Kind.SUBJECT, name, configs.get(name, {}), versions=tuple(map(ListedVersion, versions)))
        for name, versions in (await read_versions(target, names)).items()
        if versions or configs.get(name)
    ]
