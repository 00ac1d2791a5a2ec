"""Looks schemas up, and adds versions. The functions raise RegistryError.

The state can change while a parser works, so a registration has three steps:

1. `plan_of` collects everything that the outcome depends on.
2. The shell parses the plan's source, and checks it against the plan's versions.
3. `register` makes the records, unless the state now gives another plan. The shell then begins again.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import partial
from itertools import product
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from coordinator.decision import LogRecord
from coordinator.schemas import contracts
from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.finding import versions_of
from coordinator.schemas.formats import Kind, record_of, version_record
from coordinator.schemas.names import context_of, qualified
from coordinator.schemas.references import pinned, source_of, target_of
from coordinator.schemas.settings import config_in, mode_in
from coordinator.schemas.shard import RegistryShard
from coordinator.schemas.values import (
    LATEST,
    MAX_NUMBER,
    Config,
    Content,
    Forms,
    Mode,
    Source,
    StoredSchema,
    Version,
)

MAX_VERSIONS: Final = 10_000
"""Versions of one subject. One decision deletes them all."""
MAX_CONTEXTS: Final = 1000

_BASE64: Final = re.compile(r"[A-Za-z0-9+/]+={0,2}")


class Proposal(Struct, frozen=True):
    """A schema that a client offers to a subject. `number` is the wanted version, LATEST, or 0 for any."""

    subject: str
    content: Content
    normalize: bool = False
    number: int = 0


class Plan(Struct, frozen=True):
    """The state that decides about a proposal. `content` has pinned references and the inherited contract."""

    proposal: Proposal
    content: Content
    source: Source
    config: Config
    mode: Mode
    versions: tuple[Version, ...]

    @property
    def normalize(self) -> bool:
        return self.proposal.normalize or bool(self.config.normalize)


class Parsed(Struct, frozen=True):
    """A text as the registry would store it. `flaw` is a mistake that older registries let pass."""

    text: str
    forms: Forms
    flaw: str = ""
    field_names: tuple[str, ...] = ()

    def check_flawless(self, config: Config, *, follows_flaw: bool) -> None:
        """Raise RegistryError unless the text may become a new version.

        An import keeps the flaws that its source has accepted, and that source would accept the next version
        too. So a subject whose latest version has a flaw takes flaws, unless the config demands the check.
        """
        validates = not follows_flaw if config.validate_new_schemas is None else config.validate_new_schemas
        if self.flaw and validates:
            remedy = (
                "The config validateNewSchemas=false lets this pass: "
                "`kraft schemas alter :.: --validate-new-schemas false`."
            )
            raise RegistryError(Code.INVALID_SCHEMA, f"Invalid schema: {self.flaw.rstrip('.')}. {remedy}")


def is_descriptor(content: Content) -> bool:
    """Whether the text is a Protobuf descriptor in base64."""
    return content.schema_type == "PROTOBUF" and _BASE64.fullmatch(content.schema) is not None


def plan_of(shard: RegistryShard, proposal: Proposal) -> Plan:
    """The plan for the current state. A contract without a text is for the latest version's text."""
    subject, content = proposal.subject, proposal.content
    context, config, live = context_of(subject), config_in(shard, subject), versions_of(shard, subject)
    previous = shard.schemas[live[-1].schema_id].content if live else None
    if not content.schema:
        if previous is None or (content.metadata is None and content.rule_set is None):
            raise RegistryError(
                Code.INVALID_SCHEMA, "Invalid schema: the field `schema` is empty or missing."
            )
        content = replace(previous, metadata=content.metadata, rule_set=content.rule_set)
    content = contracts.inherited(pinned(shard, context, content), previous, config)
    versions = tuple(shard.versions.get(subject, ()))
    return Plan(
        proposal, content, source_of(shard, context, content), config, mode_in(shard, subject), versions
    )


def look_up(
    shard: RegistryShard, plan: Plan, forms: Forms | None, *, deleted: bool = False, loosely: bool = False
) -> Version | None:
    """The version that fits the plan's schema best, or the newest of several. Without `forms`, by its text.

    `loosely` is for lookups, which also find what a registration would not make: a version without the
    config's contract, or with only the normalized form in common. Records of two such Protobuf schemas can
    have different message indexes.
    """
    proposal, content = plan.proposal, plan.content
    versions = versions_of(shard, proposal.subject, deleted=deleted)[::-1]
    stated = contracts.properties_of(proposal.content).get(contracts.VERSION_PROPERTY)
    if stated == str(next_number(shard, proposal.subject)):
        return None
    if proposal.number == LATEST:
        del versions[1:]
    elif proposal.number:
        versions = [each for each in versions if each.number == proposal.number]
    given = proposal.content if loosely else contracts.inherited(proposal.content, None, plan.config)
    for is_alike in _likenesses(plan, forms, loosely=loosely):
        stored = ((each, shard.schemas[each.schema_id]) for each in versions)
        alike = [(each, schema.content) for each, schema in stored if is_alike(schema)]
        alike.sort(
            key=lambda each: contracts.properties_of(each[1]).get(contracts.VERSION_PROPERTY) != stated
        )
        for offered, (version, found) in product((given, content), alike):
            if contracts.has_same_contract(found, offered):
                return version
    return None


def _likenesses(
    plan: Plan, forms: Forms | None, *, loosely: bool
) -> Iterator[Callable[[StoredSchema], bool]]:
    """The tests for the plan's text and references, strictest first."""
    content = plan.content
    has_frame = partial(_has_same_frame, context_of(plan.proposal.subject), content)
    yield lambda each: each.content.schema == content.schema and has_frame(each.content)
    if forms is None:
        return
    yield lambda each: each.forms.printed == forms.printed and has_frame(each.content)
    if loosely or plan.normalize:
        yield lambda each: each.forms.normalized == forms.normalized and has_frame(each.content)
    if content.schema_type == "AVRO" and not content.references:  # as Java's generated classes send it
        yield lambda each: each.forms.resolved == forms.normalized


def _has_same_frame(context: str, one: Content, other: Content) -> bool:
    """Whether the types and the references are equal."""

    def targets(content: Content) -> set[tuple[str, str, int]]:
        return {(each.name, qualified(each.subject, context), each.version) for each in content.references}

    return one.schema_type == other.schema_type and targets(one) == targets(other)


def predecessors(shard: RegistryShard, plan: Plan) -> list[Version]:
    """The versions that a new version must be compatible with, newest first."""
    versions = versions_of(shard, plan.proposal.subject)[::-1]
    if key := plan.config.compatibility_group:
        group = contracts.properties_of(plan.content).get(key)
        contents = ((each, shard.schemas[each.schema_id].content) for each in versions)
        versions = [each for each, content in contents if contracts.properties_of(content).get(key) == group]
    return versions if str(plan.config.compatibility_level).endswith("_TRANSITIVE") else versions[:1]


def next_number(shard: RegistryShard, subject: str) -> int:
    """The number of a subject's next version."""
    return shard.versions[subject][-1].number + 1 if subject in shard.versions else 1


def register(
    shard: RegistryShard, plan: Plan, parsed: Parsed, guid_of: Callable[[Content], str]
) -> tuple[list[LogRecord], Version] | None:
    """Add a checked schema as the next version. Returns None if the check is stale."""
    if plan_of(shard, plan.proposal) != plan:
        return None
    subject, wanted, content = plan.proposal.subject, plan.proposal.number, plan.content
    context, number = context_of(subject), next_number(shard, subject)
    if wanted not in (0, LATEST, number):
        raise RegistryError(
            Code.INVALID_SCHEMA, f"Invalid schema: the next version is {number}, not {wanted}."
        )
    for reference in content.references:
        target = target_of(shard, context, reference, deleted=False)
        if (kind := shard.schemas[target.schema_id].content.schema_type) != content.schema_type:
            problem = f"the reference {reference.name[:200]!r} is {kind}, and not {content.schema_type}"
            raise RegistryError(Code.INVALID_SCHEMA, f"Invalid schema: {problem}.")
    if wanted or contracts.VERSION_PROPERTY in contracts.properties_of(content):
        content = contracts.numbered(content, number)
    references = tuple(sorted(set(content.references))) if plan.normalize else content.references
    content = replace(content, schema=parsed.text, references=references)
    schema = StoredSchema(content, guid_of(content), parsed.forms)
    alike = (each for each in shard.by_printed.get(parsed.forms.printed, ()) if each.context == context)
    known = next((each for each in alike if is_same_schema(context, shard.schemas[each], schema)), None)
    version = Version(subject, number, known or shard.next_id(context))
    # Otherwise a loop of registrations and soft deletes would fill the subject.
    replaced = [
        record_of(Kind.VERSION, subject, None, each.number)
        for each in plan.versions
        if each.is_deleted and each.schema_id == known and (subject, each.number) not in shard.referrers
    ]
    return put_version(shard, version, schema) + replaced, version


def put_version(shard: RegistryShard, version: Version, schema: StoredSchema) -> list[LogRecord]:
    """Store a version under its id. Neither an id nor a version ever changes its schema."""
    subject, (context, number) = version.subject, version.schema_id
    _check_limits(shard, version, schema.content)
    records = []
    if (known := shard.schemas.get(version.schema_id)) is None:
        records.append(record_of(Kind.SCHEMA, context, schema, number))
    elif not is_same_schema(context, known, schema):
        message = f"Overwrite new schema with id {number} is not permitted: another schema has this id."
        raise RegistryError(Code.NOT_PERMITTED, message)
    records += reserve_ids(shard, context, number)
    present = shard.version(subject, version.number)
    if present is not None and present.schema_id != version.schema_id:
        message = f"Version {version.number} of '{subject}' has the id {present.schema_id.number} already."
        raise RegistryError(Code.NOT_PERMITTED, message)
    if present is None or present.is_deleted != version.is_deleted:
        records.append(version_record(version))
    return records


def reserve_ids(shard: RegistryShard, context: str, highest: int) -> list[LogRecord]:
    """Keep registrations from the ids up to `highest`, for good."""
    if context and context not in shard.counters and len(shard.counters) >= MAX_CONTEXTS:
        raise RegistryError(Code.NOT_PERMITTED, f"The registry has at most {MAX_CONTEXTS} contexts.")
    return [record_of(Kind.COUNTER, context, highest)] if highest > shard.counters.get(context, -1) else []


def is_same_schema(context: str, one: StoredSchema, other: StoredSchema) -> bool:
    """Whether one id of the context can stand for both schemas."""
    return (
        (one.forms.printed == other.forms.printed or one.content.schema == other.content.schema)
        and contracts.properties_of(one.content) == contracts.properties_of(other.content)
        and _has_same_frame(context, one.content, other.content)
        and contracts.has_same_contract(one.content, other.content)
    )


def _check_limits(shard: RegistryShard, version: Version, content: Content) -> None:
    contracts.check_size((content.metadata, content.rule_set))
    is_new = shard.version(version.subject, version.number) is None
    if not (0 <= version.schema_id.number <= MAX_NUMBER and 0 < version.number <= MAX_NUMBER):
        raise RegistryError(Code.NOT_PERMITTED, f"Ids and versions are numbers up to {MAX_NUMBER}.")
    if is_new and len(shard.versions.get(version.subject, ())) >= MAX_VERSIONS:
        message = f"A subject has at most {MAX_VERSIONS} versions. Delete some permanently."
        raise RegistryError(Code.NOT_PERMITTED, message)
