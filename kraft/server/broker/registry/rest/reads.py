"""The routes that read subjects, versions, ids and contexts."""

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any

from coordinator.schemas import finding
from coordinator.schemas.contracts import properties_of
from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.names import ANY_CONTEXT, bare, context_of
from coordinator.schemas.references import referrers_of
from coordinator.schemas.values import LATEST, SchemaId, Version
from kraft.server.broker.registry.rest.call import Call, integer, version_number


async def subjects(call: Call) -> bytes:
    """List subjects, by default of all contexts. Our `withSettings` lists scopes with a config or mode."""
    if call.flag("withSettings"):
        scopes = sorted({*call.shard.configs, *call.shard.modes})
        return await call.page(
            (scope or ":.:") if not bare(scope) or call.rights.sees(scope) else None for scope in scopes
        )

    def is_listed(subject: str) -> bool:
        shown = list(map(call.shows, call.shard.versions.get(subject, ())))
        # With `deletedOnly`, a subject counts only if all its versions are soft-deleted.
        is_selected = any(shown) and (all(shown) or not call.flag("deletedOnly"))
        return is_selected and call.rights.sees(subject)

    return await call.page(
        subject if is_listed(subject) else None for subject in _subjects(call, ANY_CONTEXT)
    )


async def schemas(call: Call) -> bytes:
    """List versions with their schemas, by default of the default context."""

    def items() -> Iterator[object]:
        for subject in _subjects(call, ""):
            stored = call.shard.versions.get(subject, ()) if call.rights.sees(subject) else ()
            shown = list(filter(call.shows, stored))
            for version in shown[-1:] if call.flag("latestOnly") else shown:
                yield call.described(version) if version.schema_id in call.shard.schemas else None
            yield None

    return await call.page(items())


def _subjects(call: Call, default: str) -> list[str]:
    prefix = call.text("subjectPrefix", call.context or default)
    return finding.subjects_with(call.shard, prefix if prefix.startswith(ANY_CONTEXT) else call.scope(prefix))


async def contexts(call: Call) -> bytes:
    """List the default context, and those with a subject that the caller sees."""
    named = (context for context in sorted(call.shard.counters) if context)
    found = (subject for context in named for subject in finding.subjects_with(call.shard, context))
    names = (context_of(subject)[1:-1] if call.rights.sees(subject) else None for subject in found)
    return await call.page(chain(["."], _distinct(names)))


async def master_available(_: Call) -> dict[str, bool]:
    """Karapace's check of readiness. Like each read, it is answered only by the confirmed coordinator."""
    return {"master_available": True}


async def versions(call: Call, name: str) -> bytes:
    """List a subject's version numbers."""
    deleted = call.flag("deleted") or call.flag("deletedOnly")
    found = finding.find_versions(call.shard, call.subject(name), deleted=deleted)
    sign = -1 if call.flag("deletedAsNegative") else 1
    return await call.page(
        version.number * (sign if version.is_deleted else 1) for version in filter(call.shows, found)
    )


async def version(call: Call, name: str, text: str) -> dict[str, Any]:
    """One version with its schema."""
    subject = call.read_subject(name, needs=None)
    number = version_number(text)
    await call.visit.turns.finish(call.rights.require_version(subject, number))
    means_live_version = number == LATEST and bool(finding.versions_of(call.shard, subject))
    deleted = call.flag("deleted") and not means_live_version
    return await call.formatted(finding.find_version(call.shard, subject, number, deleted=deleted))


async def text_of_version(call: Call, name: str, text: str) -> bytes:
    """The bare text of a version."""
    return str((await version(call, name, text))["schema"]).encode()


async def referenced_by(call: Call, name: str, text: str) -> bytes:
    """List the ids that refer to a version."""
    target = finding.find_version(call.shard, call.subject(name), version_number(text), deleted=True)
    referrers = _visible(call, referrers_of(call.shard, target))
    return await call.page(_distinct(referrer and referrer.schema_id.number for referrer in referrers))


async def latest_with_metadata(call: Call, name: str) -> dict[str, Any]:
    """The newest version that has all the given properties."""
    wanted = set(zip(call.query.get("key", ()), call.query.get("value", ()), strict=False))
    for candidate in reversed(
        finding.find_versions(call.shard, call.subject(name), deleted=call.flag("deleted"))
    ):
        if properties_of(call.shard.schemas[candidate.schema_id].content).items() >= wanted:
            return await call.formatted(candidate)
    raise RegistryError(Code.NO_SCHEMA, "Schema not found")


async def by_id(call: Call, text: str) -> dict[str, Any]:
    """The schema of an id."""
    holder = await _holder(call, text)
    described = await call.formatted(holder)
    scope = call.scope(call.text("subject"))
    # `find_id` may search several contexts. A newer record could then lead the search to another schema.
    is_context_certain = scope in (holder.subject, holder.schema_id.context) or len(call.shard.counters) == 1
    if call.flag("fetchMaxId"):
        described["maxId"] = call.shard.counters[holder.schema_id.context]
    elif is_context_certain:
        call.visit.rests_on(holder)
    return described


async def text_of_id(call: Call, text: str) -> bytes:
    """The bare text of an id."""
    return str((await by_id(call, text))["schema"]).encode()


async def subjects_of_id(call: Call, text: str) -> bytes:
    """List the subjects that have an id."""
    holders = _visible(call, finding.holders_of(call.shard, (await _holder(call, text)).schema_id))
    return await call.page(_distinct(holder and holder.subject for holder in holders))


async def versions_of_id(call: Call, text: str) -> bytes:
    """List the versions that have an id."""
    holders = _visible(call, finding.holders_of(call.shard, (await _holder(call, text)).schema_id))
    return await call.page(
        holder and {"subject": holder.subject, "version": holder.number} for holder in holders
    )


async def by_guid(call: Call, guid: str) -> dict[str, Any]:
    """The schema of a GUID."""
    holder = await _first_readable(call, finding.find_guid(call.shard, guid))
    call.visit.rests_on(holder)
    return await call.formatted(holder)


async def ids_of_guid(call: Call, guid: str) -> bytes:
    """List the ids of a GUID in all contexts."""
    ids = finding.find_guid(call.shard, guid)
    await _first_readable(call, ids)
    return await call.page(
        {"context": schema_id.context[1:-1] or ".", "id": schema_id.number} for schema_id in ids
    )


async def _holder(call: Call, text: str) -> Version:
    if (number := integer(text)) is None:
        raise RegistryError(Code.NO_SCHEMA, f"Schema {text[:40]!a} not found")
    scope = call.scope(call.text("subject"))
    return await _first_readable(call, [finding.find_id(call.shard, number, scope)], scope)


async def _first_readable(call: Call, ids: list[SchemaId], preferred: str = "") -> Version:
    named = filter(None, [finding.holder_in(call.shard, ids[0], preferred)])
    holders = chain(named, *(finding.holders_of(call.shard, schema_id) for schema_id in ids))
    return await call.visit.turns.finish(call.rights.first_readable(holders))


def _visible(call: Call, found: Iterable[Version]) -> Iterator[Version | None]:
    """The versions, with None for each hidden version; see `Call.page`."""
    return (
        version if call.shows(version) and call.rights.sees(version.subject) else None for version in found
    )


def _distinct(items: Iterable[object]) -> Iterator[object]:
    """The items, with None for each repetition; see `Call.page`."""
    seen = set()
    for item in items:
        yield None if item in seen else item
        seen.add(item)
