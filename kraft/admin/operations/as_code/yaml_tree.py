"""Reads YAML into nodes that know their line. Scalars stay text, so `no` and `010` keep their meaning."""

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Final

import msgspec
import yaml

from kraft.admin.operations.as_code.resources import Place
from kraft.admin.operations.errors import OperationError, suggestion
from kraft.admin.operations.safe_text import key_only, shortened

MAX_DEPTH: Final = 20
MAX_NODES: Final = 2_000_000
"""The limit of a file's values, with each alias counted as the values that it repeats."""
_NULLS: Final = ("", "~", "null", "Null", "NULL")
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\ud800-\udfff\ufffe\uffff]")
_TYPOGRAPHIC_QUOTES: Final = ("\u2018", "\u201a", "\u201c", "\u201e", "\u00ab")
_QUOTE_STAR: Final = "Put a name that begins with * in quotes."


class Node(msgspec.Struct, frozen=True):
    """A value of a file. The `place` of a mapping's value is the line of its key."""

    place: Place
    value: str | list[Node] | dict[str, Node] | None
    tag: str = ""

    def text(self, what: str) -> str:
        """The scalar. `what` names the node in an error, as for the other methods."""
        if not isinstance(self.value, str):
            reason = f"{what} has no value" if self.value is None else f"{what} must be a single value"
            raise self.place.mistake(reason, "Check the value and the indentation below the line.")
        return self.value.strip()

    def items(self) -> list[Node]:
        """The items of a list. Any other value counts as a list of one."""
        if isinstance(self.value, list):
            return self.value
        return [] if self.value is None else [self]

    def texts(self, what: str) -> list[str]:
        """The scalars of a list, or the single scalar."""
        return [item.text(what) for item in self.items()]

    def entries(self, what: str) -> dict[str, Node]:
        """The entries of a mapping, which may be left empty."""
        if isinstance(self.value, dict):
            return self.value
        if self.value:
            advice = "Write each on a line of its own, with a space after the colon."
            raise self.place.mistake(f"{what} must have entries like `key: value`", advice)
        return {}

    def fields(self, what: str, known: Sequence[str], synonyms: Mapping[str, str] = {}) -> dict[str, Node]:
        """The entries by their `known` key. `replicationFactor` and `replication-factor` are one key."""
        spellings = {_plain(key): key for key in known} | dict(synonyms)
        found: dict[str, Node] = {}
        for written, node in self.entries(what).items():
            key = spellings.get(_plain(written))
            if key is None:
                advice = suggestion(written, known) or f"Choose from {', '.join(known)}."
                if "." in written and "configs" in known:
                    advice = "Indent a config under `configs:`."
                raise node.place.mistake(
                    f"{shortened(key_only(written), 60)!r} is not a key of {what}", advice
                )
            if found.setdefault(key, node) is not node:
                raise repetition(key, node.place, found[key].place)
        return found


def repetition(what: str, place: Place, first: Place) -> OperationError:
    """The error for something that a file has twice."""
    return place.mistake(f"{what} is also in {first}", "Keep one of the two.")


def _plain(key: str) -> str:
    return re.sub(r"[-_. ]", "", key).lower()


def _refuse(error: OperationError) -> None:
    raise error


def read_documents(
    text: str,
    file: str,
    tags: Collection[str] = (),
    on_repetition: Callable[[OperationError], None] = _refuse,
) -> list[Node]:
    """The documents of a file that may use `tags`. Raises OperationError, which quotes no value.

    If `on_repetition` returns, the last value of a repeated key counts.
    """
    text = _tidied(text)
    if found := _CONTROL.search(text):
        place = Place(file, text.count("\n", 0, found.start()) + 1)
        raise place.mistake("the line has a control character", "Save the file as text in UTF-8.")
    events = yaml.parse(text, yaml.CSafeLoader if yaml.__with_libyaml__ else yaml.SafeLoader)
    try:
        return _Builder(file, events, tags, on_repetition).documents()
    except yaml.MarkedYAMLError as error:
        raise _syntax_mistake(error, text.split("\n"), file) from None


def _tidied(text: str) -> str:
    """Undo what editors and web pages do: line ends and no-break spaces."""
    text = re.sub(r"\r\n?", "\n", text.removeprefix("\ufeff").removesuffix("\x1a"))
    return text.replace("\xa0", " ")


def _syntax_mistake(error: yaml.MarkedYAMLError, lines: Sequence[str], file: str) -> OperationError:
    is_unclosed = re.search("simple key|quoted scalar|flow (sequence|mapping)", error.context or "")
    mark = (error.context_mark if is_unclosed else None) or error.problem_mark
    index = min(mark.line if mark else 0, len(lines) - 1)
    if re.match(r" *\t", lines[index]):
        advice = "Indent with spaces instead of tabs."
    elif "alias" in (error.context or ""):
        advice = _QUOTE_STAR
    else:
        advice = "Check the indentation, colons, quotes and brackets in the line and above it."
    return Place(file, index + 1).mistake(f"not valid YAML: {error.problem}", advice)


class _Builder:
    """Turns the parser's events into nodes. PyYAML's own composer has no limits, and drops repeated keys."""

    def __init__(
        self,
        file: str,
        events: Iterator[yaml.Event],
        tags: Collection[str],
        on_repetition: Callable[[OperationError], None],
    ) -> None:
        self._on_repetition = on_repetition
        self._tags = tags
        self._file = file
        self._events = events
        self._anchors: dict[str, tuple[Node, int]] = {}
        """Each anchor's node, and its number of values."""
        self._count = 0

    def documents(self) -> list[Node]:
        return [self._node(event, 0) for event in self._events if isinstance(event, yaml.NodeEvent)]

    def _children(self, depth: int) -> Iterator[Node]:
        while isinstance(event := next(self._events), yaml.NodeEvent):
            yield self._node(event, depth + 1)

    def _node(self, event: yaml.NodeEvent, depth: int) -> Node:
        place = Place(self._file, event.start_mark.line + 1 if event.start_mark else 1)
        before = self._count
        self._count += 1
        if depth > MAX_DEPTH or self._count > MAX_NODES:
            raise place.mistake("the file is nested too deeply, or has too many values", "Simplify the file.")
        if isinstance(event, yaml.AliasEvent):
            if event.anchor is None or event.anchor not in self._anchors:
                raise place.mistake("the alias has no anchor above it", _QUOTE_STAR)
            node, size = self._anchors[event.anchor]
            self._count += size
            return Node(place, node.value, node.tag)
        tag = getattr(event, "tag", None) or ""
        if tag.startswith("!") and tag not in self._tags:
            raise place.mistake("tags are not supported", "Put a value that begins with ! in quotes.")
        if isinstance(event, yaml.ScalarEvent):
            node = Node(place, _scalar(event, place))
        elif isinstance(event, yaml.SequenceStartEvent):
            node = Node(place, list(self._children(depth)))
        else:
            node = Node(place, _mapping(list(self._children(depth)), self._on_repetition))
        if tag in self._tags:
            node = Node(place, node.value, tag)
        if event.anchor is not None:
            self._anchors[event.anchor] = node, self._count - before
        return node


def _scalar(event: yaml.ScalarEvent, place: Place) -> str | None:
    is_plain = event.implicit[0]
    if is_plain and event.value.startswith(_TYPOGRAPHIC_QUOTES):
        raise place.mistake("the line has typographic quotes", "Replace them by ' or \".")
    return None if is_plain and event.value in _NULLS else str(event.value)


def _mapping(
    keys_and_values: Sequence[Node], on_repetition: Callable[[OperationError], None]
) -> dict[str, Node]:
    """The own entries, over those that `<<` merges in."""
    own: dict[str, Node] = {}
    merged: dict[str, Node] = {}
    for key, value in zip(keys_and_values[::2], keys_and_values[1::2], strict=True):
        if not isinstance(key.value, str):
            raise key.place.mistake(
                "a key must be a name", "Put the name in quotes, or fill in the template."
            )
        if key.value == "<<":
            for source in value.items():
                merged = source.entries("a merge") | merged
        else:
            if key.value in own:
                on_repetition(repetition(repr(shortened(key.value, 60)), key.place, own[key.value].place))
            own[key.value] = Node(key.place, value.value, value.tag)
    return merged | own
