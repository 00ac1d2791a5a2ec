"""The verbs of `kraft-node takeover`. They import the server on use."""

from pathlib import Path
from typing import Annotated

import typer

from cli.frame.changes import ChangeMode, DryRun, ExecuteAfterPreview, Yes
from cli.frame.help import HelpedCommand, HelpedGroup

takeover_commands = typer.Typer(
    name="takeover", cls=HelpedGroup, help="Check a takeover of Apache Kafka's data; release or discard it."
)

_Config = Annotated[
    Path | None, typer.Option("--config", "-c", help="The node's configuration file, as for run")
]
_LogDirs = Annotated[str | None, typer.Option(help="Kafka's log directories, comma-separated")]
_Assignments = Annotated[
    list[str] | None, typer.Option("--set", metavar="KEY=VALUE", help="Any setting; can be repeated")
]


@takeover_commands.command(cls=HelpedCommand, epilog="kraft takeover check --log-dirs kafka-logs")
def check(config: _Config = None, log_dirs: _LogDirs = None, set_: _Assignments = None) -> None:
    """Show what run --take-over would keep and lose, or what prevents it. Kafka may still run."""
    from cli.takeover.running import NodeFlags, run_check

    raise typer.Exit(run_check(NodeFlags(config, log_dirs, tuple(set_ or ()))))


@takeover_commands.command(cls=HelpedCommand, epilog="kraft takeover release --log-dirs kafka-logs --execute")
def release(
    config: _Config = None,
    log_dirs: _LogDirs = None,
    set_: _Assignments = None,
    dry_run: DryRun = False,
    execute: ExecuteAfterPreview = False,
    yes: Yes = False,
) -> None:
    """Remove Kafka's files from this node, which ends the way back. The node may run."""
    from cli.takeover.running import NodeFlags, run_release

    mode = ChangeMode(True, dry_run, execute, yes).checked()
    raise typer.Exit(run_release(NodeFlags(config, log_dirs, tuple(set_ or ())), mode))


@takeover_commands.command(cls=HelpedCommand, epilog="kraft takeover discard --log-dirs kafka-logs")
def discard(
    config: _Config = None,
    log_dirs: _LogDirs = None,
    set_: _Assignments = None,
    dry_run: DryRun = False,
    execute: ExecuteAfterPreview = False,
    yes: Yes = False,
) -> None:
    """Remove a stopped node's own files, with all that was written since the takeover. Kafka's files stay."""
    from cli.takeover.running import NodeFlags, run_discard

    mode = ChangeMode(True, dry_run, execute, yes).checked()
    raise typer.Exit(run_discard(NodeFlags(config, log_dirs, tuple(set_ or ())), mode))
