"""`kraft schemas`: the subjects of the cluster's schema registry, or of the registry with a given URL."""

from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Final

import typer
from msgspec.structs import asdict

from cli.commands.mirrors.options import other_cluster
from cli.commands.records.options import decoding_of
from cli.frame.changes import Impact
from cli.frame.connection import ConnectionOptions
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.patterns import NameKind
from cli.terminal.differences import difference_view
from cli.terminal.tables import Block, Fields, Remark, Table, ids
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.schemas import changes, importing, subjects
from kraft.admin.operations.schemas.other_registry import read_registry
from kraft.admin.operations.schemas.settings import CHOICES, describe_settings
from kraft.admin.operations.schemas.subjects import SubjectDetail
from kraft.admin.operations.target import REGISTRY_KEYS, REGISTRY_URL, Target
from kraft.sdk.schemas.api import DEFAULT_CONTEXT

noun = Noun()

_NEEDS: Final = " # needs a subject"


async def connect_registry(session: Invocation) -> None:
    """Connect to the cluster, unless a URL names the registry."""
    if not session.target.has_registry_url:
        await session.connect()


async def _known_subjects(session: Invocation) -> list[str]:
    await connect_registry(session)
    return await subjects.subject_names(session.target)


def _choices(key: str) -> str:
    return ", ".join(CHOICES[key]).lower()


_SUBJECTS: Final = NameKind("subject", _known_subjects, needs_cluster=False)

_Subject = Annotated[str, typer.Argument(metavar="SUBJECT", help="The subject, such as orders-value")]
_Pattern = Annotated[
    str, typer.Argument(metavar="SUBJECT", help="The subject, or a pattern like 'orders-*'"), _SUBJECTS
]
_Version = Annotated[int | None, typer.Option("--version", metavar="N", help="The version (default: latest)")]


@noun.command(
    "list",
    task="list the subjects",
    connect=False,
    examples=[
        "kraft schemas list",
        "kraft schemas list -X schema.registry.url=http://localhost:8081  # needs a registry",
    ],
)
async def list_subjects(
    session: Invocation,
    pattern: Annotated[str | None, typer.Argument(metavar="PATTERN", help="Such as 'orders-*'")] = None,
    deleted: Annotated[bool, typer.Option("--deleted", help="List the soft-deleted subjects")] = False,
    schema_id: Annotated[
        int | None, typer.Option("--id", metavar="N", help="List the versions with this id")
    ] = None,
) -> None:
    """List the subjects with their latest versions."""
    if deleted and schema_id is not None:
        raise invalid("--deleted and --id cannot be used together", "Pass one of them.")
    await connect_registry(session)
    if schema_id is None:
        found = await subjects.list_subjects(session.target, pattern, deleted=deleted)
    else:
        found = await subjects.list_holders(session.target, schema_id, pattern)
    rows = [(subject.name, subject.format, subject.version, subject.id) for subject in found.subjects]
    table = Table(("subject", "format", "version", "id"), rows, Remark("no subjects"))
    session.show(found, lambda: [table], (subject.name for subject in found.subjects))


@noun.command(
    "describe",
    task="describe subject {subject!r}",
    connect=False,
    examples=[f"kraft schemas describe orders-value {_NEEDS}"],
)
async def describe(session: Invocation, subject: _Subject, version: _Version = None) -> None:
    """Show a subject's versions, compatibility level, mode, references and schema."""
    await connect_registry(session)
    found = await subjects.describe_subject(session.target, subject, version)
    session.show(found, lambda: _description(found), [found.name])


@noun.command(
    "get",
    task="get the schema of {subject!r}",
    connect=False,
    examples=[f"kraft schemas get orders-value --version 1 {_NEEDS}"],
)
async def get(session: Invocation, subject: _Subject, version: _Version = None) -> None:
    """Print only the text of a schema, to be saved in a file."""
    await connect_registry(session)
    found = await subjects.describe_subject(session.target, subject, version)
    session.show(found, lambda: _lines(found), [found.name])


@noun.command(
    "diff",
    task="compare versions of {subject!r}",
    connect=False,
    examples=[f"kraft schemas diff orders-value {_NEEDS}"],
)
async def diff(
    session: Invocation,
    subject: _Subject,
    version: _Version = None,
    since: Annotated[
        int | None, typer.Option("--against", metavar="N", help="The other version (default: the one before)")
    ] = None,
) -> None:
    """Show the changes between two versions."""
    await connect_registry(session)
    found = await subjects.compare_versions(session.target, subject, version, since)
    head = f"version {found.version} of {subject}{f', against version {found.since}' if found.since else ''}"
    session.show(found, lambda: [head, *(list(difference_view(found.lines)) or ["no difference"])], [subject])


@noun.command(
    "settings", task="read the registry's settings", connect=False, examples=["kraft schemas settings"]
)
async def settings(
    session: Invocation,
    scope: Annotated[
        str, typer.Argument(metavar="SUBJECT", help="A subject, or a context like :.eu:")
    ] = DEFAULT_CONTEXT,
) -> None:
    """Show the compatibility level and the mode of the registry, or those that apply to a subject."""
    await connect_registry(session)
    found = await describe_settings(session.target, scope)
    session.show(found, lambda: [Fields(asdict(found))], [scope])


@noun.command(
    "register",
    task="register {file} in {subject!r}",
    changes=True,
    connect=False,
    examples=[
        """echo '{"type": "record", "name": "Refund", "fields": []}' > refund.avsc""",
        "kraft schemas register refunds-value refund.avsc",
    ],
)
async def register(
    session: Invocation,
    subject: _Pattern,
    file: Annotated[
        str, typer.Argument(metavar="FILE", help="A schema: .avsc, .json, .proto, .desc, or FORMAT:FILE")
    ],
    references: Annotated[
        list[str] | None,
        typer.Option(
            "--reference",
            metavar="NAME=SUBJECT[@N]",
            help="A type, import or $ref that another subject has; can be repeated",
        ),
    ] = None,
    import_roots: Annotated[
        list[Path] | None,
        typer.Option(
            "--proto-path",
            "-I",
            metavar="FOLDER",
            help="A root of the imports, as for protoc; can be repeated (default: folders near the file)",
        ),
    ] = None,
) -> None:
    """Add a schema to a subject. With --dry-run, only check that the schema is compatible."""
    source = decoding_of(file)
    if source.schema_file is None:
        raise invalid(f"{file!r} is not a file", "Name a schema file, such as order.avsc.")
    await connect_registry(session)
    found = [
        await changes.find_reference(session.target, subject, reference)
        for reference in map(changes.parse_reference, references or ())
    ]
    schema = await changes.schema_in_file(
        session.target, Path(source.schema_file), source.format, found, import_roots or ()
    )
    result = await changes.plan_registration(session.target, subject, schema)
    plan = result
    session.warn(*result.notes)
    if not result.is_new:
        line = f"{subject} has this schema already, as version {result.version} with id {result.id}"
    elif session.proceeds(f"register {source.schema_file} in {subject}"):
        result = await changes.apply_registration(session.target, plan, schema)
        session.warn(*(note for note in result.notes if note not in plan.notes))
        session.done(line := f"registered version {result.version} of {subject} with id {result.id}")
    else:
        line = f"would register {source.schema_file} as the next version of {subject}"
    session.show(result, lambda: [line], [subject])


@noun.command(
    "alter",
    task="alter subject {subject!r}",
    changes=True,
    connect=False,
    examples=[
        f"kraft schemas alter orders-value --compatibility full {_NEEDS}",
        "kraft schemas alter :.: --mode readwrite",
    ],
)
async def alter(
    session: Invocation,
    subject: _Pattern,
    *,
    level: Annotated[
        str | None, typer.Option("--compatibility", metavar="LEVEL", help=_choices("compatibility"))
    ] = None,
    mode: Annotated[str | None, typer.Option("--mode", metavar="MODE", help=_choices("mode"))] = None,
    policy: Annotated[
        str | None, typer.Option("--policy", metavar="POLICY", help="For JSON Schema: strict, lenient")
    ] = None,
    normalize: Annotated[
        str | None,
        typer.Option("--normalize", metavar="true|false", help="Store schemas in their normal form"),
    ] = None,
    validate_new_schemas: Annotated[
        str | None,
        typer.Option(
            "--validate-new-schemas",
            metavar="true|false",
            help="Reject invalid schemas, such as one with a default of the wrong type",
        ),
    ] = None,
    validate_fields: Annotated[
        str | None,
        typer.Option(
            "--validate-fields",
            metavar="true|false",
            help="Reject fields that the schema's metadata reserves",
        ),
    ] = None,
    inherit: Annotated[
        bool, typer.Option("--inherit", help="Remove the subject's own config and mode")
    ] = False,
) -> None:
    """Set the compatibility level for new versions, or the mode.

    The subject :.: stands for the registry's defaults, and :.eu: for those of a context.
    """
    await connect_registry(session)
    given = {"compatibility": level, "mode": mode, "policy": policy, "normalize": normalize}
    given |= {"validateNewSchemas": validate_new_schemas, "validateFields": validate_fields}
    plan = await changes.plan_settings_change(session.target, subject, given, inherits=inherit)
    name = "the registry" if subject == DEFAULT_CONTEXT else subject
    parts = [f"let {name} inherit its settings"] if inherit else []
    action = "; ".join(parts + [f"set the {key} of {name} to {value}" for key, value in plan.values.items()])
    if session.proceeds(action):
        await changes.apply_settings_change(session.target, plan)
        session.done(action)
    before = f", from {plan.before}" if plan.before and list(plan.values) == ["compatibility"] else ""
    line = f"{'would ' if session.is_preview else ''}{action}{before}"
    session.show(plan, lambda: [line], [subject])


@noun.command(
    "delete",
    task="delete subject {subject!r}",
    changes=True,
    connect=False,
    examples=[f"kraft schemas delete orders-value {_NEEDS}"],
)
async def delete(
    session: Invocation,
    subject: _Pattern,
    version: Annotated[int | None, typer.Option("--version", metavar="N", help="Only this version")] = None,
    permanent: Annotated[
        bool,
        typer.Option("--permanent", help="Delete the ids too, which makes records with these ids unreadable"),
    ] = False,
) -> None:
    """Delete a subject, or one of its versions. By default, the registry keeps the schemas' ids."""
    await connect_registry(session)
    plan = session.previewed(
        await changes.plan_subject_deletion(session.target, subject, version, permanent=permanent)
    )
    what = f"version {version} of {subject}"
    if plan.is_whole:
        what = f"subject {subject} with {counted(len(plan.versions), 'version')}"
    what += " permanently" if permanent else ""
    if session.proceeds(f"delete {what}", Impact.DESTROYS):
        await changes.apply_subject_deletion(session.target, plan)
        session.done(f"deleted {what}")
    session.show(plan, lambda: [f"{'would delete' if session.is_preview else 'deleted'} {what}"], [subject])


@noun.command(
    "import",
    task="import the schemas",
    changes=True,
    previews=True,
    connect=False,
    examples=["kraft schemas import --source http://localhost:8081 --execute  # needs a registry"],
)
async def import_registry(
    session: Invocation,
    source: Annotated[
        str | None,
        typer.Option(
            "--source", metavar="SOURCE", help="A registry's URL, or its cluster: a context or HOST:PORT"
        ),
    ] = None,
    source_config: Annotated[
        Path | None,
        typer.Option(
            "--source-config", metavar="FILE", help="Client properties with the credentials for the source"
        ),
    ] = None,
    topic: Annotated[
        str | None,
        typer.Option("--topic", metavar="TOPIC", help="Read this topic of the cluster, such as _schemas"),
    ] = None,
) -> None:
    """Import another registry with its ids, versions and configs. Shows a preview without --execute.

    A later run imports only new schemas. If any schema conflicts with this registry, nothing is imported.
    """
    other = await _import_source(session, source, source_config, topic)
    await connect_registry(session)
    with session.progress("reading", unit="subjects") as bar:
        snapshot = await read_registry(other, topic, bar.update)
    report, due = await importing.plan_import(session.target, snapshot)
    news = f"{counted(report.changed_versions, 'version')} and {counted(report.changed_configs, 'config')}"
    line = f"would import {news}" if due else "nothing is new"
    if due and session.proceeds(f"import {news}"):
        with session.progress("importing", len(due), "changes") as bar:
            report = await importing.apply_import(session.target, report, due, bar.update)
        session.done(line := f"imported {news}")
    session.warn(*report.warnings)
    found = (
        f"the source has {counted(report.versions, 'version')} in {counted(len(report.subjects), 'subject')}"
    )
    session.show(report, lambda: [found, line], report.subjects)
    if not session.is_preview:
        importing.require_parsed(report)


async def _import_source(
    session: Invocation, source: str | None, config: Path | None, topic: str | None
) -> Target:
    """The source never gets the logins of this command's own cluster."""
    given = ConnectionOptions(command_config=config).given_settings()
    settings: dict[str, object] = {key: given[key] for key in REGISTRY_KEYS if key in given}
    if source is None and config is None:
        raise invalid("the source was not specified", "Pass --source with a URL, HOST:PORT or a context.")
    if source and source.lower().startswith(("http://", "https://")):
        if topic:
            raise invalid("--topic needs a cluster as the source, not a URL", "Pass --source HOST:PORT.")
        settings[REGISTRY_URL] = source
    elif source or topic or REGISTRY_URL not in settings:
        other = other_cluster(session, "--source", source, config)
        await (other.connect() if topic else connect_registry(other))
        return other.target
    return Target({"bootstrap.servers": session.target.address, **settings}, timeout=session.target.timeout)


def _description(found: SubjectDetail) -> Iterator[Block]:
    yield Fields(
        {
            "subject": found.name,
            "format": found.format,
            "version": found.version,
            "id": found.id,
            "versions": ids(found.versions),
            "compatibility": found.compatibility,
            "mode": found.mode,
            "guid": found.guid,
        }
    )
    if found.references:
        rows = [(reference.name, reference.subject, reference.version) for reference in found.references]
        yield from ("", Table(("reference", "subject", "version"), rows))
    if found.referenced_by:
        users = [(referrer.subject, referrer.version) for referrer in found.referenced_by]
        yield from ("", Table(("referenced by", "version"), users))
    yield from ("", *_lines(found))


def _lines(found: SubjectDetail) -> list[Block]:
    return [line.expandtabs(4) for line in found.schema.replace("\r\n", "\n").split("\n")]
