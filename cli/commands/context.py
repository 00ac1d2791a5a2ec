"""`kraft context`."""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import Annotated

import msgspec
import typer
from msgspec.structs import replace

from cli.contexts.client_settings import canonical, without_secrets
from cli.contexts.importing import context_of, import_file, usual_files
from cli.contexts.protection import remember_cluster_id
from cli.contexts.store import ClusterContext, Colour, ContextFile, editing_contexts, load_contexts
from cli.frame.changes import Impact
from cli.frame.completion import complete_contexts
from cli.frame.connection import ConnectionOptions
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.tables import Fields, Remark, Styled, Table
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, not_found
from kraft.admin.operations.name_patterns import matching
from kraft.admin.operations.target import Target
from kraft.admin.operations.tokens import CLIENT_SECRET, ENDPOINT

noun = Noun()

_ADD = "kraft context add local --bootstrap-server localhost:9092"
_NAME = typer.Argument(help="The context's name", autocompletion=complete_contexts)
AddressOption = Annotated[
    str | None, typer.Option("--bootstrap-server", "-b", metavar="HOST:PORT", help="Brokers, comma-separated")
]
SettingsFile = Annotated[
    Path | None,
    typer.Option(metavar="FILE", help="Take TLS and SASL from the properties of a Java client or of kcat"),
]
Settings = Annotated[
    list[str] | None,
    typer.Option("-X", metavar="KEY=VALUE", help="A client setting or schema.registry.url; can be repeated"),
]
AskPassword = Annotated[
    bool,
    typer.Option("--ask-password", help="Read sasl.password, or an OAuth secret, from the keyboard or stdin"),
]
Marking = Annotated[
    Colour | None, typer.Option("--colour", "--color", metavar="COLOUR", help=", ".join(Colour))
]
Protected = Annotated[
    bool | None, typer.Option(help="Ask for the context's name before anything is destroyed")
]


class ShownContext(msgspec.Struct, frozen=True):
    """A context without its secrets."""

    name: str
    address: str
    current: bool
    protected: bool
    colour: Colour | None
    cluster_id: str | None
    settings: dict[str, str]


@noun.local("list", task="list the contexts", examples=["kraft context list"])
async def list_(session: Invocation) -> None:
    """List the contexts. A star marks the current context."""
    stored = load_contexts()
    shown = [_shown(stored, name) for name in stored.names]
    rows = (
        (
            Styled(context.name + ("*" if context.current else ""), f"bold {context.colour or ''}"),
            context.protected,
            context.settings.get("security.protocol"),
            context.address,
        )
        for context in shown
    )
    table = Table(
        ("context", "protected", "security", "address"),
        rows,
        Remark("no contexts; see `kraft context add --help`"),
    )
    session.show({"contexts": shown}, lambda: [table], stored.names)
    _warn_of_variables(session, stored)


@noun.local("describe", task="describe the context", examples=[_ADD, "kraft context describe local"])
async def describe(session: Invocation, name: Annotated[str | None, _NAME] = None) -> None:
    """Show a context, by default the current context. Secrets stay hidden."""
    stored = load_contexts()
    name = name or os.environ.get("KRAFT_CONTEXT") or stored.current
    if name is None:
        raise OperationError(FailureKind.NOT_FOUND, "no context is current", "See `kraft context list`.")
    shown = _shown(stored, name)
    fields = {
        key.replace("_", " "): value
        for key, value in msgspec.structs.asdict(shown).items()
        if key != "settings"
    }
    session.show(shown, lambda: [Fields(fields | shown.settings)], [name])


@noun.local(
    "add",
    task="add context {name!r}",
    changes=True,
    examples=[
        f"{_ADD} --use",
        "kraft context add prod -b localhost:9092 --colour red --protected",
        "kraft context add cloud -b localhost:9094 -X sasl.username=ann --ask-password  # needs a password",
    ],
)
async def add(
    session: Invocation,
    name: Annotated[str, typer.Argument(help="The new context's name")],
    bootstrap_server: AddressOption = None,
    command_config: SettingsFile = None,
    client_settings: Settings = None,
    ask_password: AskPassword = False,
    colour: Marking = None,
    protected: Protected = None,
    use: Annotated[bool, typer.Option("--use", help="Make the context current")] = False,
) -> None:
    """Give a cluster a name, and store its address and credentials.

    Credentials imply TLS, unless security.protocol is SASL_PLAINTEXT.
    """
    given = _given(
        session, ConnectionOptions(bootstrap_server, None, command_config, client_settings), ask_password
    )
    context = replace(context_of(name, given), colour=colour, protected=bool(protected))
    Target(context.client_settings)  # checks the settings
    with _editing(session, f"add context {name}") as stored:
        _refuse_taken(stored, name, "Choose another name, or use `kraft context alter`.")
        stored.put(context)
        if use:
            stored.current = name
    await _report(session, "added", [context])
    if use:
        _warn_of_variables(session, stored)


@noun.local(
    "alter",
    task="alter context {name!r}",
    changes=True,
    examples=[_ADD, "kraft context alter local --colour green"],
)
async def alter(
    session: Invocation,
    name: Annotated[str, _NAME],
    bootstrap_server: AddressOption = None,
    command_config: SettingsFile = None,
    client_settings: Settings = None,
    unset: Annotated[
        list[str] | None, typer.Option(metavar="KEY", help="Remove a setting; can be repeated")
    ] = None,
    ask_password: AskPassword = False,
    colour: Marking = None,
    protected: Protected = None,
) -> None:
    """Change a context's address, settings, colour or protection."""
    given = _given(
        session, ConnectionOptions(bootstrap_server, name, command_config, client_settings), ask_password
    )
    with _editing(session, f"alter context {name}") as stored:
        before = stored.named(name)
        kept = before.client_settings
        for key in canonical(dict.fromkeys(unset or (), "")):
            if kept.pop(key, None) is None:
                raise not_found("setting", key, kept, shell_safe(t"See `kraft context describe {name}`."))
        context = _successor(before, context_of(name, kept | given), colour, protected)
        Target(context.client_settings)  # checks the settings
        stored.put(context)
    await _report(session, "altered", [context], renew_id=protected or context.address != before.address)


@noun.local(
    "use", task="change the current context", changes=True, examples=[_ADD, "kraft context use local"]
)
async def use_(
    session: Invocation,
    name: Annotated[str | None, _NAME] = None,
    none: Annotated[bool, typer.Option("--none", help="Use no context, and so localhost:9092")] = False,
) -> None:
    """Choose the context of all commands that name no cluster."""
    if (name is None) != none:
        raise invalid("either a name or --none is required", "See `kraft context list`.")
    with _editing(session, f"use {name or 'no context'}") as stored:
        stored.current = None if name is None else stored.named(name).name
    if session.is_preview:
        return
    session.show({"current": name}, lambda: [f"using {name or 'no context'}"], filter(None, [name]))
    _warn_of_variables(session, stored)


@noun.local(
    "delete", task="delete context {name!r}", changes=True, examples=[_ADD, "kraft context delete local"]
)
async def delete(
    session: Invocation,
    name: Annotated[str, typer.Argument(help="A context, or a pattern", autocompletion=complete_contexts)],
) -> None:
    """Forget a context, with its credentials and its protection. The cluster stays as it is."""
    before = load_contexts()
    names = session.previewed(matching("context", [name], before.names))
    shown = [_shown(before, context_name) for context_name in names]
    with _editing(session, f"delete context {', '.join(names)}", Impact.DESTROYS) as stored:
        stored.contexts = [context for context in stored.contexts if context.name not in names]
        if stored.current in names:
            stored.current = None
    verb = "would delete" if session.is_preview else "deleted"
    session.show(
        {"contexts": shown}, lambda: [f"{verb} context {context_name}" for context_name in names], names
    )


@noun.local(
    "import",
    task="import contexts",
    changes=True,
    examples=[
        "echo bootstrap.servers=localhost:9092 > client.properties",
        "kraft context import client.properties --name staging",
    ],
)
async def import_(
    session: Invocation,
    file: Annotated[
        Path | None, typer.Argument(help="The file (default: the usual files of rpk, kafkactl and kcat)")
    ] = None,
    name: Annotated[
        str | None, typer.Option(help="The context's name (default: the name of the profile or file)")
    ] = None,
    bootstrap_server: AddressOption = None,
    colour: Marking = None,
    protected: Protected = None,
    overwrite: Annotated[
        bool, typer.Option("--overwrite", help="Replace the address and settings of existing contexts")
    ] = False,
) -> None:
    """Import the files of rpk, kafkactl and kcat, or a Java client's properties."""
    overrides = ConnectionOptions(bootstrap_server).given_settings()
    files = [import_file(path, name, overrides) for path in ([file] if file else usual_files())]
    imported = ContextFile()
    names = [context.name for imported_file in files for context in imported_file.contexts]
    impact = Impact.DESTROYS if overwrite and set(names) & set(load_contexts().names) else Impact.ADDS
    with _editing(session, f"import context {', '.join(names)}", impact) as stored:
        for context in (context for imported_file in files for context in imported_file.contexts):
            _refuse_taken(imported, context.name, "Give each profile its own name.")
            if not overwrite:
                _refuse_taken(stored, context.name, "Pass --name or --overwrite.")
            before = stored.named(context.name) if context.name in stored.names else context
            imported.put(_successor(before, context, colour, protected))
            stored.put(imported.named(context.name))
    session.warn(*(warning for imported_file in files for warning in imported_file.warnings))
    await _report(session, "imported", imported.contexts)


@contextmanager
def _editing(session: Invocation, action: str, impact: Impact = Impact.ADDS) -> Iterator[ContextFile]:
    """The contexts, whose changes are written unless this is a preview."""
    with editing_contexts() if session.proceeds(action, impact) else nullcontext(load_contexts()) as stored:
        yield stored


def _given(session: Invocation, options: ConnectionOptions, ask_password: bool) -> dict[str, str]:
    settings = options.given_settings()
    if ask_password:
        stored = load_contexts().named(options.context).settings if options.context else {}
        key, prompt = (
            (CLIENT_SECRET, "Client secret: ")
            if ENDPOINT in stored | settings
            else ("sasl.password", "Password: ")
        )
        settings[key] = session.terminal.ask_secret(prompt)
    return settings


def _successor(
    before: ClusterContext, new: ClusterContext, colour: Colour | None, protected: bool | None
) -> ClusterContext:
    return replace(
        new,
        colour=colour or before.colour,
        protected=before.protected if protected is None else protected,
        cluster_id=before.cluster_id,
    )


def _refuse_taken(stored: ContextFile, name: str, next_step: str) -> None:
    if name in stored.names:
        raise OperationError(FailureKind.CONFLICT, f"the name {name!r} is already in use", next_step)


async def _report(
    session: Invocation, verb: str, contexts: Sequence[ClusterContext], *, renew_id: bool = False
) -> None:
    """Store the missing cluster ids of protected contexts, and print the contexts.

    With `renew_id`, known ids are fetched again too.
    """
    if session.is_preview:
        return
    for context in contexts:
        session.done(f"{verb} context {context.name}")
    for context in (
        context for context in contexts if context.protected and (renew_id or context.cluster_id is None)
    ):
        try:
            async with Target(context.client_settings) as target:
                remember_cluster_id(context, target)
        except OperationError as error:
            state = (
                f"until its first use, {context.name} is protected by its address only"
                if context.cluster_id is None
                else f"{context.name} keeps the cluster id {context.cluster_id}"
            )
            session.warn(f"{state}: {error.reason}")
    stored = load_contexts()
    names = [context.name for context in contexts]
    session.show({"contexts": [_shown(stored, name) for name in names]}, session.finished.values, names)


def _shown(stored: ContextFile, name: str) -> ShownContext:
    context = stored.named(name)
    return ShownContext(
        name=name,
        address=context.address,
        current=name == stored.current,
        protected=context.protected,
        colour=context.colour,
        cluster_id=context.cluster_id,
        settings=without_secrets(context.settings),
    )


def _warn_of_variables(session: Invocation, stored: ContextFile) -> None:
    if stored.current is not None:
        variables = filter(os.environ.get, ("KRAFT_CONTEXT", "KRAFT_BOOTSTRAP"))
        session.warn(*(f"{variable} is set, and overrides the current context" for variable in variables))
