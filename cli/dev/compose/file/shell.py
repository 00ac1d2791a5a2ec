"""Lists the commands that a service would run, by reading its scripts. Nothing is executed.

Quotes, variables, `for` loops, `sh -c` and mounted scripts are followed. All branches of a condition are
listed. A part of a word that only a run could tell, such as `$(date)` or `$1`, becomes UNKNOWN. So does a
variable that is assigned under a condition.
"""

import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from itertools import dropwhile
from typing import Final, NamedTuple

from cli.dev.compose.file.container_files import content_of
from cli.dev.compose.file.service import Service
from kraft.admin.operations.errors import invalid

UNKNOWN: Final = "\0"
_MOST_STEPS: Final = 100_000
_DEEPEST: Final = 8
"""Of loops and scripts inside each other."""
_LONGEST_WORD: Final = 1 << 16

_SUBSTITUTION: Final = r"\$\((?:[^()]|\((?:[^()]|\([^()]*+\))*+\))*+\)|`[^`]*+`|\$\{(?:[^{}]|\{[^{}]*+\})*+\}"
_QUOTED: Final = rf"""'[^']*+'|"(?:\\[\s\S]|{_SUBSTITUTION}|[^"\\])*+"|\\[\s\S]"""
_WORD: Final = rf"(?:{_QUOTED}|{_SUBSTITUTION}|[^\s;&|()<>])++"
_TOKEN: Final = re.compile(
    rf"""\\\n|#.*|1?(?P<redirection>>>?|<<)[ \t]*+(?P<operand>{_WORD})"""
    rf"""|(?:\d?[<>]++&?|&>>?)[ \t]*+(?:{_WORD})?|(?P<end>&&|\|\||[\n;&|()])|(?P<word>{_WORD})"""
)
_HERE_DOCUMENT: Final = re.compile(r"""(?<!<)<<-?[ \t]*+(['"]?)(\w+)\1(.*+)\n((?:.*+\n)*?)[ \t]*+\2\b""")
_EXPANSION: Final = rf"{_SUBSTITUTION}|\$(?:[A-Za-z_]\w*|[\d@*#?$!])"
_PART: Final = re.compile(f"{_QUOTED}|{_EXPANSION}")
_QUOTED_PART: Final = re.compile(rf"""\\["\\$`\n]|{_EXPANSION}""")
_VARIABLE: Final = re.compile(r"\$\{?([A-Za-z_]\w*)(?::?[-=]([^{}]*))?\}?")
_ASSIGNMENT: Final = re.compile(r"([A-Za-z_]\w*)=([\s\S]*)")

_LINKS: Final = frozenset({"&&", "||"})
_BEFORE_COMMAND: Final = _LINKS | {"if", "then", "elif", "else", "while", "until", "do", "!", "{", "}"}
_TESTS: Final = frozenset({"[", "[[", "test", "grep", "!"})
_OPENING: Final = frozenset({"for", "while", "until", "if", "case"})
_CLOSING: Final = frozenset({"done", "fi", "esac"})
_WRAPPERS: Final = frozenset({"exec", "env", "nohup", "sudo", "time", "eval", "source", "."})
_SHELLS: Final = frozenset({"sh", "bash", "ash", "dash", "zsh"})


class Command(NamedTuple):
    """A program's path and arguments, and the variables at that point.

    `redirections` has the file after `>` or `>>`, and the text of a here-document under `<<`.
    `directory` is empty for the image's own. A command under a condition is not `is_certain` to run.
    """

    path: str
    arguments: Sequence[str]
    variables: Mapping[str, str]
    redirections: Mapping[str, str]
    directory: str
    is_certain: bool

    @property
    def program(self) -> str:
        """The name without its folder and without `.sh`."""
        return posixpath.basename(self.path).removesuffix(".sh")


def commands_of(service: Service, words: Sequence[str] | None = None) -> list[Command]:
    """The commands of these words, or else of the service's command line, in their order."""
    reader = _ScriptReader(service)
    reader.call(service.command_line if words is None else words, 0)
    return reader.commands


class _ScriptReader:
    def __init__(self, service: Service) -> None:
        self.commands: list[Command] = []
        self._service = service
        self._variables = {"HOSTNAME": service.text("hostname") or service.name} | service.environment
        self._arguments: Sequence[str] = [UNKNOWN]
        self._directory = service.directory
        self._is_certain = True
        self._steps = 0

    def call(self, words: Sequence[str], depth: int, redirections: Mapping[str, str] = {}) -> None:
        """Note a command whose words are expanded, or follow it into its script."""
        before = self._variables
        is_sourced = words[:1] in (["source"], ["."], ["eval"])
        while words and (words[0] in _WRAPPERS or _ASSIGNMENT.fullmatch(words[0])):
            self._assign(words[:1])
            words = words[1:]
        if words:
            self._run(
                Command(
                    words[0], words[1:], self._variables, redirections, self._directory, self._is_certain
                ),
                depth,
            )
        if not is_sourced:  # a program cannot change the variables of its caller
            self._variables = before

    def _run(self, command: Command, depth: int) -> None:
        if command.program == "cd":
            target = posixpath.join(self._directory or UNKNOWN, *command.arguments[-1:] or [UNKNOWN])
            self._directory = target if self._is_certain else UNKNOWN
        operands = [
            argument for argument in command.arguments if not re.fullmatch(r"[-+]\w*|pipefail", argument)
        ]
        is_shell = command.program in _SHELLS and bool(operands)
        if is_shell and any(re.fullmatch(r"-[a-z]*c[a-z]*", argument) for argument in command.arguments):
            self._read(_statements(operands[0]), depth + 1)
        elif is_shell:
            self.call(operands, depth)
        elif (script := self._mounted_script(command.path)) is not None:
            outer = self._arguments
            self._arguments = command.arguments
            self._read(_statements(script), depth + 1)
            self._arguments = outer
        else:
            self.commands.append(command)

    def _mounted_script(self, path: str) -> str | None:
        content = content_of(self._service, posixpath.join(self._directory, path))
        is_script = content and (path.endswith(".sh") or re.match(rb"#!.*sh\b", content))
        return content.decode(errors="replace").replace("\r\n", "\n") if content and is_script else None

    def _read(self, statements: Sequence[Sequence[str]], depth: int) -> None:
        position = 0
        is_reached = self._is_certain
        certainties = list(_certainties(statements))
        while position < len(statements):
            self._steps += 1
            if self._steps > _MOST_STEPS or depth > _DEEPEST:
                reason = f"{self._service.name}: its scripts are too long or nested too deeply"
                raise invalid(reason, "Create the topics with --apply.")
            self._is_certain = is_reached and certainties[position]
            statement = statements[position]
            position = position + 1
            match list(dropwhile(_BEFORE_COMMAND.__contains__, statement)):
                case ["for", name, "in", *values]:
                    end = _end_of_block(statements, position)
                    for value in self._fields(values):
                        self._assign([f"{name}={value}"])
                        self._read(statements[position:end], depth + 1)
                    position = end
                case ["export" | "local" | "readonly" | "declare", *words]:
                    expanded = [self._expanded(word) for word in words]
                    self._assign(expanded, is_certain=self._is_certain)
                    if any(
                        UNKNOWN in word.partition("=")[0] for word in expanded
                    ):  # as in `export $(cat .env)`
                        self.call(["export", UNKNOWN], depth)
                case [*words] if all(map(_ASSIGNMENT.fullmatch, words)):
                    self._assign([self._expanded(word) for word in words], is_certain=self._is_certain)
                case [first, *rest] if first not in _OPENING | _CLOSING:
                    self._call_with_redirections([first, *rest], depth)
                case [first, *rest] if first in _CLOSING:
                    self._call_with_redirections(rest, depth)
        self._is_certain = is_reached

    def _call_with_redirections(self, words: Sequence[str], depth: int) -> None:
        redirections = {}
        others = []
        for word in words:
            if sign := re.match(">>?|<<", word):
                redirections[sign[0]] = self._expanded(word[sign.end() :])
            else:
                others.append(word)
        if others or redirections:  # without a program, the output of a whole block is redirected
            self.call(self._fields(others or [":"]), depth, redirections)

    def _assign(self, words: Sequence[str], *, is_certain: bool = True) -> None:
        for found in filter(None, map(_ASSIGNMENT.fullmatch, words)):
            self._variables = self._variables | {found[1]: found[2] if is_certain else UNKNOWN}

    def _fields(self, words: Sequence[str]) -> list[str]:
        """The expanded words. As in a shell, blanks split the value of a variable that has no quotes."""
        fields: list[str] = []
        for word in words:
            if word in {'"$@"', "$@"}:
                fields += self._arguments
                continue
            text = self._expanded(word)
            fields += [text] if re.search("['\"]", word) else text.split()
        return fields

    def _expanded(self, word: str, parts: re.Pattern[str] = _PART) -> str:
        def value_of(part: re.Match[str]) -> str:
            text = part[0]
            if text.startswith("\\"):
                return text[1].strip("\n")
            if text.startswith(("'", '"')):
                return text[1:-1] if text[0] == "'" else self._expanded(text[1:-1], _QUOTED_PART)
            if (variable := _VARIABLE.fullmatch(text)) is None:
                return UNKNOWN
            value = self._variables.get(variable[1])
            if not value and variable[2] is not None:
                return self._expanded(variable[2])
            return UNKNOWN if value is None else value

        expanded = parts.sub(value_of, word)
        return expanded if len(expanded) <= max(len(word), _LONGEST_WORD) else UNKNOWN


def _statements(script: str) -> list[list[str]]:
    """The words of each simple command, with their quotes. A redirection is one word, such as `>file`."""
    statements: list[list[str]] = [[]]
    for token in _TOKEN.finditer(_HERE_DOCUMENT.sub(_as_one_word, script)):
        if token["end"] in _LINKS:
            statements.append([token["end"]])
        elif token["end"]:
            if not _LINKS.issuperset(statements[-1]):  # a line may end with a link
                statements.append([])
        elif token["word"] or token["redirection"]:
            statements[-1].append(token["word"] or token["redirection"] + token["operand"])
    return [statement for statement in statements if statement]


def _as_one_word(document: re.Match[str]) -> str:
    """A here-document as a quoted word. Quotes around its delimiter keep its variables from expanding."""
    is_literal, _, rest_of_line, text = document.groups()
    word = shlex.quote(text) if is_literal else '"' + text.replace('"', '\\"') + '"'
    return f"<<{word} {rest_of_line}"


def _certainties(statements: Sequence[Sequence[str]]) -> Iterator[bool]:
    """Whether each statement runs if nothing fails: outside blocks, and not after `||` or a test's `&&`."""
    blocks = 0
    groups = 0
    follows_test = False
    for statement in statements:
        keywords = list(_leading_keywords(statement))
        is_linked = statement[0] == "||" or (statement[0] == "&&" and follows_test)
        follows_test = is_linked or not _TESTS.isdisjoint(keywords)
        if is_linked or groups:
            groups += keywords.count("{") - keywords.count("}")
        change = _nesting_change(statement)
        blocks += change
        yield blocks - (change if keywords[-1] == "for" else 0) <= 0 and groups <= 0 and not is_linked


def _nesting_change(statement: Sequence[str]) -> int:
    keywords = list(_leading_keywords(statement))
    return sum(keyword in _OPENING for keyword in keywords) - sum(keyword in _CLOSING for keyword in keywords)


def _leading_keywords(statement: Sequence[str]) -> Iterator[str]:
    for word in statement:
        yield word
        if word not in _BEFORE_COMMAND:
            return


def _end_of_block(statements: Sequence[Sequence[str]], start: int) -> int:
    """The position of the statement that closes the block which is open at `start`."""
    depth = 1
    for position in range(start, len(statements)):
        depth += _nesting_change(statements[position])
        if not depth:
            return position
    return len(statements)
