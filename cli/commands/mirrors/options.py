"""The arguments and options of `kraft mirrors`, and their meaning."""

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer
from msgspec.structs import replace

from cli.commands.cluster.options import throttle_rate
from cli.contexts.client_settings import ADDRESS
from cli.frame.completion import complete_contexts, live_names
from cli.frame.connection import ConnectionOptions, checked_address
from cli.frame.invocation import Invocation
from kafkawire.private.mirrors import MirrorSettings
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.mirrors.status import read_listing
from kraft.admin.operations.target import Target
from kraft.admin.operations.units import parse_duration_ms


def complete_mirrors(ctx: typer.Context) -> list[str]:
    """The cluster's mirrors, for the shell's completion."""

    async def names(target: Target) -> list[str]:
        return [mirror.name for mirror in (await read_listing(target)).mirrors]

    return live_names(ctx, names)


def _complete_topics(ctx: typer.Context) -> list[str]:
    async def names(target: Target) -> list[str]:
        topics = (await read_listing(target)).topics
        return [topic.name for topic in topics if ctx.params.get("name") in (None, topic.mirror)]

    return live_names(ctx, names)


def _patterns(flag: str, effect: str) -> object:
    return typer.Option(flag, metavar="PATTERN", help=f"{effect}; can be repeated")


def _cluster(flag: str, meaning: str) -> object:
    return typer.Option(flag, metavar="CLUSTER", help=meaning, autocompletion=complete_contexts)


NewName = Annotated[str, typer.Argument(metavar="NAME", help="A name for the mirror")]
Name = Annotated[str, typer.Argument(metavar="NAME", help="The mirror", autocompletion=complete_mirrors)]
SourceTopics = Annotated[
    list[str] | None, typer.Argument(metavar="[TOPIC]...", help="Topics of the source, or patterns")
]
Topics = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[TOPIC]...", help="Topics or patterns (default: all)", autocompletion=_complete_topics
    ),
]
RequiredTopics = Annotated[
    list[str], typer.Argument(metavar="TOPIC...", help="Topics or patterns", autocompletion=_complete_topics)
]
All = Annotated[bool, typer.Option("--all", help="Copy all topics, also future topics")]
Source = Annotated[str | None, _cluster("--source", "The cluster to copy: a context or HOST:PORT")]
SourceConfig = Annotated[
    Path | None,
    typer.Option(
        "--source-config", metavar="FILE", help="Client properties with the credentials for the source"
    ),
]
OwnSource = Annotated[
    str | None, _cluster("--source", "This cluster, as the old source reaches it: a context or HOST:PORT")
]
To = Annotated[str | None, _cluster("--to", "The old source: a context or HOST:PORT")]
ToConfig = Annotated[
    Path | None, typer.Option("--to-config", metavar="FILE", help="Client properties for the old source")
]
Excluded = Annotated[list[str] | None, _patterns("--exclude", "Exclude these topics")]
Groups = Annotated[list[str] | None, _patterns("--group", "Copy the offsets of only these groups")]
NoGroups = Annotated[bool, typer.Option("--no-groups", help="Do not copy any group's offsets")]
MoreTopics = Annotated[list[str] | None, _patterns("--topic", "Also copy these topics")]
MoreGroups = Annotated[list[str] | None, _patterns("--group", "Also copy the offsets of these groups")]
FewerTopics = Annotated[list[str] | None, _patterns("--remove-topic", "Remove this topic pattern")]
FewerExcluded = Annotated[list[str] | None, _patterns("--remove-exclude", "Remove this exclusion")]
FewerGroups = Annotated[list[str] | None, _patterns("--remove-group", "Remove this group pattern")]
Acls = Annotated[bool | None, typer.Option("--acls/--no-acls", help="Copy the source's ACLs")]
Quotas = Annotated[bool | None, typer.Option("--quotas/--no-quotas", help="Copy the source's quotas")]
Schemas = Annotated[
    bool | None, typer.Option("--schemas/--no-schemas", help="Copy the source's schema registry")
]
SchemasTopic = Annotated[
    str | None,
    typer.Option(
        "--schemas-topic", metavar="TOPIC", help="Like --schemas, for a registry whose topic is not _schemas"
    ),
]
Throttle = Annotated[
    str | None,
    typer.Option(
        "--throttle", metavar="RATE", help="Bytes per second for each broker, such as 50MB, or none"
    ),
]
Replicas = Annotated[
    int | None, typer.Option("--replication-factor", metavar="N", min=1, help="Replicas of new topics")
]
Refresh = Annotated[
    str | None,
    typer.Option(
        "--refresh", metavar="DURATION", help="Interval at which configs and groups are copied (initially 5s)"
    ),
]
Wait = Annotated[
    str, typer.Option("--wait", metavar="DURATION", help="How long to wait for the mirror to catch up")
]
Force = Annotated[
    bool,
    typer.Option(
        "--force", help="Do not contact the source, and accept the loss of records that were not copied"
    ),
]
Discard = Annotated[
    bool, typer.Option("--discard", help="Do not save the removed records in TOPIC.set-aside")
]


def other_cluster(
    session: Invocation, flag: str, cluster: str | None, config: Path | None, default: str | None = None
) -> Invocation:
    """The unopened cluster of `flag` and its file. Without an address in either, the address is `default`."""
    options = ConnectionOptions(command_config=config, timeout=session.target.timeout)
    if cluster is None and ADDRESS in options.given_settings():
        return session.beside(options)
    cluster = cluster or default
    if not cluster:
        advice = f"Pass {flag} HOST:PORT, {flag} CONTEXT, or {flag}-config with {ADDRESS} in the file."
        raise invalid("the other cluster was not specified", advice)
    if ":" in cluster:
        return session.beside(replace(options, bootstrap_server=checked_address(cluster, flag)))
    return session.beside(replace(options, context=cluster))


def edited(
    patterns: Sequence[str], added: list[str] | None, removed: list[str] | None = None
) -> tuple[str, ...]:
    """The patterns after a change. Raises OperationError."""
    for pattern in removed or ():
        if pattern not in patterns:
            raise invalid(f"the mirror has no pattern {pattern!r}", "See `kraft mirrors describe`.")
    if "" in (added or ()):
        raise invalid("a name is empty", "Give a name, or a pattern like 'orders.*'.")
    for pattern in added or ():
        if "," in pattern:
            advice = "Give each name separately. For a comma in a group's name, write ?."
            raise invalid(f"{pattern!r} would be a single name", advice)
    return tuple(
        dict.fromkeys((*(pattern for pattern in patterns if pattern not in (removed or ())), *(added or ())))
    )


def tuned(
    settings: MirrorSettings,
    acls: bool | None,
    quotas: bool | None,
    throttle: str | None,
    replicas: int | None,
    refresh: str | None,
) -> MirrorSettings:
    """The settings with the options that are given. Raises OperationError."""
    return replace(
        settings,
        acls=settings.acls if acls is None else acls,
        quotas=settings.quotas if quotas is None else quotas,
        throttle=None if throttle == "none" else throttle_rate(throttle) or settings.throttle,
        replication_factor=replicas or settings.replication_factor,
        refresh_ms=settings.refresh_ms if refresh is None else parse_duration_ms(refresh),
    )


def with_schemas(settings: MirrorSettings, schemas: bool | None, topic: str | None) -> MirrorSettings:
    """Like `tuned`, for the registry."""
    if topic and schemas is False:
        raise invalid("--schemas-topic and --no-schemas cannot be used together", "Pass one of them.")
    if schemas is None and topic is None:
        return settings
    return replace(settings, schemas=schemas is not False, schemas_topic=topic or "")
