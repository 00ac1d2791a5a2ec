"""Runs a Typer app, and reports a wrong command line in the form of every other error."""

import logging
import re
from collections.abc import Callable, Sequence

import typer

from kraft.process.complaints import MISUSE, complaint
from kraft.process.printable import printable

_OWN_WORDS = {
    r"Input should be a valid integer.*": "expected a whole number",
    r"Input should be a valid number.*": "expected a number",
    r"Input should be greater than or equal to": "expected at least",
    r"Input should be less than or equal to": "expected at most",
    r"Value error, ": "",
}
"""Replacements for the words of pydantic, with which Typer checks values."""


class _PrintableWarnings(logging.Formatter):
    """Formats the warnings of the SDK and of libraries, which may quote names and records."""

    def formatMessage(self, record: logging.LogRecord) -> str:  # noqa: N802 - logging calls it so
        return printable(record.message)

    def format(self, record: logging.LogRecord) -> str:
        return printable(super().format(record), keep="\n")


def _print_error(line: str) -> None:
    typer.echo(line, err=True)


def invoke(
    app: typer.Typer, program: str, arguments: Sequence[str], report: Callable[[str], None] = _print_error
) -> int:
    """Run the command that `arguments` name; returns the exit status."""
    if logging.lastResort is not None:
        logging.lastResort.setFormatter(_PrintableWarnings())
    try:
        return int(app(arguments, prog_name=program, standalone_mode=False) or 0)
    except typer.TyperException as error:
        reason = error.format_message()
        if not reason:  # a group without a command, for which Typer has printed the help
            return MISUSE
        for pattern, words in _OWN_WORDS.items():
            reason = re.sub(pattern, words, reason)
        context = getattr(error, "ctx", None)
        command = program if context is None else context.command_path
        report(complaint(f"invalid command line: {reason}", f"See `{command} --help`."))
        return MISUSE
