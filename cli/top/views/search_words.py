"""Reads the `/` prompt of the messages view. Each `name=value` stands for a flag of `kraft consume`."""

import re
import shlex
from typing import Final

from cli.commands.records.options import decoding_of, filter_of, partitions_of
from kraft.admin.operations.records.query import RecordQuery, parse_position

SEARCH_ADVICE: Final = (
    "TEXT  key=A-1*  total>100  header=source=web  from='2h ago'  until=14:30  partition=0  format=hex"
)
_NAMES: Final = ("key", "value", "header", "field", "from", "until", "partition", "format", "key-format")
_WORD: Final = re.compile(r"""(?:'[^']*'|"[^"]*"|\S)+""")
_QUOTED: Final = re.compile(r"'([^']*)'")
_SIGN: Final = re.compile(r"[=!<>]=|[=<>~]")
_PATH: Final = re.compile(r'(?![0-9-])(?:\$?\.?(?:"[^"]*"|[\w@-]++|\[-?[0-9*]*\]))++')
_COMPARISON: Final = re.compile(rf"{_PATH.pattern} ?(?:{_SIGN.pattern}) ?[^\s=]")


class SearchWords:
    """A search as typed.

    A comparison is a condition on a field, as for --field. A leading dot marks any other word as a field, or
    a field that has the name of a flag. The remaining words are searched for in the value. They keep their
    double quotes, to match JSON.
    """

    def __init__(self, text: str) -> None:
        self.text = text.strip()
        self._flags: dict[str, list[str]] = {}
        for word in _joined(_WORD.findall(text)):
            name, equals, value = word.partition("=")
            if not equals or name not in _NAMES:
                name, value = ("field", word.removeprefix(".")) if _is_field(word) else ("value", word)
            elif re.fullmatch(r'"[^"]*"', value):
                value = value[1:-1]
            self._flags.setdefault(name, []).append(_QUOTED.sub(r"\1", value))
        if "value" in self._flags:
            self._flags["value"] = [" ".join(self._flags["value"])]

    @property
    def flags(self) -> str:
        """The same search for `kraft consume` and `kraft replay`, with a space at the end."""
        return "".join(
            f"--{name} {shlex.quote(value)} " for name, values in self._flags.items() for value in values
        )

    def query(self, topic: str) -> RecordQuery:
        """The query, which runs backwards unless the search has a start. Raises OperationError."""
        last = {name: values[-1] for name, values in self._flags.items()}
        return RecordQuery(
            topic,
            partitions_of(self._flags.get("partition")),
            parse_position(last.get("from", "beginning")),
            parse_position(last.get("until", "end")),
            newest_first="from" not in last,
            filter=filter_of(*map(self._flags.get, ("key", "value", "header", "field"))),
            key_decoding=decoding_of(last.get("key-format", "auto")),
            value_decoding=decoding_of(last.get("format", "auto")),
        )


def _is_flag(word: str) -> bool:
    return "=" in word and word.partition("=")[0] in _NAMES


def _is_field(word: str) -> bool:
    return word.startswith(".") or (not _is_flag(word) and _COMPARISON.match(word) is not None)


def _joined(words: list[str]) -> list[str]:
    """Make one word of `a > 1 or b=2`. An `and` after a condition is left out: all conditions hold."""
    joined: list[str] = []
    rest = iter(words)
    for word in rest:
        previous = joined[-1] if joined else ""
        is_condition = _is_field(previous) or _is_flag(previous)
        is_compared = _SIGN.fullmatch(word) and (_is_field(previous) or _PATH.fullmatch(previous))
        if is_compared or (_is_field(previous) and word.lower() in ("or", "||")):
            joined[-1] += f" {word} {next(rest, '')}"
        elif not (is_condition and word.lower() in ("and", "&&")):
            joined.append(word)
    return joined
