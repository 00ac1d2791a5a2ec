"""Parses JAAS: the value of `sasl.jaas.config`, and files with sections such as `KafkaServer { … };`.

Errors give a line number, and never the text, which holds passwords.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

import msgspec

_FLAGS: Final = frozenset({"required", "requisite", "sufficient", "optional"})
_TOKEN: Final = re.compile(
    r"""(?P<blank>[\x00-\x20]++|\\[ \t]|//[^\r\n]*+|/\*.*?\*/)
    |(?P<quoted>"(?:[^"\\\r\n]|\\.)*+"|'(?:[^'\\\r\n]|\\.)*+')
    |(?P<mark>[={};])
    |(?P<word>(?:[^\x00-\x20={};"'/\\]|/(?![/*])|\\(?![ \t]))++)""",
    re.DOTALL | re.VERBOSE,
)
_BARE_VALUE: Final = re.compile(r"""(?!/\*)(?P<word>[^\x00-\x20;"']++)""")
_ESCAPES: Final = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}


class LoginModule(msgspec.Struct, frozen=True):
    """One entry: a Java class and its options."""

    class_name: str
    options: Mapping[str, str]

    @property
    def name(self) -> str:
        """The class without its package."""
        return self.class_name.rpartition(".")[2]

    def __repr__(self) -> str:
        return f"LoginModule({self.class_name}, ***)"


class _Token(NamedTuple):
    kind: str
    """`word`, `quoted`, `end`, or the mark itself."""
    text: str
    position: int


def parse_modules(text: str, *, lenient: bool = False) -> list[LoginModule]:
    """The entries of a `sasl.jaas.config`. Raises ValueError.

    A backslash continues a line, because Kafka's images write a variable into a properties file. YAML may
    fold such lines into one, and a properties file reads the backslash and the blank after it as a blank.

    A `lenient` text may lack its last semicolon, and a value without quotes may contain `=` and `//`.
    """
    return _Parser(re.sub(r"\\\r?\n[ \t]*", "", text), lenient).modules(until="end")


def parse_sections(text: str) -> dict[str, list[LoginModule]]:
    """The entries of a JAAS file, by section. Raises ValueError."""
    return _Parser(text, lenient=False).sections()


def format_modules(modules: Iterable[LoginModule]) -> str:
    """The text that `parse_modules` reads as these entries."""

    def options_of(module: LoginModule) -> str:
        return "".join(f" {_quoted(name)}={_quoted(text)}" for name, text in module.options.items())

    return " ".join(
        f"{login_module.class_name} required{options_of(login_module)};" for login_module in modules
    )


def format_sections(sections: Mapping[str, Iterable[LoginModule]]) -> str:
    """The text that `parse_sections` reads as these sections."""
    return "".join(
        f"{_quoted(name)} {{ {format_modules(modules)} }};\n" for name, modules in sections.items()
    )


def _quoted(text: str) -> str:
    return '"' + re.sub(r'["\\\x00-\x1f]', lambda found: f"\\{ord(found[0]):03o}", text) + '"'


class _Parser:
    def __init__(self, text: str, lenient: bool) -> None:
        self._text = text
        self._is_lenient = lenient
        self._tokens = self._scan()
        self._next = next(self._tokens)

    def sections(self) -> dict[str, list[LoginModule]]:
        sections: dict[str, list[LoginModule]] = {}
        while self._next.kind != "end":
            if self._next.text in sections:
                raise self._mistake("a section appears twice", self._next.position)
            name = self._take("the name of a section", "word", "quoted")
            self._take("{ after the name of a section", "{")
            sections[name] = self.modules(until="}")
            self._take("}", "}")
            if self._next.kind != "end":
                self._take("; after }", ";")
        return sections

    def modules(self, until: str) -> list[LoginModule]:
        modules = []
        while self._next.kind != until:
            class_name = self._take("a login module" if until == "end" else "a login module or }", "word")
            if self._next.text.lower() not in _FLAGS:
                raise self._mistake("expected `required` after the login module", self._next.position)
            self._take("a flag", "word", "quoted")
            options = {}
            while self._next.kind not in {";", until}:
                key = self._take("an option or ;", "word", "quoted")
                self._take("= after the name of an option", "=")
                options[key] = self._take("a value in quotes", "word", "quoted")
            # As in Java, the semicolon is required: its absence shows a line that has lost its end.
            if not (self._is_lenient and self._next.kind == "end"):
                self._take("; after the last option", ";")
            modules.append(LoginModule(class_name, options))
        return modules

    def _take(self, expected: str, *kinds: str) -> str:
        token = self._next
        if token.kind not in kinds:
            raise self._mistake(f"expected {expected}", token.position)
        self._next = next(self._tokens)
        return token.text

    def _scan(self) -> Iterator[_Token]:
        position = 0
        may_be_bare = False
        while position < len(self._text):
            bare = _BARE_VALUE.match(self._text, position) if may_be_bare else None
            found = bare or _TOKEN.match(self._text, position)
            if found is None:
                raise self._mistake("a quote or a comment is not closed", position)
            match found.lastgroup:
                case "quoted":
                    yield _Token("quoted", _unquoted(found[0]), position)
                case "mark":
                    yield _Token(found[0], "", position)
                case "word":
                    yield _Token("word", found[0], position)
            if found.lastgroup != "blank":
                may_be_bare = self._is_lenient and found.lastgroup == "mark" and found[0] == "="
            position = found.end()
        yield _Token("end", "", len(self._text.rstrip()))

    def _mistake(self, what: str, position: int) -> ValueError:
        lines = re.split(r"\r\n?|\n", self._text[:position])
        return ValueError(f"{what} at line {len(lines)}, column {len(lines[-1]) + 1}")


def _unquoted(quoted: str) -> str:
    """Resolve the escapes of Java's `StreamTokenizer`."""

    def character(found: re.Match[str]) -> str:
        return chr(int(found[1], 8)) if found[1] else _ESCAPES.get(found[2], found[2])

    return re.sub(r"\\(?:([0-3][0-7]{2}|[0-7]{1,2})|(.))", character, quoted[1:-1], flags=re.DOTALL)
