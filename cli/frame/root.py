"""The top of the command line, which builds only the command that is used."""

from collections import UserDict
from collections.abc import Callable, Mapping
from functools import partial
from importlib import import_module
from typing import Any, Final

import typer
from typer.core import TyperCommand
from typer.main import get_command

from cli.commands import NOUNS, SECTIONS
from cli.frame.help import HelpedCommand, HelpedGroup, HelpSections, summary_of
from cli.frame.stray_secrets import SPACING_ADVICE, note_suspects
from cli.frame.typer_context import AnyContext

_FIRST_COMMANDS: Final = ("dev", "run")
_LEADING_FLAGS: Final = frozenset(
    {"-b", "--bootstrap-server", "--context", "--command-config", "-X", "--timeout"}
)


class _LazyCommands(UserDict[str, Any]):
    """Commands by name. A function in place of a command builds the command on first use."""

    def __getitem__(self, name: str) -> Any:
        if isinstance(self.data[name], partial):
            self.data[name] = self.data[name]()
        return self.data[name]


class RootGroup(HelpedGroup):
    """The app's own commands and all NOUNS."""

    def __init__(self, **attributes: Any) -> None:
        super().__init__(**attributes)
        self.commands = _LazyCommands({**self.commands, **{name: partial(_noun, name) for name in NOUNS}})

    def parse_args(self, ctx: AnyContext, args: list[str]) -> list[str]:
        """Called by Typer. Moves the flag of `kraft --context prod topics list` after the verb.

        A noun may be singular, as in `kraft topic list`.
        """
        words = _rejoined(args) if ctx.resilient_parsing else args
        start = 0
        while start < len(words) and words[start].partition("=")[0] in _LEADING_FLAGS:
            start += 1 if "=" in words[start] else 2
        flags = words[:start]
        rest = words[start:]
        if rest and rest[0] not in self.commands and f"{rest[0]}s" in NOUNS:
            rest[0] += "s"
        if rest and not ctx.resilient_parsing:
            self._refuse_stray_secret(ctx, flags, rest)
            note_suspects(ctx, rest)
        if flags and rest:
            depth = 2 if isinstance(self._named_by(rest), HelpedGroup) else 1
            if len(rest) >= depth and not rest[depth - 1].startswith("-"):
                rest[depth:depth] = flags
            elif "--" in rest:  # without the flags, the command would run on the default cluster
                rest = words
        return super().parse_args(ctx, rest)

    def resolve_command(self, ctx: AnyContext, args: list[str]) -> tuple[str | None, Any, list[str]]:
        """Called by Typer. `kraft quorum` is a command, and `kraft quorum add` a verb of the same noun."""
        name, command, rest = super().resolve_command(ctx, args)
        return name, command and self._named_by(args), rest

    def _named_by(self, words: list[str]) -> Any:
        command = self.commands.get(words[0])
        verbs = command.verbs if isinstance(command, HelpedCommand) else None
        return verbs if verbs is not None and words[1:] and words[1] in verbs.commands else command

    def _refuse_stray_secret(self, ctx: AnyContext, flags: list[str], rest: list[str]) -> None:
        """Keep a secret from becoming a command's name, which errors would quote."""
        known = {*self.commands, *(flag for parameter in self.get_params(ctx) for flag in parameter.opts)}
        if flags[-2:-1] == ["-X"] and rest[0] not in known:
            ctx.fail(f"The word after -X KEY=VALUE is not a command. {SPACING_ADVICE}")

    def verb_sections(self) -> HelpSections:
        """The commands for nodes, then the nouns by subject, without importing any noun."""
        nouns = {
            title: {name: entry.summary for name, entry in section.items()}
            for title, section in SECTIONS.items()
            if section
        }
        own = dict.fromkeys([*_FIRST_COMMANDS, *(name for name in self.commands if name not in NOUNS)])
        return {"Nodes": {name: summary_of(self.commands[name]) for name in own}} | nouns

    def shell_complete(self, ctx: AnyContext, incomplete: str) -> list[Any]:
        """Called by Typer."""
        named = (verb for section in self.verb_sections().values() for verb in section.items())
        flags = TyperCommand(self.name, params=self.params).shell_complete(ctx, incomplete)
        return [*_completions(ctx, list(named), incomplete), *flags]


def _completions(ctx: AnyContext, choices: list[tuple[str, str]], incomplete: str) -> list[Any]:
    """Typer's completions for words with their summaries. Only a parameter can make those."""
    app = typer.Typer(add_completion=False)

    @app.command()
    def choose(word: str = typer.Argument(autocompletion=lambda: choices)) -> None:
        del word

    return get_command(app).params[0].shell_complete(ctx, incomplete)


def _rejoined(words: list[str]) -> list[str]:
    """Undo bash's splitting of `host:9092` and `key=value` into three words each, for completion."""
    joined: list[str] = []
    for before, word in zip(["", *words], words, strict=False):
        if joined and {before, word} & {":", "="}:
            joined[-1] += word
        else:
            joined.append(word)
    return joined


def _noun(name: str) -> Any:
    verbs: Mapping[str | None, Callable[[], typer.Typer]] = import_module(NOUNS[name].module).noun.verbs

    def build(verb: str | None) -> Any:
        return get_command(verbs[verb]())

    group = HelpedGroup(name=name, help=NOUNS[name].summary)
    group.commands = _LazyCommands({verb: partial(build, verb) for verb in filter(None, verbs)})
    if None not in verbs:
        return group
    command = build(None)
    if group.commands:
        assert isinstance(command, HelpedCommand)
        command.verbs = group
    return command
