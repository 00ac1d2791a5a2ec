"""Looks schemas up, and adds versions. The functions raise RegistryError.

The state can change while a parser works, so a registration has three steps:

1. `plan_of` collects everything that the outcome depends on.
2. The shell parses the plan's source, and checks it against the plan's versions.
3. `register` makes the records, unless the state now gives another plan. The shell then begins again.
"""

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
    SchemaId,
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
        validates = config.validate_new_schemas
        if validates is None:
            validates = not follows_flaw
        if self.flaw and validates:
            remedy = (
                "The config validateNewSchemas=false allows this: "
                "`kraft schemas alter :.: --validate-new-schemas false`."
            )
            raise RegistryError(Code.INVALID_SCHEMA, f"Invalid schema: {self.flaw.rstrip('.')}. {remedy}")


def is_descriptor(content: Content) -> bool:
    """Whether the text is a Protobuf descriptor in base64."""
    return content.schema_type == "PROTOBUF" and _BASE64.fullmatch(content.schema) is not None


def plan_of(shard: RegistryShard, proposal: Proposal) -> Plan:
    """The plan for the current state. A proposal with only metadata or rules gets the latest text."""
    subject = proposal.subject
    content = proposal.content
    context = context_of(subject)
    config = config_in(shard, subject)
    live = versions_of(shard, subject)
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
    """The version that has the plan's schema. Without `forms`, only the very same text counts.

    The same text wins over the same printed form, and that wins over the same normalized form. Among equals,
    the version with the proposal's `confluent:version` wins, and then the newest.

    A registration must find only a version that it would have made itself. A lookup passes `loosely`, and
    finds two more kinds of versions:

    - a version without the metadata and rules that the config now adds to each new version
    - a version that has only the normalized form in common. In Protobuf, such a version can have other
      message indexes, so its id must not be given to a producer that registers
    """
    proposal = plan.proposal
    stated_number = contracts.stated_version(proposal.content)
    if stated_number == str(next_number(shard, proposal.subject)):  # the client asks for a new version
        return None
    candidates = versions_of(shard, proposal.subject, deleted=deleted)[::-1]
    if proposal.number == LATEST:
        del candidates[1:]
    elif proposal.number:
        candidates = [version for version in candidates if version.number == proposal.number]

    def content_of(version: Version) -> Content:
        return shard.schemas[version.schema_id].content

    own_contract = proposal.content if loosely else contracts.inherited(proposal.content, None, plan.config)
    for matches in _text_comparisons(plan, forms, loosely=loosely):
        matching = [version for version in candidates if matches(shard.schemas[version.schema_id])]
        matching.sort(key=lambda version: contracts.stated_version(content_of(version)) != stated_number)
        for contract, version in product((own_contract, plan.content), matching):
            if contracts.has_same_contract(content_of(version), contract):
                return version
    return None


def _text_comparisons(
    plan: Plan, forms: Forms | None, *, loosely: bool
) -> Iterator[Callable[[StoredSchema], bool]]:
    """The ways in which a stored schema can match the plan's text and references, strictest first."""
    content = plan.content
    has_same_rest = partial(_has_same_type_and_references, context_of(plan.proposal.subject), content)
    yield lambda stored: stored.content.schema == content.schema and has_same_rest(stored.content)
    if forms is None:
        return
    yield lambda stored: stored.forms.printed == forms.printed and has_same_rest(stored.content)
    if loosely or plan.normalize:
        yield lambda stored: stored.forms.normalized == forms.normalized and has_same_rest(stored.content)
    if content.schema_type == "AVRO" and not content.references:
        # Java's generated classes send a schema with its referenced types written out.
        yield lambda stored: stored.forms.resolved == forms.normalized


def _has_same_type_and_references(context: str, one: Content, other: Content) -> bool:
    def targets(content: Content) -> set[tuple[str, str, int]]:
        return {
            (reference.name, qualified(reference.subject, context), reference.version)
            for reference in content.references
        }

    return one.schema_type == other.schema_type and targets(one) == targets(other)


def predecessors(shard: RegistryShard, plan: Plan) -> list[Version]:
    """The versions that a new version must be compatible with, newest first."""
    versions = versions_of(shard, plan.proposal.subject)[::-1]
    if key := plan.config.compatibility_group:
        group = contracts.properties_of(plan.content).get(key)
        versions = [
            version
            for version in versions
            if contracts.properties_of(shard.schemas[version.schema_id].content).get(key) == group
        ]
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
    subject = plan.proposal.subject
    wanted = plan.proposal.number
    content = plan.content
    context = context_of(subject)
    number = next_number(shard, subject)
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
    known_id = _id_of(shard, context, schema)
    version = Version(subject, number, known_id or shard.next_id(context))
    # The new version replaces the soft-deleted versions with its id. Otherwise a loop of registrations and
    # soft deletes would fill the subject.
    tombstones = [
        record_of(Kind.VERSION, subject, None, old.number)
        for old in plan.versions
        if old.is_deleted and old.schema_id == known_id and (subject, old.number) not in shard.referrers
    ]
    return put_version(shard, version, schema) + tombstones, version


def _id_of(shard: RegistryShard, context: str, schema: StoredSchema) -> SchemaId | None:
    """The id that the schema already has in the context, under any subject."""
    for schema_id in shard.by_printed.get(schema.forms.printed, ()):
        if schema_id.context == context and is_same_schema(context, shard.schemas[schema_id], schema):
            return schema_id
    return None


def put_version(shard: RegistryShard, version: Version, schema: StoredSchema) -> list[LogRecord]:
    """Store a version under its id. Neither an id nor a version ever changes its schema."""
    subject = version.subject
    context, number = version.schema_id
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
        message = f"Version {version.number} of '{subject}' already has the id {present.schema_id.number}."
        raise RegistryError(Code.NOT_PERMITTED, message)
    if present is None or present.is_deleted != version.is_deleted:
        records.append(version_record(version))
    return records


def reserve_ids(shard: RegistryShard, context: str, highest: int) -> list[LogRecord]:
    """Raise the context's counter, so that no later registration gets an id up to `highest`."""
    if context and context not in shard.counters and len(shard.counters) >= MAX_CONTEXTS:
        raise RegistryError(Code.NOT_PERMITTED, f"The registry can have at most {MAX_CONTEXTS} contexts.")
    return [record_of(Kind.COUNTER, context, highest)] if highest > shard.counters.get(context, -1) else []


def is_same_schema(context: str, one: StoredSchema, other: StoredSchema) -> bool:
    """Whether one id of the context can stand for both schemas."""
    has_same_text = one.forms.printed == other.forms.printed or one.content.schema == other.content.schema
    return (
        has_same_text
        and contracts.properties_of(one.content) == contracts.properties_of(other.content)
        and _has_same_type_and_references(context, one.content, other.content)
        and contracts.has_same_contract(one.content, other.content)
    )


def _check_limits(shard: RegistryShard, version: Version, content: Content) -> None:
    contracts.check_size((content.metadata, content.rule_set))
    is_new = shard.version(version.subject, version.number) is None
    if not (0 <= version.schema_id.number <= MAX_NUMBER and 0 < version.number <= MAX_NUMBER):
        raise RegistryError(Code.NOT_PERMITTED, f"Ids and versions are numbers up to {MAX_NUMBER}.")
    if is_new and len(shard.versions.get(version.subject, ())) >= MAX_VERSIONS:
        message = f"A subject can have at most {MAX_VERSIONS} versions. Delete some permanently."
        raise RegistryError(Code.NOT_PERMITTED, message)
