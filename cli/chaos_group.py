"""`kraft chaos`: `app`, and the commands of the package `chaos`, all with the usual help pages."""

import typer

from cli.chaos_app.command import EXAMPLES, try_program
from cli.frame.help import HelpedCommand, HelpedGroup, WrappingCommand


def chaos_group() -> typer.Typer:
    """The group, with `app` as its only command."""
    group = typer.Typer(
        name="chaos",
        cls=HelpedGroup,
        context_settings={"help_option_names": ["--help", "-h"]},
        pretty_exceptions_enable=False,
    )

    @group.callback()
    def about() -> None:
        """Inject faults into your own program or into a cluster, and check that no record is lost."""

    group.command("app", cls=WrappingCommand, epilog="\n".join(EXAMPLES))(try_program)
    return group


def add_commands(group: typer.Typer, other: typer.Typer) -> None:
    """Add the commands of the package `chaos`. The caller passes them, since `cli` may not import them."""
    for command in other.registered_commands:
        assert command.callback is not None
        group.command(command.name, cls=HelpedCommand, epilog=command.epilog)(command.callback)
