"""The routes that take a schema: lookups, checks, registrations and imports."""

import asyncio
from typing import Annotated, Any, Final

import msgspec
from msgspec.structs import replace

from coordinator.decision import LogRecord
from coordinator.schemas import contracts, registering
from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.finding import find_version, find_versions, holder_in, versions_of
from coordinator.schemas.names import checked_subject, context_of
from coordinator.schemas.references import MAX_REFERENCES, source_of
from coordinator.schemas.registering import Plan, Proposal, look_up, plan_of
from coordinator.schemas.settings import check_writable
from coordinator.schemas.values import LATEST, Content, Metadata, Mode, Reference, SchemaId, Version
from kafkawire.access.acls import AclOperation
from kafkawire.private.registry_values import GivenRuleSet, make_storable
from kraft.process.events import Events
from kraft.schemas.limits import MAX_SCHEMA_BYTES
from kraft.server.broker.registry.adopting import adopted_schema, checked_type
from kraft.server.broker.registry.jobs import MAX_FINDINGS, Findings
from kraft.server.broker.registry.parser import guid_of
from kraft.server.broker.registry.rest.call import Call, version_number

ATTEMPTS: Final = 10
"""Attempts of one registration. A delete or a new config during the check causes another attempt."""


class _Body(msgspec.Struct, rename="camel"):
    schema: str | None = None
    schema_type: str | None = None
    references: Annotated[tuple[Reference, ...], msgspec.Meta(max_length=MAX_REFERENCES)] | None = None
    metadata: Metadata | None = None
    rule_set: GivenRuleSet | None = None
    version: int | None = None
    id: int | None = None
    guid: str | None = None
    schema_tags_to_add: list[msgspec.Raw] | None = None
    schema_tags_to_remove: list[msgspec.Raw] | None = None
    propagate_schema_tags: bool | None = None

    def __post_init__(self) -> None:
        make_storable(self.rule_set)


async def _read(call: Call, subject: str) -> tuple[_Body, Proposal]:
    """A reference would disclose its target, so the caller must be allowed to read the target."""
    body = call.decoded(_Body, Code.INVALID_SCHEMA)
    if body.schema_tags_to_add or body.schema_tags_to_remove or body.propagate_schema_tags:
        message = "The registry does not edit tags. Write them into the schema, or into metadata.tags."
        raise RegistryError(Code.INVALID_SCHEMA, message)
    schema_type = checked_type(body.schema_type or "AVRO")
    content = Content(schema_type, body.schema or "", body.references or (), body.metadata, body.rule_set)
    if len(content.schema.encode()) > MAX_SCHEMA_BYTES:
        raise RegistryError(Code.TOO_LARGE, f"A schema may have at most {MAX_SCHEMA_BYTES} bytes.")
    contracts.check_size((content.metadata, content.rule_set))
    for reference in content.references:
        target = checked_subject(reference.subject, context_of(subject))
        await call.visit.turns.finish(call.rights.require_version(target, reference.version))
    return body, Proposal(subject, content, call.flag("normalize"))


async def find(call: Call, name: str) -> dict[str, Any]:
    """The version of a subject that has a schema."""
    _, proposal = await _read(call, call.read_subject(name))
    deleted = call.flag("deleted")
    find_versions(call.shard, proposal.subject, deleted=deleted)
    given = proposal.content
    if not given.schema and given.metadata is None and given.rule_set is None:
        raise RegistryError(Code.NO_SCHEMA, "Schema not found")
    plan = plan_of(call.shard, proposal)
    if (found := look_up(call.shard, plan, None, deleted=deleted, loosely=True)) is None:
        forms = (await call.parser.parse(plan.source, normalize=plan.normalize)).forms
        found = look_up(call.shard, plan, forms, deleted=deleted, loosely=True)
    if found is None:
        raise RegistryError(Code.NO_SCHEMA, "Schema not found")
    return await call.formatted(found)


async def check(call: Call, name: str, text: str | None = None) -> dict[str, Any]:
    """Check a schema against one version, or against those that a registration would be checked against."""
    subject = call.subject(name)
    _, proposal = await _read(call, subject)
    plan = plan_of(call.shard, proposal)
    if text is None:
        versions = registering.predecessors(call.shard, plan)
    elif (number := version_number(text)) == LATEST:
        versions = versions_of(call.shard, subject)[-1:]
    elif subject in call.shard.versions:
        versions = [find_version(call.shard, subject, number)]
    else:
        raise RegistryError(Code.NO_VERSION, f"Version {number} not found.")
    parsed = await call.parser.parse(plan.source)
    await _check_flaws(call, plan, parsed)
    found = await _findings(call, plan, parsed, versions)
    call.warnings = found.warnings
    return {
        "is_compatible": not found.refusals,
        **({"messages": found.refusals} if call.flag("verbose") else {}),
    }


async def register(call: Call, name: str) -> dict[str, Any]:
    """Add a schema to a subject, unless the subject has the schema."""
    body, proposal = await _read(call, call.subject(name, AclOperation.WRITE))
    proposal = replace(proposal, number=body.version or 0)
    wanted_id = body.id if body.id is not None and body.id >= 0 else None
    async with call.registering.setdefault(proposal.subject, asyncio.Lock()):
        for _ in range(ATTEMPTS):
            plan = plan_of(call.shard, proposal)
            if plan.mode is Mode.IMPORT and wanted_id is not None:
                version = await _import(call, plan, wanted_id, body.guid)
            else:
                version = await _find_or_add(call, plan, wanted_id or None)  # Go's clients send 0 for no id
            if version is not None and call.visit.returns_id_only:
                return {"id": version.schema_id.number}
            if version is not None:
                return await call.formatted(version)
    raise RegistryError(Code.TIMEOUT, "The subject keeps changing during the check. Try again.")


async def _find_or_add(call: Call, plan: Plan, wanted_id: int | None) -> Version | None:
    """Returns None if the plan is outdated."""
    found = look_up(call.shard, plan, None)
    if found is None:  # the parser runs only if no version has this very text
        parsed = await call.parser.parse(plan.source, normalize=plan.normalize)
        found = look_up(call.shard, plan, parsed.forms)
        if found is None:
            await _check_flaws(call, plan, parsed)
            _check_mode(call, plan, wanted_id)
            return await _add(call, plan, parsed)
    if wanted_id not in (None, found.schema_id.number):
        message = f"The schema has the id {found.schema_id.number}, not {wanted_id}."
        raise RegistryError(Code.ID_MISMATCH, message)
    return found


def _latest_content(call: Call, plan: Plan) -> Content | None:
    live = versions_of(call.shard, plan.proposal.subject)
    return call.shard.schemas[live[-1].schema_id].content if live else None


async def _check_flaws(call: Call, plan: Plan, parsed: registering.Parsed) -> None:
    follows_flaw = False
    if parsed.flaw and (latest := _latest_content(call, plan)):
        try:
            source = source_of(call.shard, context_of(plan.proposal.subject), latest)
            follows_flaw = bool((await call.parser.parse(source)).flaw)
        except RegistryError as error:
            if error.code is not Code.INVALID_SCHEMA:
                raise
            follows_flaw = True
    parsed.check_flawless(plan.config, follows_flaw=follows_flaw)


async def _findings(call: Call, plan: Plan, parsed: registering.Parsed, versions: list[Version]) -> Findings:
    """Reserved fields count at each level of compatibility, also at NONE."""
    if plan.config.validate_fields:
        latest = _latest_content(call, plan)
        if refusals := contracts.reserved_field_refusals(plan.content, parsed.field_names, latest):
            return Findings(tuple(refusals[:MAX_FINDINGS]))
    return await call.parser.check(call.shard, plan, versions)


def _check_mode(call: Call, plan: Plan, wanted_id: int | None) -> None:
    subject = plan.proposal.subject
    check_writable(call.shard, subject)
    if plan.mode is Mode.IMPORT:
        raise RegistryError(Code.NOT_PERMITTED, f"Subject '{subject}' is in import mode, which needs an id.")
    if wanted_id is not None:
        raise RegistryError(
            Code.NOT_PERMITTED, f"Subject '{subject}' is not in import mode, so an id cannot be given."
        )


async def _add(call: Call, plan: Plan, parsed: registering.Parsed) -> Version | None:
    subject = plan.proposal.subject
    found = await _findings(call, plan, parsed, registering.predecessors(call.shard, plan))
    if found.refusals:
        raise RegistryError(
            Code.INCOMPATIBLE,
            f'Schema being registered is incompatible with an earlier schema for subject "{subject}", '
            f"whose compatibility is {plan.config.compatibility_level}. {' '.join(found.refusals)}",
        )
    if (decided := registering.register(call.shard, plan, parsed, guid_of)) is None:
        return None
    records, version = decided
    _write(call, records, version, "register")
    call.warnings = found.warnings
    if found.warnings:
        Events("registry").warning(
            "registry.values_altered", subject=subject, version=version.number, reason=found.warnings[0]
        )
    return version


async def _import(call: Call, plan: Plan, wanted_id: int, guid: str | None) -> Version | None:
    """Ids are shared by all subjects, so only an administrator of the cluster may choose an id."""
    call.rights.require(AclOperation.ALTER, "")
    parsed = await call.parser.parse(plan.source)
    proposal = plan.proposal
    if plan_of(call.shard, proposal) != plan:  # the state has changed during the parse
        return None
    text = parsed.text if registering.is_descriptor(plan.content) else plan.content.schema
    given = proposal.content
    content = replace(plan.content, schema=text, metadata=given.metadata, rule_set=given.rule_set)
    subject = proposal.subject
    number = proposal.number
    schema_id = SchemaId(context_of(subject), wanted_id)
    if number in (0, LATEST):
        present = holder_in(call.shard, schema_id, subject)
        number = present.number if present else registering.next_number(call.shard, subject)
    version = Version(subject, number, schema_id)
    if records := registering.put_version(call.shard, version, adopted_schema(content, guid, parsed.forms)):
        _write(call, records, version, "import")
    return version


def _write(call: Call, records: list[LogRecord], version: Version, verb: str) -> None:
    call.visit.check_unmirrored()
    change = f"{verb} version {version.number} of {version.subject} with id {version.schema_id.number}"
    call.change(AclOperation.WRITE, version.subject, change, records)
