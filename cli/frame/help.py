"""Writes `--help`. Typer's own help loads most of Rich, imports every noun, and folds the examples."""

import textwrap
from collections.abc import Iterator, Mapping
from itertools import dropwhile
from typing import TYPE_CHECKING, Any, Final

import typer
from typer.core import TyperArgument, TyperCommand, TyperGroup, TyperOption

from cli.frame.stray_secrets import HIDDEN_ADVICE, HIDDEN_REASON, has_stray_secret
from cli.frame.synonyms import advice_on
from cli.frame.typer_context import AnyContext, running
from cli.terminal.streams import current_terminal
from cli.terminal.tables import Block, Heading, Styled
from kraft.process.complaints import MISUSE

CONNECTION_SECTION: Final = "Connection"
HelpSections = dict[str, dict[str, str]]
"""Terms with their explanations, by the title of their section."""

_WIDEST_PAGE: Final = 110
_WIDEST_TERM: Final = 32
_PLACEHOLDERS: Final = {"int": "N", "float": "NUMBER", "Path": "PATH"}


VERB_WORDS: Final = "kraft.verb_words"
"""The key in `ctx.meta` of the words that the last noun has left for its verb."""

if TYPE_CHECKING:  # the common base class of Typer's commands and groups is private
    _CommandOrGroup = TyperCommand
else:
    _CommandOrGroup = object


class HelpPage(_CommandOrGroup):
    """A command that writes its help on the current terminal. `epilog` holds the examples, one a line."""

    def get_help_option(self, ctx: AnyContext) -> TyperOption | None:
        """Called by Typer."""
        option = super().get_help_option(ctx)
        if option is not None:
            option.callback = self._help_asked
        return option

    def _help_asked(self, ctx: AnyContext, _: object, asked: bool) -> None:
        if asked and not ctx.resilient_parsing:
            self.show_help(ctx)
            raise typer.Exit

    @property
    def examples(self) -> list[str]:
        """Command lines that work."""
        return (self.epilog or "").splitlines()

    @property
    def paragraphs(self) -> list[str]:
        """The description, with each paragraph on one line."""
        return [" ".join(paragraph.split()) for paragraph in (self.help or "").split("\n\n")]

    def usage(self) -> str:
        """The words that follow the command's name."""
        return " ".join(
            [
                *(_term(parameter) for parameter in self.params if isinstance(parameter, TyperArgument)),
                "[OPTIONS]",
            ]
        )

    def sections(self) -> HelpSections:
        """The arguments and options."""
        sections: HelpSections = {}
        for parameter in self.params:
            if isinstance(parameter, TyperArgument | TyperOption) and not parameter.hidden:
                title = parameter.rich_help_panel or (
                    "Options" if isinstance(parameter, TyperOption) else "Arguments"
                )
                sections.setdefault(title, {})[_term(parameter)] = _explanation(parameter)
        return sections

    def show_help(self, ctx: AnyContext) -> None:
        """Write the page."""
        terminal = current_terminal()
        width = max(60, min(terminal.width, _WIDEST_PAGE))
        blocks: list[Block] = [[Styled("Usage: ", "bold cyan"), f"{ctx.command_path} {self.usage()}"]]
        for paragraph in self.paragraphs:
            blocks += ["", *_folded(paragraph, width)]
        for title, terms in self.sections().items():
            blocks += [Heading(f"{title}:"), *_definitions(terms, width)]
        if self.examples:
            blocks += [Heading("Examples:"), *(f"  {example}" for example in self.examples)]
        terminal.show(blocks)


class HelpedCommand(HelpPage, TyperCommand):
    """A command with a HelpPage. A noun that is a command itself may have `verbs` too."""

    allow_extra_args = True  # Typer's own refusal would quote the arguments, which may be passwords
    verbs: HelpedGroup | None = None

    def sections(self) -> HelpSections:
        """The verbs, then the arguments and options."""
        return ({} if self.verbs is None else self.verbs.verb_sections()) | super().sections()

    def parse_args(self, ctx: AnyContext, args: list[str]) -> list[str]:
        """Called by Typer. The error for another tool's flag names the right flag."""
        try:
            extra = super().parse_args(ctx, args)
        except typer.TyperException as error:
            if has_stray_secret(ctx):
                ctx.fail(f"{HIDDEN_REASON}. {HIDDEN_ADVICE}")
            flags = [flag for parameter in self.params for flag in parameter.opts]
            unknown_flag = _unknown_flag(error, flags)
            if unknown_flag and (advice := advice_on(unknown_flag, flags)):
                ctx.fail(f"{error.message}. {advice}")
            raise
        if extra and not ctx.resilient_parsing:
            ctx.fail(f"Too many arguments: {len(extra)} more than the command takes.")
        return extra

    def invoke(self, ctx: AnyContext) -> Any:
        """Called by Typer."""
        with running(ctx):
            return super().invoke(ctx)


class WrappingCommand(HelpedCommand):
    """A command whose argument `command` is another program's command line, which must follow `--`."""

    def usage(self) -> str:
        """The words that follow the command's name."""
        return "[OPTIONS] [-- COMMAND...]"

    def parse_args(self, ctx: AnyContext, args: list[str]) -> list[str]:
        """Called by Typer, which alone would take the other program's flags for this command's flags."""
        wrapped = args[args.index("--") + 1 :] if "--" in args else None
        extra = super().parse_args(ctx, args)
        if ctx.resilient_parsing:
            return extra
        if wrapped == []:
            ctx.fail("No command follows --.")
        if list(ctx.params["command"] or ()) != (wrapped or []):
            ctx.fail("Too many arguments. A command to run must follow --.")
        return extra


class HelpedGroup(HelpPage, TyperGroup):
    """A noun with its verbs."""

    def parse_args(self, ctx: AnyContext, args: list[str]) -> list[str]:
        """Called by Typer. A noun without a verb shows the help."""
        if not args and not ctx.resilient_parsing:
            self.show_help(ctx)
            raise typer.Exit(MISUSE)
        ctx.meta[VERB_WORDS] = list(dropwhile(lambda word: word.startswith("-"), args))
        return super().parse_args(ctx, args)

    def resolve_command(self, ctx: AnyContext, args: list[str]) -> tuple[str | None, Any, list[str]]:
        """Called by Typer, which goes by spelling and would offer `delete-offsets` for `reset-offsets`."""
        is_unknown = args[0] not in self.commands and not ctx.resilient_parsing
        if is_unknown and (advice := advice_on(args[0], self.commands)):
            ctx.fail(f"No such command {args[0]!r}. {advice}")
        return super().resolve_command(ctx, args)

    @property
    def examples(self) -> list[str]:
        """The group's own examples, or else the first example of each verb."""
        return super().examples or [
            next((line for line in (verb.epilog or "").splitlines() if f"{self.name} {name}" in line), "")
            for name, verb in self.commands.items()
        ]

    def usage(self) -> str:
        """The words that follow the noun."""
        return "COMMAND [OPTIONS]"

    def verb_sections(self) -> HelpSections:
        """The verbs with their summaries."""
        return {"Commands": {name: summary_of(verb) for name, verb in self.commands.items()}}

    def sections(self) -> HelpSections:
        """The verbs, then the options."""
        return self.verb_sections() | super().sections()


def _unknown_flag(error: typer.TyperException, flags: list[str]) -> str | None:
    """The flag that an error names, if the command lacks that flag."""
    flag = getattr(error, "option_name", None)
    return None if flag in flags else flag


def summary_of(command: Any) -> str:
    """The first line of a command's description."""
    return (command.help or "").partition("\n")[0]


def _term(parameter: TyperArgument | TyperOption) -> str:
    if isinstance(parameter, TyperArgument):
        name = (parameter.metavar or parameter.name.upper()).strip("[].…")
        name += "..." if parameter.nargs == -1 else ""
        return name if parameter.required else f"[{name}]"
    flags = ", ".join([*sorted(parameter.opts, key=len), *parameter.secondary_opts])
    if parameter.is_flag:
        return flags
    choices = "|".join(map(str, parameter.type_descriptor.choices or ()))
    kind = parameter.bare_type().removeprefix("list[").removesuffix("]")
    return f"{flags} {parameter.metavar or choices or _PLACEHOLDERS.get(kind, 'TEXT')}"


def _explanation(parameter: TyperArgument | TyperOption) -> str:
    text = parameter.help or ""
    default = parameter.default
    if parameter.required and isinstance(parameter, TyperOption):
        return f"{text} (required)"
    if default is None or default is False or default in ("", (), []) or not parameter.show_default:
        return text
    return f"{text} (default: {'on' if default is True else default})"


def _folded(text: str, width: int) -> list[str]:
    return textwrap.wrap(text, width, break_long_words=False, break_on_hyphens=False)


def _definitions(terms: Mapping[str, str], width: int) -> Iterator[Block]:
    column = max(12, *(len(term) if len(term) <= _WIDEST_TERM else 0 for term in terms)) + 4
    for term, explanation in terms.items():
        lines = _folded(explanation, width - column)
        beside = " " * (column - len(term) - 2) + lines.pop(0) if lines and len(term) <= _WIDEST_TERM else ""
        yield ["  ", Styled(term, "bold"), beside]
        yield from (" " * column + line for line in lines)
