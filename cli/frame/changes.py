"""The rule for commands that change something: their flags, and the question before they destroy."""

from enum import IntEnum
from typing import Annotated, Final, NamedTuple

import typer

from cli.frame.typer_context import running_context
from cli.terminal.streams import Terminal
from kraft.admin.operations.safe_text import printable

DryRun = Annotated[bool, typer.Option("--dry-run", help="Check and show the change without making it")]
Execute = Annotated[bool, typer.Option("--execute", help="Make the change, which is the default")]
ExecuteAfterPreview = Annotated[
    bool, typer.Option("--execute", help="Make the change instead of showing a preview")
]
Yes = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation of a destructive change")]
DECLINED: Final = 7
"""The exit status after a missing confirmation."""
NOT_AGREED: Final = "the answer was not yes"
NOT_AGREED_ADVICE: Final = "Answer y when asked, or pass --yes."


class Impact(IntEnum):
    """The harm that a change can do, which decides who is asked."""

    ADDS = 1
    """Nobody is asked."""
    ALTERS = 2
    """A protected context asks for its name."""
    DESTROYS = 3
    """Also asks on a terminal, because the change cannot be undone."""


class ChangeMode(NamedTuple):
    """The flags of a changing command. A command that `is_local` changes files of this machine."""

    previews_by_default: bool = False
    dry_run: bool = False
    execute: bool = False
    yes: bool = False
    is_local: bool = False

    @property
    def is_preview(self) -> bool:
        """Whether the command must change nothing."""
        return self.dry_run or (self.previews_by_default and not self.execute)

    def checked(self) -> ChangeMode:
        """The mode, unless its flags contradict each other."""
        if self.dry_run and self.execute:
            running_context().fail("--dry-run and --execute cannot be used together.")
        return self

    def preview_note(self, action: str) -> str:
        """The last line of a preview."""
        if not self.previews_by_default:
            step = "Leave out --dry-run"
        else:
            step = "Replace --dry-run by --execute" if self.dry_run else "Add --execute"
        return f"This is a preview. {step} to {action}."

    def asks(self, terminal: Terminal) -> bool:
        """Whether a destructive change needs an answer. A redirected stream marks a script."""
        is_attended = terminal.is_interactive and terminal.is_screen and terminal.err.isatty()
        return is_attended and not (self.yes or self.is_preview or terminal.is_agreed)

    def allows_destruction(self, terminal: Terminal, action: str) -> bool:
        """Ask the person at the terminal, if the mode `asks`."""
        if not self.asks(terminal):
            return True
        question = printable(f"{action[0].upper()}{action[1:]}? [y/N] ")
        return terminal.ask(question).lower() in ("y", "yes")


def change_options(*, previews: bool) -> dict[str, object]:
    """The parameters of every changing command."""
    return {"dry_run": DryRun, "execute": ExecuteAfterPreview if previews else Execute, "yes": Yes}
