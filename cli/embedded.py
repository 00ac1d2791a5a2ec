"""Runs and completes commands inside another program. Both need a thread without an event loop."""

from collections.abc import Sequence
from typing import Any

from typer.core import TyperArgument, TyperGroup, TyperOption
from typer.main import get_command

from cli.app import app
from cli.frame.help import VERB_WORDS
from cli.frame.typer_context import AnyContext
from cli.terminal.streams import Terminal, current_terminal, using
from kraft.process.usage import invoke


def run(arguments: Sequence[str], terminal: Terminal) -> int:
    """Run the words after `kraft` with all input and output on `terminal`; returns the exit status."""
    with using(terminal):
        return invoke(app, "kraft", arguments, terminal.note)


def complete(words: Sequence[str], incomplete: str, terminal: Terminal | None = None) -> list[str]:
    """The words that begin with `incomplete` and may follow `kraft` and `words`."""
    with using(terminal or current_terminal()):
        ctx = _innermost_context(words)
        if incomplete.startswith("-") and "=" in incomplete:
            flag, _, incomplete = incomplete.partition("=")
            words = [*words, flag]
        return [item.value for item in _completer(ctx, words, incomplete).shell_complete(ctx, incomplete)]


def _innermost_context(words: Sequence[str]) -> AnyContext:
    """The context of the noun or verb that the words name. Mistakes in the words are ignored."""
    ctx = get_command(app).make_context("kraft", list(words), resilient_parsing=True)
    while isinstance(ctx.command, TyperGroup) and ctx.meta[VERB_WORDS]:
        name, command, rest = ctx.command.resolve_command(ctx, ctx.meta[VERB_WORDS])
        if command is None:
            break
        ctx = command.make_context(name, rest, parent=ctx, resilient_parsing=True)
    return ctx


def _completer(ctx: AnyContext, words: Sequence[str], incomplete: str) -> Any:
    """The option or argument whose value is being typed, or else the command, for its flags and verbs."""
    if incomplete.startswith("-") and "--" not in words:
        return ctx.command
    parameters = ctx.command.get_params(ctx)
    for option in parameters:
        if isinstance(option, TyperOption) and not option.is_flag and words and words[-1] in option.opts:
            return option
    for argument in parameters:
        if isinstance(argument, TyperArgument) and (argument.nargs == -1 or not _is_given(ctx, argument)):
            return argument
    return ctx.command


def _is_given(ctx: AnyContext, argument: TyperArgument) -> bool:
    source = ctx.get_parameter_source(argument.name)
    return source is not None and source.name == "COMMANDLINE"
